//! Keeps what has been reported in the store, for the next sender.
//!
//! A job that has had a notification has one marker, under one of the names `lh:notify:0` to `lh:notify:f`. A marker
//! cannot be changed, so a new one is added before the old one is removed, and the highest version counts. The age of
//! the marker under `lh:notify:since` says when notifications were first turned on.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold::jobs::alerts::{AlertSettings, Alerts, Event, Reported};
use leasehold::jobs::list::MARKER_LIFETIME;
use leasehold::{Leasehold, LockName, Marker, MarkerKind, MarkerOutcome, Result};
use leasehold_query::format::micros;
use leasehold_query::ledger::{DeleteMarker, ListMarkers, WriteMarker, full_name};
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

const PARTS: u128 = 16;

/// A marker's text.
#[derive(Debug, Serialize, Deserialize)]
struct Text {
    job: String,
    version: u64,
    failed: bool,
    overdue: bool,
    #[serde(default)]
    missed: bool,
    failure_ms: Option<u64>,
    /// How old the sample was when the marker was written.
    sample_age_ms: u64,
}

#[derive(Debug, Default)]
struct Stored {
    version: u64,
    keys: Vec<String>,
}

/// The sender's copy of the markers.
#[derive(Debug)]
pub(super) struct Reports {
    client: Leasehold,
    pub(super) alerts: Alerts,
    /// Text that keeps the ids of different stores apart.
    salt: String,
    jobs: BTreeMap<LockName, Stored>,
}

impl Reports {
    pub(super) async fn read(client: &Leasehold, settings: AlertSettings) -> Result<Self> {
        let salt = format!("{} {}", client.owner().id(), client.clock().wall_micros());
        let first = marker(client, marker_name(client, "since")?, "since".to_owned(), salt);
        let first = match client.with_ledger(WriteMarker(first.clone())).await? {
            MarkerOutcome::Made => first,
            MarkerOutcome::Already(marker) => *marker,
        };
        let before = |age: Duration| client.clock().wall_micros().saturating_sub(micros(age));
        let mut alerts = Alerts::new(settings, before(first.age));
        let parts = (0..PARTS).map(async |part| {
            let name = marker_name(client, &format!("{part:x}"))?;
            client.read_ledger(ListMarkers { kind: MarkerKind::Job, name }).await
        });
        let mut jobs = BTreeMap::<_, Stored>::new();
        for marker in try_join_all(parts).await?.into_iter().flatten() {
            let Ok(Text { job, version, failed, overdue, missed, failure_ms, sample_age_ms }) =
                serde_json::from_str(&marker.text)
            else {
                continue;
            };
            let job = LockName::parse(&job)?;
            let stored = jobs.entry(job.clone()).or_default();
            stored.keys.push(marker.key);
            if version > stored.version {
                let at = before(marker.age + Duration::from_millis(sample_age_ms));
                stored.version = version;
                alerts.record(job, Reported { failed, overdue, missed, at, failure_ms });
            }
        }
        Ok(Self { client: client.clone(), alerts, salt: first.text, jobs })
    }

    /// Returns the id of a job's next notification, which is the same on every server.
    pub(super) fn id(&self, job: &LockName, event: Event) -> String {
        let version = self.jobs.get(job).map_or(0, |stored| stored.version);
        format!("{:032x}", hash(&format!("{} {version} {event} {job}", self.salt)))
    }

    pub(super) async fn write(&mut self, job: &LockName, reported: Reported) -> Result<()> {
        let client = &self.client;
        let stored = self.jobs.entry(job.clone()).or_default();
        let Reported { failed, overdue, missed, at, failure_ms } = reported;
        let version = stored.version + 1;
        let sample_age_ms = client.clock().wall_micros().saturating_sub(at) / 1000;
        let text = Text { job: job.to_string(), version, failed, overdue, missed, failure_ms, sample_age_ms };
        let hash = hash(job.as_str());
        let text = serde_json::json!(text).to_string();
        let name = marker_name(client, &format!("{:x}", hash % PARTS))?;
        let key = format!("{hash:x}-{version}");
        client.with_ledger(WriteMarker(marker(client, name.clone(), key.clone(), text))).await?;
        self.alerts.record(job.clone(), reported);
        for key in std::mem::replace(stored, Stored { version, keys: vec![key] }).keys {
            // A marker that stays is harmless, and the next sender removes it.
            drop(client.with_ledger(DeleteMarker { kind: MarkerKind::Job, name: name.clone(), key }).await);
        }
        Ok(())
    }
}

pub(super) fn marker_name(client: &Leasehold, part: &str) -> Result<LockName> {
    Ok(full_name(client, &LockName::parse(&format!("lh:notify:{part}"))?)?)
}

pub(super) fn marker(client: &Leasehold, name: LockName, key: String, text: String) -> Marker {
    let by = client.owner().id();
    Marker { kind: MarkerKind::Job, name, key, by, text, lasting: MARKER_LIFETIME, age: Duration::ZERO }
}

pub(super) fn hash(text: &str) -> u128 {
    digest(&SHA256, text.as_bytes()).as_ref().first_chunk().copied().map_or(0, u128::from_be_bytes)
}
