//! Stores a hash of the command that each running crontab gives each written name.
//!
//! `lh:commands` has a short-lived marker for each scheduler whose crontab has a name and named lines. That marker has only
//! the id of the hashes, so that the cost of renewing it does not depend on their number. The hashes are under
//! `lh:commands:ID:PART`, because some stores keep all markers of a name in one small document.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold_core::{LockName, MarkerKind, Result};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::client::Leasehold;
use crate::history::{digest, micros};
use crate::markers::{self, RemoveByMajority};

const NAME: &str = "lh:commands";
const JOBS_PER_PART: usize = 64;
/// More than a crontab of the largest size has.
const MAX_PARTS: usize = 2048;
/// A marker cannot be renewed, so the hashes get a new key each day, and last for two.
const DAY: Duration = Duration::from_secs(86_400);

/// The hash of each job's command, by the job's name.
pub(crate) type Hashes = BTreeMap<String, String>;

/// Refers to the hashes of one version of a crontab.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct CommandSet {
    pub(crate) crontab: String,
    id: String,
    parts: usize,
}

impl CommandSet {
    pub(crate) fn new(crontab: &str, hashes: &Hashes) -> Self {
        let id = digest(&json!(hashes).to_string());
        Self { crontab: crontab.to_owned(), id, parts: hashes.len().div_ceil(JOBS_PER_PART) }
    }

    fn part_name(&self, client: &Leasehold, part: usize) -> Result<LockName> {
        name_in(client, &format!("{NAME}:{}:{part}", self.id))
    }
}

/// The marker of a running scheduler.
#[derive(Debug, Deserialize)]
pub(crate) struct InUse {
    #[serde(skip)]
    pub(crate) key: String,
    pub(crate) commands: CommandSet,
}

#[derive(Deserialize)]
struct Part {
    hashes: Hashes,
}

fn name_in(client: &Leasehold, name: &str) -> Result<LockName> {
    Ok(LockName::parse(name)?.within(client.namespace())?)
}

/// Returns the markers of the running schedulers. It makes one request.
pub(crate) async fn read_in_use(client: &Leasehold) -> Result<Vec<InUse>> {
    let mut all = Vec::new();
    for marker in markers::list(client, MarkerKind::Once, &name_in(client, NAME)?).await? {
        if let Ok(in_use) = serde_json::from_str::<InUse>(&marker.text) {
            all.push(InUse { key: marker.key, ..in_use });
        }
    }
    Ok(all)
}

pub(crate) async fn add_in_use(
    client: &Leasehold,
    key: String,
    commands: &CommandSet,
    lasting: Duration,
) -> Result<()> {
    let text = json!({"v": 1, "commands": commands}).to_string();
    markers::add(client, name_in(client, NAME)?, key, text, lasting).await
}

pub(crate) async fn remove_in_use(client: &Leasehold, key: String) -> Result<()> {
    client.with_ledger(RemoveByMajority(name_in(client, NAME)?, key)).await
}

/// Stores the hashes of a set for at least a day.
pub(crate) async fn add_hashes(client: &Leasehold, set: &CommandSet, hashes: &Hashes) -> Result<()> {
    let day = client.clock().wall_micros() / micros(DAY);
    let hashes: Vec<_> = hashes.iter().collect();
    for (part, hashes) in hashes.chunks(JOBS_PER_PART).enumerate() {
        let hashes: BTreeMap<_, _> = hashes.iter().copied().collect();
        let text = json!({"v": 1, "hashes": hashes}).to_string();
        markers::add(client, set.part_name(client, part)?, day.to_string(), text, DAY * 2).await?;
    }
    Ok(())
}

/// Returns the hashes of a set, or `None` if the store has lost some.
pub(crate) async fn read_hashes(client: &Leasehold, set: &CommandSet) -> Result<Option<Hashes>> {
    let parts = (0..set.parts.min(MAX_PARTS)).map(|part| read_part(client, set, part));
    let parts: Option<Vec<_>> = try_join_all(parts).await?.into_iter().collect();
    Ok(parts.map(|parts| parts.into_iter().flat_map(|part| part.hashes).collect()))
}

async fn read_part(client: &Leasehold, set: &CommandSet, part: usize) -> Result<Option<Part>> {
    let found = markers::list(client, MarkerKind::Once, &set.part_name(client, part)?).await?;
    Ok(found.iter().find_map(|marker| serde_json::from_str(&marker.text).ok()))
}
