//! Lets one client at a time make a pass, so that a fleet sweeps no more than its busiest client would alone.
//!
//! Each round of a pass begins with a numbered marker. Only one client can create the next number, and the age of the
//! highest tells the others when the last round began. A turn only saves work: any number of clients may sweep at once.

use std::time::Duration;

use leasehold_core::{Ledger, LockName, Marker, MarkerKind, MarkerOutcome, Result};

use super::ROUND;

/// How long other clients leave a round alone, at least. A sweeper that is alive has begun its next round by then.
const MIN_TURN: Duration = ROUND.saturating_mul(2);
/// How long they do so at most.
const MAX_TURN: Duration = Duration::from_secs(600);

/// Takes the turn for one round, and returns its marker. Returns `None` if another client has begun a round within the
/// time for which this one has `waited` since its last sweep.
pub(super) async fn take(
    ledger: &dyn Ledger,
    name: LockName,
    by: String,
    waited: Duration,
) -> Result<Option<Marker>> {
    let markers = ledger.markers(MarkerKind::Job, &name).await?;
    let numbered = markers.iter().filter_map(|marker| Some((marker.key.parse::<u64>().ok()?, marker)));
    let mut number = 0;
    if let Some((last_number, last)) = numbered.max_by_key(|(number, _)| *number) {
        // A marker from before a backward step of the store's clock would look new for as long as that step.
        let is_from_the_future = last.lasting > MAX_TURN + MIN_TURN;
        if last.by != by && last.age < waited.max(MIN_TURN) && !is_from_the_future {
            return Ok(None);
        }
        number = last_number.wrapping_add(1);
    }
    let marker = Marker {
        kind: MarkerKind::Job,
        name,
        key: number.to_string(),
        by,
        text: String::new(),
        lasting: MAX_TURN,
        age: Duration::ZERO,
    };
    match ledger.mark(&marker).await? {
        MarkerOutcome::Already(existing) if existing.by != marker.by => Ok(None),
        MarkerOutcome::Already(_) | MarkerOutcome::Made => Ok(Some(marker)),
    }
}
