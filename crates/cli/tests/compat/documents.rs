//! Saves the documents of Kubernetes and MongoDB as text and loads them again, without using Leasehold.

use leasehold_testbed::servers::kubernetes::Kubernetes;
use leasehold_testbed::servers::mongodb::{DATABASE, MongoDb};
use mongodb::bson::{Bson, Document, doc};
use serde_json::{Value, json};

const COLLECTION: &str = "leasehold";

pub(crate) enum Documents {
    Kubernetes(Box<Kubernetes>),
    MongoDb(MongoDb),
}

impl Documents {
    pub(crate) fn url(&self) -> String {
        match self {
            Self::Kubernetes(cluster) => cluster.url(),
            Self::MongoDb(servers) => servers.url(),
        }
    }

    /// One JSON object per line.
    pub(crate) fn save(&self) -> String {
        let objects: Vec<_> = match self {
            Self::Kubernetes(cluster) => {
                let list = cluster.leases("GET", "", "").unwrap();
                list["items"].as_array().unwrap().iter().map(manifest).collect()
            }
            Self::MongoDb(servers) => find(servers, doc! {}).iter().map(extended_json).collect(),
        };
        objects.iter().map(Value::to_string).collect::<Vec<_>>().join("\n")
    }

    pub(crate) fn load(&self, dump: &str) {
        match self {
            Self::Kubernetes(cluster) => {
                for line in dump.lines() {
                    cluster.leases("POST", "", line).unwrap();
                }
            }
            Self::MongoDb(servers) => {
                let documents: Vec<Document> =
                    dump.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
                write(servers, doc! {"insert": COLLECTION, "documents": documents});
            }
        }
    }

    /// Sets the last token of a lock.
    pub(crate) fn set_counter(&self, name: &str, token: u64) {
        let Self::MongoDb(servers) = self else { panic!("a token is a resource version") };
        let filter = doc! {"_id": format!("lock:{name}")};
        let stored = find(servers, filter.clone()).remove(0);
        let mut text: Value = serde_json::from_str(stored.get_str("text").unwrap()).unwrap();
        text["body"]["token"] = token.into();
        let update = doc! {"q": filter, "u": {"$set": {"text": text.to_string()}}};
        write(servers, doc! {"update": COLLECTION, "updates": [update]});
    }
}

/// A Lease without the fields that the server assigns.
fn manifest(lease: &Value) -> Value {
    let [name, labels, annotations] = ["name", "labels", "annotations"].map(|key| &lease["metadata"][key]);
    json!({
        "apiVersion": "coordination.k8s.io/v1",
        "kind": "Lease",
        "metadata": {"name": name, "labels": labels, "annotations": annotations},
        "spec": lease["spec"],
    })
}

fn find(servers: &MongoDb, filter: Document) -> Vec<Document> {
    let command = doc! {"find": COLLECTION, "filter": filter, "sort": {"_id": 1}, "batchSize": 1000};
    let reply = servers.admin(DATABASE, command).unwrap();
    let batch = reply.get_document("cursor").unwrap().get_array("firstBatch").unwrap();
    batch.iter().map(|found| found.as_document().unwrap().clone()).collect()
}

fn write(servers: &MongoDb, command: Document) {
    let reply = servers.admin(DATABASE, command).unwrap();
    assert!(!reply.contains_key("writeErrors"), "{reply}");
}

/// Plain JSON would turn a small 64-bit integer into a 32-bit one.
fn extended_json(document: &Document) -> Value {
    let field = |value: &Bson| match value {
        Bson::Int64(number) => json!({"$numberLong": number.to_string()}),
        other => serde_json::to_value(other).unwrap(),
    };
    document.iter().map(|(key, value)| (key.clone(), field(value))).collect()
}
