//! Generates the steps of a random run from a seed. Each step is self-contained, so shrinking can remove any
//! of them.

use std::time::Duration;

use leasehold_core::{Capabilities, LockDelay, LockMode, LockModeSupport, QueuePolicy, Queueing};

/// The number of claims that a run tracks at a time.
pub(crate) const SLOTS: usize = 7;

/// Time advances in multiples of this. No multiple comes within 3 ms of a TTL or another lifetime used here,
/// because stores keep whole milliseconds and may differ from the model by one.
const TICK: Duration = Duration::from_millis(149);

const NAMES: [&str; 3] = ["a", "a:b", "c"];

/// The lock delays and the `at_least` times to choose from, in milliseconds.
const AFTERMATHS: [[u64; 3]; 2] = [[0, 800, 4000], [0, 1200, 10_000]];

/// The parameters of a new claim.
#[derive(Debug, Clone)]
pub(crate) struct Asked {
    pub(crate) name: &'static str,
    pub(crate) turn: QueuePolicy,
    pub(crate) share: LockMode,
    pub(crate) ttl: Duration,
    pub(crate) tokens: u32,
    pub(crate) late: bool,
    pub(crate) aftermath: LockDelay,
}

/// One operation in a random run.
#[derive(Debug, Clone)]
pub(crate) enum Step {
    /// Sends a new claim, which takes the slot.
    State { slot: usize, asked: Asked },
    /// Sends a successor to the slot's claim, in the same mode or another. It takes the slot.
    Succeed { slot: usize, asked: Asked, as_it_is: bool },
    /// Repeats the slot's claim.
    Again(usize),
    /// Sends the slot's claim in another mode. Unless `newer` is set, this simulates a delayed old request,
    /// and does not affect the claim's later requests.
    Reshape { slot: usize, share: LockMode, turn: QueuePolicy, newer: bool },
    /// Sends a batch of new claims, which take consecutive slots from this one.
    Together { slot: usize, asked: Vec<Asked> },
    /// Repeats the claims of these slots as one batch.
    AgainTogether(Vec<usize>),
    /// Renews the claims of these slots in one batch.
    Renew(Vec<usize>),
    /// Releases the slot's claim, optionally with a cooldown.
    Release { slot: usize, shut: Option<Duration> },
    /// Waits on the slot's claim, if the wait has ended in the model.
    Wait(usize),
    /// Advances time.
    Pass(Duration),
    /// Steps the wall clock.
    Wall(i64),
    /// Lists the names with a prefix.
    List(&'static str),
}

/// Generates the steps for a seed, using only the given capabilities.
pub(crate) fn generate(seed: u64, steps: usize, may: &Capabilities) -> Vec<Step> {
    let mut dice = fastrand::Rng::with_seed(seed);
    // Vary the pace per run, because long and short holds reach different edge cases.
    let hurry = dice.u32(1..30);
    (0..steps).map(|_| step(&mut dice, may, hurry)).collect()
}

fn step(dice: &mut fastrand::Rng, may: &Capabilities, hurry: u32) -> Step {
    let slot = dice.usize(..SLOTS);
    match dice.u8(..100) {
        0..15 => Step::State { slot, asked: asked(dice, may) },
        15..19 if may.succession => {
            Step::Succeed { slot, asked: asked(dice, may), as_it_is: dice.u8(..4) > 0 }
        }
        19..24 if may.together => {
            let names = dice.usize(1..=NAMES.len());
            let mut asked: Vec<Asked> = (0..names).map(|_| asked(dice, may)).collect();
            // Occasionally allow a duplicate name.
            if dice.u8(..8) > 0 {
                asked.iter_mut().zip(NAMES).for_each(|(asked, name)| asked.name = name);
            }
            Step::Together { slot, asked }
        }
        24..26 if may.together => {
            Step::AgainTogether((0..dice.usize(1..4)).map(|_| dice.usize(..SLOTS)).collect())
        }
        26..36 if may.reshaping => {
            let turn = if dice.u8(..4) == 0 { QueuePolicy::Now } else { QueuePolicy::Any };
            Step::Reshape { slot, share: some_share(dice, may), turn, newer: dice.u8(..5) > 0 }
        }
        // Also replaces the operations that the store does not support.
        15..50 => Step::Again(slot),
        50..60 => Step::Renew((0..dice.usize(1..4)).map(|_| dice.usize(..SLOTS)).collect()),
        60..72 => {
            let shuts = may.closing && dice.u8(..6) == 0;
            Step::Release { slot, shut: shuts.then(|| Duration::from_secs(3)) }
        }
        72..80 => Step::Wait(slot),
        80..96 => Step::Pass(TICK * dice.u32(1..=hurry)),
        96..98 => Step::Wall(dice.i64(-5_000_000..5_000_000)),
        _ => Step::List(["", "a", "a:", "b"][dice.usize(..4)]),
    }
}

/// Returns the lock modes that random claims choose from.
fn some_shares() -> crate::Check<Vec<LockMode>> {
    let permits = [LockMode::permits(1, 3)?, LockMode::permits(2, 3)?, LockMode::permits(1, 2)?];
    let kinds = [LockMode::EXCLUSIVE, LockMode::EXCLUSIVE, LockMode::SHARED, LockMode::UPGRADEABLE];
    Ok(kinds.into_iter().chain(permits).collect())
}

fn some_share(dice: &mut fastrand::Rng, may: &Capabilities) -> LockMode {
    let shares = if may.shares == LockModeSupport::Any { some_shares().unwrap_or_default() } else { vec![] };
    dice.choice(shares).unwrap_or(LockMode::EXCLUSIVE)
}

fn some_aftermath(dice: &mut fastrand::Rng, may: &Capabilities) -> LockDelay {
    if !may.aftermath || dice.u8(..3) > 0 {
        return LockDelay::NONE;
    }
    let [delay, at_least] = AFTERMATHS.map(|times| Duration::from_millis(times[dice.usize(..times.len())]));
    LockDelay { delay, at_least }
}

fn asked(dice: &mut fastrand::Rng, may: &Capabilities) -> Asked {
    let queues = may.queueing != Queueing::Never;
    let turns = if queues {
        &[QueuePolicy::Now, QueuePolicy::Any, QueuePolicy::Any, QueuePolicy::Fifo][..]
    } else {
        &[QueuePolicy::Now][..]
    };
    let ttl = Duration::from_millis([500, 1000, 5000, 30_000][dice.usize(..4)]);
    Asked {
        name: NAMES[dice.usize(..NAMES.len())],
        turn: turns[dice.usize(..turns.len())],
        share: some_share(dice, may),
        ttl: ttl.clamp(*may.ttl.start(), *may.ttl.end()),
        tokens: dice.u32(1..4),
        late: dice.u8(..40) == 0,
        aftermath: some_aftermath(dice, may),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use leasehold_core::{LONG_WAIT, SHORT_GRANT, TOMBSTONE_TTL, WAITER_TTL};

    #[test]
    fn no_step_of_time_comes_near_an_end() {
        let ttls = [500, 1000, 5000, 30_000].map(Duration::from_millis);
        // A tombstone lasts this long after its lease, which has either the full TTL or a short one.
        let tombs = ttls.map(|ttl| ttl + TOMBSTONE_TTL);
        let of_grants = ttls.iter().flat_map(|ttl| [2 * *ttl, *ttl + SHORT_GRANT.min(*ttl)]);
        let of_grants = of_grants.map(|life| life + TOMBSTONE_TTL);
        let lives = [LONG_WAIT, WAITER_TTL, SHORT_GRANT, TOMBSTONE_TTL, Duration::from_secs(3)];
        let [delays, least] = AFTERMATHS.map(|times| times.map(Duration::from_millis));
        // A lock delay starts at an expiry. No step comes near the expiry, but one could come near the sum.
        let ends = ttls.into_iter().chain([SHORT_GRANT]);
        let shut = ends.flat_map(|ttl| delays.map(|delay| ttl + delay));
        let shut: Vec<_> = shut.chain(least.into_iter().filter(|least| !least.is_zero())).collect();
        for life in ttls.into_iter().chain(tombs).chain(of_grants).chain(lives).chain(shut) {
            let after = life.as_millis() % TICK.as_millis();
            assert!(after >= 3 && after <= TICK.as_millis() - 3, "{life:?}");
        }
    }
}
