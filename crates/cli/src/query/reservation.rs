//! Distinguishes a reserved lock from one whose command is running.
//!
//! A run that waits for several locks (`--also`) keeps those it already has, and a store sees an ordinary
//! holder. So while it waits, the run also holds a hidden lease named after its owner id, with the names in
//! the note. That needs nothing new from a store, and it expires if the run dies.

use std::time::Duration;

use leasehold::{Busy, Leasehold, LockMode, LockName, Note, Snapshot};

use crate::context::leases::HIDDEN_PREFIX;
use crate::output::format::sanitize;
use crate::query::view;

const TTL: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The longest time spent on finding out whether a lock is reserved.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs `wait`, and meanwhile lets others see that this client is waiting for all of `names`.
pub(crate) async fn announce<T>(client: &Leasehold, names: &[LockName], wait: impl Future<Output = T>) -> T {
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
pub(crate) async fn waiting_for(client: &Leasehold, snapshot: &Snapshot) -> Option<String> {
    let holder = snapshot.holders.first();
    let holder = holder.filter(|entry| entry.share == LockMode::EXCLUSIVE && !view::is_foreign(entry))?;
    missing(client, &holder.owner.id()).await
}

/// Describes who has reserved a busy lock, if it is only reserved.
pub(crate) async fn explain(client: &Leasehold, busy: &Busy) -> Option<String> {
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
