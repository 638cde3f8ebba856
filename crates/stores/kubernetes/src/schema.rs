//! A document as a Lease. The text is an annotation, and the holder is also in the fields that client-go reads.
//!
//! A Lease is kept as JSON, so that an update preserves the fields of other programs and of newer clusters.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use leasehold_adapter::{Document, Failure, Foreign, Holder, Key, Kind, Result, Write};
use leasehold_core::ServerTime;
use serde_json::{Value, json};

use crate::config::is_label;

/// One version of a Lease.
#[derive(Debug, Clone)]
pub(crate) struct Lease {
    /// The whole object, with its `uid` and `resourceVersion`. Without the `uid`, an update would recreate a deleted Lease.
    pub(crate) object: Arc<Value>,
    /// When the API server says that it was last changed. It is `None` if the server has not also told the present time.
    pub(crate) stamp: Option<ServerTime>,
}

const TEXT: &str = "leasehold.io/state";
/// The document's name, if that is not the Lease's.
const NAME: &str = "leasehold.io/name";
/// The `holderIdentity` that Leasehold wrote. Other programs keep annotations when they take a Lease.
const HOLDER: &str = "leasehold.io/holder";
/// The label of a Lease that is not a lock.
const KIND: &str = "leasehold.io/kind";
/// The `uid` cannot be known at creation, so this label says who created a Lease.
const CREATOR: &str = "app.kubernetes.io/managed-by";
const MAX_NAME_BYTES: usize = 253;
/// client-go's default, for a Lease that has none.
const DEFAULT_DURATION: u64 = 15;

/// Returns the name of a document's Lease.
pub(crate) fn object_name(key: &Key) -> String {
    let Key { kind, name } = key;
    if *kind == Kind::Lock && name.len() <= MAX_NAME_BYTES && name.split('.').all(is_label) {
        return name.clone();
    }
    let words = name.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    let readable: String = words.flat_map(|word| word.chars().chain(['-'])).take(40).collect();
    let mut object = format!("lh-{}-{}", kind.as_str(), readable.to_ascii_lowercase());
    object.extend((!object.ends_with('-')).then_some('-'));
    let digest = ring::digest::digest(&ring::digest::SHA256, name.as_bytes());
    object.push_str(&hex::encode(&digest.as_ref()[..16]));
    object
}

/// Returns the label selector for one kind. The locks of other programs have no label.
pub(crate) fn selector(kind: Kind) -> String {
    if kind == Kind::Lock { format!("!{KIND}") } else { format!("{KIND}={}", kind.as_str()) }
}

pub(crate) fn is_own(lease: &Value) -> bool {
    lease["metadata"]["labels"][CREATOR] == "leasehold"
}

pub(crate) fn resource_version(object: &Value) -> Option<&str> {
    object["metadata"]["resourceVersion"].as_str()
}

pub(crate) fn document_name(lease: &Value) -> &str {
    let metadata = &lease["metadata"];
    metadata["annotations"][NAME].as_str().or(metadata["name"].as_str()).unwrap_or_default()
}

/// Reads a Lease that must belong to `key`.
pub(crate) fn read(key: &Key, lease: Value, is_dated: bool) -> Result<Document<Lease>> {
    let kind = lease["metadata"]["labels"][KIND].as_str().unwrap_or(Kind::Lock.as_str());
    if kind != key.kind.as_str() || document_name(&lease) != key.name {
        return Err(Failure::foreign(format!("the Lease {} is used for something else", object_name(key))));
    }
    Ok(document(lease, is_dated))
}

pub(crate) fn document(lease: Value, is_dated: bool) -> Document<Lease> {
    let annotations = &lease["metadata"]["annotations"];
    let spec = &lease["spec"];
    let identity = spec["holderIdentity"].as_str().unwrap_or_default();
    let foreign = (identity != annotations[HOLDER].as_str().unwrap_or_default()).then(|| Foreign {
        identity: identity.to_owned(),
        ttl: Duration::from_secs(spec["leaseDurationSeconds"].as_u64().unwrap_or(DEFAULT_DURATION)),
        renewed: time(&spec["renewTime"]).map(ServerTime::from_micros),
    });
    let text = annotations[TEXT].as_str().unwrap_or_default().to_owned();
    Document { foreign, ..Document::new(text, version(lease, is_dated)) }
}

pub(crate) fn version(mut lease: Value, is_dated: bool) -> Lease {
    // The server keeps them if an update has none.
    let managers = lease["metadata"].as_object_mut().and_then(|metadata| metadata.remove("managedFields"));
    let managers = managers.iter().filter_map(Value::as_array).flatten();
    let newest = managers.filter_map(|manager| time(&manager["time"])).max();
    let stamp = newest.filter(|_| is_dated).map(ServerTime::from_micros);
    Lease { object: Arc::new(lease), stamp }
}

/// Returns the Lease to create, or to replace `previous` with.
pub(crate) fn write(key: &Key, previous: Option<&Lease>, write: &Write) -> Value {
    let mut lease = previous.map_or_else(|| new(key), |previous| Value::clone(&previous.object));
    lease["metadata"]["annotations"][TEXT] = write.text.as_str().into();
    let own = if let Holder::Own { identity, .. } = &write.holder { identity.as_str() } else { "" };
    if key.kind == Kind::Lock {
        lease["metadata"]["annotations"][HOLDER] = own.into();
    }
    let spec = &mut lease["spec"];
    match &write.holder {
        Holder::Foreign => {}
        Holder::Nobody => spec["holderIdentity"] = Value::Null,
        Holder::Own { identity, ttl, renewed } => {
            let mut renewed = renewed.as_micros();
            if spec["holderIdentity"] == identity.as_str() {
                // client-go notices a renewal only if the second changes.
                let next_second =
                    time(&spec["renewTime"]).map_or(0, |last| (last / 1_000_000 + 1) * 1_000_000);
                renewed = renewed.max(next_second);
            } else {
                let transitions =
                    spec["leaseTransitions"].as_i64().map_or(0, |count| (count + 1) % i64::from(i32::MAX));
                spec["leaseTransitions"] = transitions.into();
                spec["holderIdentity"] = identity.as_str().into();
                spec["acquireTime"] = micro_time(renewed);
            }
            spec["renewTime"] = micro_time(renewed);
            spec["leaseDurationSeconds"] = (ttl.as_secs() + u64::from(ttl.subsec_nanos() > 0)).into();
        }
    }
    lease
}

fn new(key: &Key) -> Value {
    let name = object_name(key);
    let mut metadata = json!({"name": name, "labels": {CREATOR: "leasehold"}});
    if key.kind != Kind::Lock {
        metadata["labels"][KIND] = key.kind.as_str().into();
    }
    if name != key.name {
        metadata["annotations"][NAME] = key.name.as_str().into();
    }
    json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata})
}

fn time(value: &Value) -> Option<u64> {
    value.as_str()?.parse::<Timestamp>().ok()?.as_microsecond().try_into().ok()
}

fn micro_time(micros: u64) -> Value {
    let time = i64::try_from(micros).ok().and_then(|micros| Timestamp::from_microsecond(micros).ok());
    format!("{:.6}", time.unwrap_or_default()).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_names_are_kept_and_others_are_hashed() {
        let name = |kind, name: &str| object_name(&Key { kind, name: name.to_owned() });
        assert_eq!(name(Kind::Lock, "kube-scheduler.v1"), "kube-scheduler.v1");
        assert_eq!(name(Kind::History, "abc"), "lh-history-abc-ba7816bf8f01cfea414140de5dae2223");
        let others = ["Report", "report:daily", "report-", "a..b", "é", &"a".repeat(254), &"a:".repeat(250)];
        let mut hashed = others.map(|other| name(Kind::Lock, other)).to_vec();
        assert!(hashed.iter().all(|name| name.starts_with("lh-lock-") && is_label(name) && name.len() < 100));
        hashed.dedup();
        assert_eq!(hashed.len(), others.len());
    }
}
