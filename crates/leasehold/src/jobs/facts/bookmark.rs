//! How far the history has been searched for jobs that the list lacks.
//!
//! A bookmark is a marker under `lh:jobs:searched`, which no older version reads. It says that every job in the records
//! before it is in the list. It only saves work: a reader that finds none, or has a reason to doubt it, searches again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use leasehold_core::{Ledger, LockName, Marker, MarkerKind, Record, RecordId, Result};
use serde::{Deserialize, Serialize};

use super::entry::index_part;
use super::retry::may_pass;
use crate::client::Leasehold;
use crate::client::ledger::AsyncLedger;
use crate::config::Config;
use crate::history::digest;
use crate::markers;

const NAME: &str = "lh:jobs:searched";
/// A bookmark expires, because no reader may have its rules any more.
const LIFETIME: Duration = Duration::from_secs(35 * 86_400);

/// The record at which a search goes on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Position {
    id: u64,
    /// A hash of the record. A store that has lost records may use their ids again.
    record: String,
}

impl Position {
    pub(super) fn of((id, record): &(RecordId, Record)) -> Self {
        let Record { kind: _, name, by, text, age: _ } = record;
        Self { id: id.0, record: digest(&format!("{name}\n{by}\n{text}")) }
    }

    /// Returns the id after which a read includes this record.
    pub(super) fn before(&self) -> RecordId {
        RecordId(self.id.saturating_sub(1))
    }
}

/// A marker's text.
#[derive(Debug, Serialize, Deserialize)]
struct Bookmark {
    #[serde(flatten)]
    position: Position,
    /// A hash of the reader's patterns with an overdue limit, which make a job of any name that has run.
    rules: String,
    /// The number of jobs in each part of the index. A part that has shrunk may have been evicted.
    listed: BTreeMap<String, usize>,
}

fn rules_of(config: &Config) -> String {
    digest(&Vec::from_iter(config.overdue_patterns().collect::<BTreeSet<_>>()).join("\n"))
}

fn count_parts(listed: &BTreeSet<LockName>) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for name in listed {
        *counts.entry(index_part(name)).or_default() += 1;
    }
    counts
}

fn full_name(client: &Leasehold) -> Result<LockName> {
    Ok(LockName::parse(NAME)?.within(client.namespace())?)
}

/// Returns the bookmarks of readers with these rules, and their keys.
async fn read_all(client: &Leasehold, rules: &str) -> Result<Vec<(String, Bookmark)>> {
    let stored = markers::list(client, MarkerKind::Job, &full_name(client)?).await?;
    let parse = |marker: Marker| Some((marker.key, serde_json::from_str::<Bookmark>(&marker.text).ok()?));
    Ok(stored.into_iter().filter_map(parse).filter(|(_, bookmark)| bookmark.rules == rules).collect())
}

/// Returns the furthest position that holds for this reader. `listed` has the names in the index.
pub(super) async fn read(
    client: &Leasehold,
    config: &Config,
    listed: &BTreeSet<LockName>,
) -> Result<Option<Position>> {
    let stored = match read_all(client, &rules_of(config)).await {
        Err(error) if !may_pass(&error) => return Ok(None),
        read => read?,
    };
    let counts = count_parts(listed);
    let is_intact = |bookmark: &Bookmark| {
        bookmark.listed.iter().all(|(part, had)| counts.get(part).is_some_and(|has| has >= had))
    };
    let intact = stored.into_iter().map(|(_, bookmark)| bookmark).filter(is_intact);
    Ok(intact.map(|bookmark| bookmark.position).max_by_key(|position| position.id))
}

/// Replaces the bookmarks of readers with the same rules.
pub(super) async fn write(
    client: &Leasehold,
    config: &Config,
    listed: &BTreeSet<LockName>,
    position: Position,
) -> Result<()> {
    let rules = rules_of(config);
    let old_keys = read_all(client, &rules).await?.into_iter().map(|(key, _)| key).collect();
    let bookmark = Bookmark { position, rules, listed: count_parts(listed) };
    let marker = Marker {
        kind: MarkerKind::Job,
        name: full_name(client)?,
        key: markers::new_key(),
        by: client.owner().id(),
        text: serde_json::to_string(&bookmark).unwrap_or_default(),
        lasting: LIFETIME,
        age: Duration::ZERO,
    };
    client.with_ledger(Replace { marker, old_keys }).await
}

struct Replace {
    marker: Marker,
    old_keys: Vec<String>,
}

impl AsyncLedger<()> for Replace {
    fn run(self, ledger: &dyn Ledger) -> BoxFuture<'_, Result<()>> {
        let Self { marker, old_keys } = self;
        Box::pin(async move {
            ledger.mark(&marker).await?;
            // One that stays is harmless, and the next writer removes it.
            join_all(old_keys.iter().map(|key| ledger.unmark(marker.kind, &marker.name, key))).await;
            Ok(())
        })
    }
}
