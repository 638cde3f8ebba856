//! Stores which lines each version of a named crontab has, and which versions have a running scheduler.
//!
//! `lh:crontabs:HASH` has a marker for each load of another version, and a short-lived one for each running scheduler. The
//! lines of a load are under names of their own, because some stores keep all markers of a name in one small document.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold_core::{LockName, Marker, MarkerKind, Result};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::client::Leasehold;
use crate::history::{digest, millis};
use crate::markers::{self, RemoveByMajority};

/// A running scheduler stores its load again when it has expired.
const LOAD_LIFETIME: Duration = Duration::from_secs(400 * 86_400);
const LINES_PER_PART: usize = 64;
const LINES_KEY: &str = "lines";

/// What the store knows of a line. It has no command.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct StoredLine {
    pub(crate) job: String,
    pub(crate) schedule: String,
    /// Whether the job's name was generated for this crontab, so that nothing else can have it.
    pub(crate) is_generated: bool,
}

/// The lines of one version of a crontab.
pub(crate) type Lines = BTreeSet<StoredLine>;

/// Returns the id of a version. An edit that keeps every name and schedule keeps the version.
pub(crate) fn version_of(lines: &Lines) -> String {
    digest(&json!(lines).to_string())
}

/// That a scheduler has loaded a version.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Load {
    pub(crate) id: String,
    pub(crate) version: String,
    /// The number of markers that have its lines.
    pub(crate) parts: usize,
    /// How long before its marker was written it happened.
    pub(crate) ago_ms: u64,
}

/// That a scheduler is running.
#[derive(Debug, Clone, Default)]
pub(crate) struct Heartbeat {
    pub(crate) key: String,
    pub(crate) version: String,
    /// Whether a line with a generated name, which a reload has removed, may still start its last firing.
    pub(crate) has_leaving_lines: bool,
    /// In a response, the scheduler's `host/pid/tag`.
    pub(crate) by: String,
    /// In a response, the time since the heartbeat was stored.
    pub(crate) age: Duration,
}

/// What the store has about a crontab.
#[derive(Debug, Default)]
pub(crate) struct Versions {
    /// Newest first.
    pub(crate) loads: Vec<Load>,
    /// Newest first.
    pub(crate) heartbeats: Vec<Heartbeat>,
}

impl Versions {
    /// Returns the newest heartbeat of each running scheduler, which has two while it replaces its own.
    pub(crate) fn schedulers(&self) -> Vec<&Heartbeat> {
        let mut newest = BTreeMap::new();
        for heartbeat in &self.heartbeats {
            newest.entry(&heartbeat.by).or_insert(heartbeat);
        }
        newest.into_values().collect()
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Text {
    load: Option<Load>,
    runs: Option<String>,
    leaving: bool,
    lines: Lines,
}

fn parse(marker: &Marker) -> Text {
    serde_json::from_str(&marker.text).unwrap_or_default()
}

/// The markers of one named crontab.
pub(crate) struct StoredCrontab<'a> {
    client: &'a Leasehold,
    name: LockName,
}

impl<'a> StoredCrontab<'a> {
    pub(crate) fn new(client: &'a Leasehold, crontab: &str) -> Result<Self> {
        Self::in_namespace(client, crontab, client.namespace())
    }

    pub(crate) fn in_namespace(client: &'a Leasehold, crontab: &str, namespace: &str) -> Result<Self> {
        let name = LockName::parse(&format!("lh:crontabs:{}", digest(crontab)))?;
        Ok(Self { client, name: name.within(namespace)? })
    }

    pub(crate) async fn read(&self) -> Result<Versions> {
        let mut loads = Vec::new();
        let mut heartbeats = Vec::new();
        for marker in markers::list(self.client, MarkerKind::Once, &self.name).await? {
            let text = parse(&marker);
            if let Some(load) = text.load {
                loads.push((millis(marker.age).saturating_add(load.ago_ms), load));
            }
            if let Some(version) = text.runs {
                let Marker { key, by, age, .. } = marker;
                heartbeats.push(Heartbeat { key, version, has_leaving_lines: text.leaving, by, age });
            }
        }
        loads.sort_by_key(|(age, _)| *age);
        Ok(Versions { loads: loads.into_iter().map(|(_, load)| load).collect(), heartbeats })
    }

    pub(crate) async fn add_heartbeat(&self, heartbeat: &Heartbeat, lasting: Duration) -> Result<()> {
        let text = json!({"v": 1, "runs": heartbeat.version, "leaving": heartbeat.has_leaving_lines});
        self.put(self.name.clone(), &heartbeat.key, &text, lasting).await
    }

    pub(crate) async fn remove_markers(&self, keys: &[String]) -> Result<()> {
        try_join_all(keys.iter().map(|key| self.remove(self.name.clone(), key))).await.map(drop)
    }

    /// Stores a load that happened this long `ago`. Its lines come first, so that a reader finds them whole.
    pub(crate) async fn add_load(&self, id: &str, lines: &Lines, ago: Duration) -> Result<()> {
        let load = Load {
            id: id.to_owned(),
            version: version_of(lines),
            parts: lines.len().div_ceil(LINES_PER_PART),
            ago_ms: millis(ago),
        };
        let lines: Vec<_> = lines.iter().collect();
        for (part, lines) in lines.chunks(LINES_PER_PART).enumerate() {
            let text = json!({"v": 1, "lines": lines});
            self.put(self.part_name(&load, part)?, LINES_KEY, &text, LOAD_LIFETIME).await?;
        }
        self.put(self.name.clone(), id, &json!({"v": 1, "load": load}), LOAD_LIFETIME).await
    }

    pub(crate) async fn lines_of(&self, loads: &[Load]) -> Result<Lines> {
        let mut lines = Lines::new();
        for load in loads {
            for part in 0..load.parts {
                let found =
                    markers::list(self.client, MarkerKind::Once, &self.part_name(load, part)?).await?;
                lines.extend(found.iter().flat_map(|marker| parse(marker).lines));
            }
        }
        Ok(lines)
    }

    pub(crate) async fn remove_loads(&self, loads: &[Load]) -> Result<()> {
        for load in loads {
            self.remove(self.name.clone(), &load.id).await?;
            for part in 0..load.parts {
                self.remove(self.part_name(load, part)?, LINES_KEY).await?;
            }
        }
        Ok(())
    }

    fn part_name(&self, load: &Load, part: usize) -> Result<LockName> {
        Ok(LockName::parse(&format!("{}:{}:{part}", self.name, load.id))?)
    }

    async fn put(
        &self,
        name: LockName,
        key: &str,
        text: &serde_json::Value,
        lasting: Duration,
    ) -> Result<()> {
        markers::add(self.client, name, key.to_owned(), text.to_string(), lasting).await
    }

    async fn remove(&self, name: LockName, key: &str) -> Result<()> {
        self.client.with_ledger(RemoveByMajority(name, key.to_owned())).await
    }
}
