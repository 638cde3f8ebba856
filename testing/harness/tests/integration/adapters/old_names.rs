//! Beside the history of many old names, a read costs what it returns.

use std::process::Stdio;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use leasehold::jobs::list::newest_records;
use leasehold::{AsyncLedger, Clock, Leasehold, Ledger, LockName, Record, RecordId, RecordKind};
use leasehold_harness::faults::proxy::Proxy;
use leasehold_harness::servers::kubernetes::{Kubernetes, NAMESPACE};
use leasehold_harness::servers::mongodb::{DATABASE, MongoDb, doc};
use leasehold_harness::servers::or_skip;
use leasehold_testbed::wait;
use serde_json::json;

use super::{Host, Running};

const MONGODB_NAMES: i64 = 20_000;
const KUBERNETES_NAMES: usize = 1200;
const RULE: &str = "[[lock]]\nmatch = \"backup:*\"\noverdue = \"26h\"\n";

/// Runs a job in the list, and a name that only a reader's rule makes a job.
fn run_jobs(host: &Host) {
    host.expect("leasehold run report --once daily --overdue 26h -- true", 0, &[]);
    host.expect("leasehold run backup:db -- true", 0, &[]);
    std::fs::write(host.path("rule.toml"), RULE).unwrap();
}

/// Checks what the commands show, and that `watch` reports a run that it cannot have seen holding its lock.
fn commands_work(host: &Host) {
    host.expect("leasehold jobs", 0, &["report"]);
    host.expect("leasehold jobs --config rule.toml", 0, &["backup:db", "report"]);
    host.expect("leasehold list --all 'back*'", 0, &["backup:db"]);
    host.expect("leasehold doctor", 0, &["at least 1000 lock names have a history", "history_keep"]);
    let events = std::fs::File::create(host.path("events")).unwrap();
    let mut watch = host.shell("leasehold --json watch 'new:*'");
    let _watch = Running(watch.stdout(events).stderr(Stdio::null()).spawn().unwrap());
    wait::until("the failure is reported", || {
        host.expect("leasehold run new:1 -- sh -c 'exit 3'", 3, &[]);
        std::fs::read_to_string(host.path("events")).unwrap().contains("exit")
    });
}

/// Writes the documents of `order:0` and so on as 0.1.2 does, three in each millisecond, and newer than all others.
fn seed(set: &MongoDb) {
    let start = Clock::system().wall_micros().cast_signed() / 1000;
    let millis = doc! {"$add": [start, {"$toLong": {"$divide": ["$number", 3]}}]};
    let id = doc! {"$toString": {"$multiply": ["$millis", 1000]}};
    let record = r#","kind":"run","by":"old/1/a","text":"{\"outcome\":\"ok\"}"}],"archived_from":null}}"#;
    let text =
        doc! {"$concat": [r#"{"leasehold":1,"written":"#, &id, r#","body":{"records":[{"id":"#, &id, record]};
    let pipeline = [
        doc! {"$limit": 1},
        doc! {"$project": {"number": {"$range": [0, MONGODB_NAMES]}}},
        doc! {"$unwind": "$number"},
        doc! {"$set": {"millis": millis}},
        doc! {"$project": {
            "_id": {"$concat": ["history:order:", {"$toString": "$number"}]},
            "version": {"$literal": 1_i64}, "text": text, "written": {"$toDate": "$millis"}, "active": {"$literal": false},
        }},
        doc! {"$merge": "leasehold"},
    ];
    set.admin(DATABASE, doc! {"aggregate": "leasehold", "pipeline": pipeline.to_vec(), "cursor": {}})
        .unwrap();
    wait::until("the records are in the past", || {
        Clock::system().wall_micros().cast_signed() / 1000 > start + MONGODB_NAMES / 3
    });
}

/// Returns how many documents the server reads for a command.
fn documents_read(set: &MongoDb, host: &Host, line: &str) -> i64 {
    let count = || {
        let status = set.admin("admin", doc! {"serverStatus": 1}).unwrap();
        let executor = status.get_document("metrics").unwrap().get_document("queryExecutor").unwrap();
        executor.get_i64("scannedObjects").unwrap()
    };
    let before = count();
    host.expect(line, 0, &[]);
    count() - before
}

async fn finds_the_newest(host: &Host) {
    let client = Leasehold::connect(&host.url).await.unwrap();
    let newest = newest_records(&client, "order:", RecordId(0), 500).await.unwrap();
    let names: Vec<_> = newest.iter().map(|(_, record)| record.name.to_string()).collect();
    assert_eq!(
        names,
        (MONGODB_NAMES - 500..MONGODB_NAMES).map(|it| format!("order:{it}")).collect::<Vec<_>>()
    );
}

#[tokio::test]
async fn mongodb_reads_few_documents_and_needs_no_index() {
    let Some(set) = or_skip(MongoDb::one_member()) else { return };
    let privilege = doc! {
        "resource": {"db": DATABASE, "collection": "leasehold"}, "actions": ["find", "insert", "update", "remove"],
    };
    set.admin(DATABASE, doc! {"createRole": "minimal", "privileges": [privilege], "roles": []}).unwrap();
    set.add_user("minimal", "secret", "minimal").unwrap();
    let minimal = Host::new(set.url_as("minimal:secret", set.servers[0].address()));
    run_jobs(&minimal);
    seed(&set);
    finds_the_newest(&minimal).await;
    commands_work(&minimal);

    let host = Host::new(set.url());
    std::fs::write(host.path("rule.toml"), RULE).unwrap();
    host.expect("leasehold list", 0, &[]);
    wait::until("the index is built", || documents_read(&set, &host, "leasehold list --all 'x*'") < 2000);
    finds_the_newest(&host).await;
    for (line, limit) in [
        ("leasehold jobs --check", 100),
        ("leasehold jobs --check --config rule.toml", 500),
        ("leasehold watch 'new:*' --timeout 3s", 1000),
        ("leasehold list --all", 4000),
    ] {
        let read = documents_read(&set, &host, line);
        assert!(read <= limit, "{line} has read {read} documents");
    }
}

struct Append(String);

impl AsyncLedger<RecordId> for Append {
    fn run(self, ledger: &dyn Ledger) -> futures_util::future::BoxFuture<'_, leasehold::Result<RecordId>> {
        let record = Record {
            kind: RecordKind::Run,
            name: LockName::parse(&self.0).unwrap(),
            by: "old/1/a".to_owned(),
            text: r#"{"outcome":"ok"}"#.to_owned(),
            age: std::time::Duration::ZERO,
        };
        Box::pin(async move { ledger.record(&record).await })
    }
}

#[tokio::test]
async fn kubernetes_lists_the_history_once_and_jobs_never() {
    let Some(cluster) = or_skip(Kubernetes::start()) else { return };
    let host = Host::new(cluster.url());
    run_jobs(&host);
    let writer = Leasehold::builder().timeout(super::PATIENCE).connect(&cluster.url()).await.unwrap();
    let writes =
        stream::iter(0..KUBERNETES_NAMES).map(|it| writer.with_ledger(Append(format!("order:{it}"))));
    writes.buffer_unordered(8).try_collect::<Vec<_>>().await.unwrap();
    commands_work(&host);
    host.expect("leasehold list --all", 0, &["order:1199"]);

    let proxy = Proxy::start(cluster.api.address(), 0).unwrap();
    let reader = Leasehold::connect(&cluster.url_at(proxy.address())).await.unwrap();
    let (after, _) = newest_records(&reader, "", RecordId(0), 1).await.unwrap().pop().unwrap();
    let before = proxy.counts().requests;
    assert_eq!(newest_records(&reader, "", after, 1000).await.unwrap(), []);
    assert_eq!(proxy.counts().requests, before, "a poll without news has made a request");
    let id = writer.with_ledger(Append("order:7".to_owned())).await.unwrap();
    let newest = async || newest_records(&reader, "", after, 1000).await.unwrap().pop().map(|(id, _)| id);
    wait::until_async("the new record is found", async || newest().await == Some(id)).await;
    let requests = proxy.counts().requests - before;
    assert!(requests < 8, "one new record has taken {requests} requests");

    let allow = |verbs: &[&str]| {
        let rules = json!({"rules": [{"apiGroups": ["coordination.k8s.io"], "resources": ["leases"], "verbs": verbs}]});
        let role = format!("/apis/rbac.authorization.k8s.io/v1/namespaces/{NAMESPACE}/roles/leasehold");
        cluster.admin("PATCH", &role, &rules.to_string()).unwrap();
    };
    allow(&["get", "create", "update", "delete"]);
    wait::until("listing is refused", || host.run("leasehold list").0 == 77);
    host.expect("leasehold jobs --check", 0, &[]);
    allow(&["get", "list", "create", "update", "delete"]);
    wait::until("listing is allowed", || host.run("leasehold list").0 == 0);
    host.expect("leasehold list --all 'back*'", 0, &["backup:db"]);
}

#[test]
fn the_recipe_for_pruning_is_accepted_and_its_command_works() {
    let Some(cluster) = or_skip(Kubernetes::start()) else { return };
    let recipe = include_str!("../../../../../docs/recipes/kubernetes/prune-cronjob.yaml");
    let route = format!("/apis/batch/v1/namespaces/{NAMESPACE}/cronjobs?fieldValidation=Strict");
    let created = cluster.admin("POST", &route, recipe).unwrap();
    let command = &created["spec"]["jobTemplate"]["spec"]["template"]["spec"]["containers"][0]["command"];
    let words: Vec<_> = command.as_array().unwrap().iter().map(|word| word.as_str().unwrap()).collect();
    let output = Host::new(cluster.url()).expect(&words.join(" "), 0, &[]);
    assert!(!output.contains("history was left alone"), "{output}");
}
