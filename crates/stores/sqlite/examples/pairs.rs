//! How many uncontended claims and releases a second one process does: `pairs [FILE [SECONDS]]`.

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{
    Claim, ClaimId, ClaimKind, Clock, LockMode, LockName, Note, QueuePolicy, ReleaseMode, State, Store,
};
use leasehold_sqlite::SqliteStore;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let folder = tempfile::tempdir()?;
    let file = arguments.next().unwrap_or_else(|| folder.path().join("pairs.db").display().to_string());
    let seconds = arguments.next().and_then(|text| text.parse().ok()).unwrap_or(3);
    let store = SqliteStore::open(&format!("sqlite:{file}").parse()?)?;
    let clock = Clock::system();
    let mut pairs = 0u64;
    let start = clock.now();
    let last = start.after(Duration::from_secs(seconds));
    while clock.now() < last {
        let claim = Claim {
            name: LockName::parse("pairs")?,
            id: ClaimId::random()?,
            owner: Arc::default(),
            lock_mode: LockMode::EXCLUSIVE,
            mode_sequence: 0,
            queue_policy: QueuePolicy::Now,
            ttl: Duration::from_secs(30),
            note: Note::NONE,
            anchored: false,
            lock_delay: leasehold_core::LockDelay::NONE,
            succeeds: None,
            tokens: 1,
            seen: None,
            proposed: None,
            not_after: None,
        };
        if let State::Granted(_) = store.claim(&claim, ClaimKind::Ordinary).await?.state {
            pairs += 1;
        }
        store.release(&claim.name, claim.id, ReleaseMode::Open).await?;
    }
    let rate = pairs as f64 / clock.now().since(start).as_secs_f64();
    println!("{rate:.0} pairs a second");
    Ok(store.close().await?)
}
