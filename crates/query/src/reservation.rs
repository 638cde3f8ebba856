//! Distinguishes a reserved lock from one whose command is running.
//!
//! A run that waits for several locks (`--also`) keeps those it already has, and a store sees an ordinary
//! holder. So while it waits, the run also holds a hidden lease named after its owner id, with the names in
//! the note. That needs nothing new from a store, and it expires if the run dies.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use leasehold::{Busy, Leasehold, LockMode, LockName, Note, Snapshot};

use crate::format::sanitize;
use crate::view::{self, HIDDEN_PREFIX};

const TTL: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The longest time spent on finding out whether a lock is reserved.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs `wait`, and meanwhile lets others see that this client is waiting for all of `names`.
pub async fn announce<T>(client: &Leasehold, names: &[LockName], wait: impl Future<Output = T>) -> T {
    let allowed = &client.capabilities().ttl;
    let lock = client.lock(format!("{HIDDEN_PREFIX}{}", client.owner().id()));
    let lock = lock.ttl(TTL.clamp(*allowed.start(), *allowed.end())).note(note(names));
    let hold = async {
        loop {
            // A failure only makes messages less precise. The wait itself reports trouble with the store.
            if let Ok(Some(lease)) = lock.try_acquire().await {
                lease.lost().await;
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    };
    tokio::select! {
        biased;
        never = hold => never,
        result = wait => result,
    }
}

/// The names as a JSON array, in the order in which they are acquired. If they do not all fit, the last ones.
fn note(names: &[LockName]) -> String {
    let mut names: Vec<_> = names.iter().map(LockName::as_str).collect();
    names.sort_unstable();
    let mut tails = (0..names.len()).map(|first| serde_json::Value::from(&names[first..]).to_string());
    tails.find(|text| text.len() <= Note::MAX_BYTES).unwrap_or_default()
}

/// The lock that this lock's holder is still waiting for, if it has only reserved this one.
pub async fn waiting_for(client: &Leasehold, snapshot: &Snapshot) -> Option<String> {
    missing(client, &exclusive_holder(snapshot)?).await
}

/// Like [`waiting_for`] for each lock, with one lookup per owner. `hidden` has all hidden leases, if they are known.
pub async fn waiting_for_each(
    client: &Leasehold,
    snapshots: &[&Snapshot],
    hidden: Option<&BTreeSet<String>>,
) -> Vec<Option<String>> {
    let holders: Vec<_> = snapshots.iter().map(|snapshot| exclusive_holder(snapshot)).collect();
    let owners: BTreeSet<&String> = holders.iter().flatten().collect();
    let leases = owners.into_iter().map(|owner| (owner, format!("{HIDDEN_PREFIX}{owner}")));
    let (owners, leases): (Vec<_>, Vec<_>) =
        leases.filter(|(_, lease)| hidden.is_none_or(|hidden| hidden.contains(lease))).unzip();
    // A failure only makes the output less precise.
    let leases = client.inspect_many(&leases).await.unwrap_or_default();
    let waiting = owners.into_iter().zip(leases);
    let waiting = waiting.filter(|(_, lease)| lease.as_ref().is_ok_and(|lease| !lease.holders.is_empty()));
    let lookups = waiting.map(|(owner, _)| async move { (owner, missing(client, owner).await) });
    let found: BTreeMap<_, _> = join_all(lookups).await.into_iter().collect();
    holders.iter().map(|holder| found.get(holder.as_ref()?)?.clone()).collect()
}

/// The owner id of a holder that may have only reserved the lock.
fn exclusive_holder(snapshot: &Snapshot) -> Option<String> {
    let holder = snapshot.holders.first();
    let holder = holder.filter(|entry| entry.lock_mode == LockMode::EXCLUSIVE && !view::is_foreign(entry))?;
    Some(holder.owner.id())
}

/// Describes who has reserved a busy lock, if it is only reserved.
pub async fn explain(client: &Leasehold, busy: &Busy) -> Option<String> {
    let holder = busy.holder.as_ref()?;
    let other = missing(client, &holder.id).await?;
    let name = view::short_name(client, busy.name.as_str());
    Some(sanitize(&format!(
        "{name} is reserved by {holder}, which has not started: it is waiting for {other}"
    )))
}

/// The first announced name that this owner does not hold yet.
async fn missing(client: &Leasehold, owner_id: &str) -> Option<String> {
    let lookup = async {
        let hidden = client.inspect(format!("{HIDDEN_PREFIX}{owner_id}")).await.ok()?;
        let names: Vec<String> = serde_json::from_str(hidden.holders.first()?.note.text()?).ok()?;
        for name in names {
            let holders = client.inspect(&name).await.ok()?.holders;
            if holders.iter().all(|entry| entry.owner.id() != owner_id) {
                return Some(name);
            }
        }
        None
    };
    tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await.ok()?
}
