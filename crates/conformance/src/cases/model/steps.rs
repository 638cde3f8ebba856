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
const LOCK_DELAYS: [[u64; 3]; 2] = [[0, 800, 4000], [0, 1200, 10_000]];

/// The parameters of a new claim.
#[derive(Debug, Clone)]
pub(crate) struct ClaimParams {
    pub(crate) name: &'static str,
    pub(crate) queue_policy: QueuePolicy,
    pub(crate) lock_mode: LockMode,
    pub(crate) ttl: Duration,
    pub(crate) tokens: u32,
    pub(crate) late: bool,
    pub(crate) lock_delay: LockDelay,
}

/// What a run does with a fresh lease as soon as it is granted.
#[derive(Debug, Clone, Copy)]
pub(crate) enum AfterGrant {
    Renew,
    Persist,
    Release,
}

/// One operation in a random run.
#[derive(Debug, Clone)]
pub(crate) enum Step {
    /// Sends a new claim, which takes the slot.
    Submit { slot: usize, params: ClaimParams },
    /// Sends new claims for different names with `claim_fresh`. Each takes its slot.
    Fresh(Vec<(usize, ClaimParams, AfterGrant)>),
    /// Sends a successor to the slot's claim, in the same mode or another. It takes the slot.
    Transfer { slot: usize, params: ClaimParams, same_mode: bool },
    /// Repeats the slot's claim.
    Repeat(usize),
    /// Sends the slot's claim in another mode. Unless `newer` is set, this simulates a delayed old request,
    /// and does not affect the claim's later requests.
    Convert { slot: usize, lock_mode: LockMode, queue_policy: QueuePolicy, newer: bool },
    /// Sends a batch of new claims, which take consecutive slots from this one.
    Batch { slot: usize, params: Vec<ClaimParams> },
    /// Repeats the claims of these slots as one batch.
    RepeatBatch(Vec<usize>),
    /// Renews the claims of these slots in one batch.
    Renew(Vec<usize>),
    /// Releases the slot's claim, optionally with a cooldown.
    Release { slot: usize, cooldown: Option<Duration> },
    /// Waits on the slot's claim, if the wait has ended in the model.
    Wait(usize),
    /// Advances time.
    Advance(Duration),
    /// Steps the wall clock.
    Wall(i64),
    /// Lists the names with a prefix.
    List(&'static str),
}

/// Generates the steps for a seed, using only the given capabilities.
pub(crate) fn generate(seed: u64, steps: usize, capabilities: &Capabilities) -> Vec<Step> {
    let mut rng = fastrand::Rng::with_seed(seed);
    // Vary the pace per run, because long and short holds reach different edge cases.
    let max_ticks = rng.u32(1..30);
    let next = |at| {
        // Only the last quarter has fresh claims, which would otherwise crowd out the rarer states of a queue.
        if at >= steps * 3 / 4 && rng.u8(..4) == 0 {
            fresh_step(&mut rng, capabilities)
        } else {
            step(&mut rng, capabilities, max_ticks)
        }
    };
    (0..steps).map(next).collect()
}

fn fresh_step(rng: &mut fastrand::Rng, capabilities: &Capabilities) -> Step {
    let mut slots: Vec<usize> = (0..SLOTS).step_by(2).collect();
    let mut names = NAMES;
    rng.shuffle(&mut slots);
    rng.shuffle(&mut names);
    let batch = slots.into_iter().zip(names).take(rng.usize(1..=NAMES.len())).map(|(slot, name)| {
        let after = [AfterGrant::Renew, AfterGrant::Persist, AfterGrant::Release][rng.usize(..3)];
        (slot, ClaimParams { name, ..params(rng, capabilities) }, after)
    });
    Step::Fresh(batch.collect())
}

fn step(rng: &mut fastrand::Rng, capabilities: &Capabilities, max_ticks: u32) -> Step {
    let slot = rng.usize(..SLOTS);
    match rng.u8(..100) {
        0..15 => Step::Submit { slot, params: params(rng, capabilities) },
        15..19 if capabilities.transfer => {
            Step::Transfer { slot, params: params(rng, capabilities), same_mode: rng.u8(..4) > 0 }
        }
        19..24 if capabilities.atomic_batch => {
            let names = rng.usize(1..=NAMES.len());
            let mut params: Vec<ClaimParams> = (0..names).map(|_| params(rng, capabilities)).collect();
            // Occasionally allow a duplicate name.
            if rng.u8(..8) > 0 {
                params.iter_mut().zip(NAMES).for_each(|(params, name)| params.name = name);
            }
            Step::Batch { slot, params }
        }
        24..26 if capabilities.atomic_batch => {
            Step::RepeatBatch((0..rng.usize(1..4)).map(|_| rng.usize(..SLOTS)).collect())
        }
        26..36 if capabilities.conversion => {
            let queue_policy = if rng.u8(..4) == 0 { QueuePolicy::Now } else { QueuePolicy::Any };
            Step::Convert {
                slot,
                lock_mode: random_mode(rng, capabilities),
                queue_policy,
                newer: rng.u8(..5) > 0,
            }
        }
        // Also replaces the operations that the store does not support.
        15..50 => Step::Repeat(slot),
        50..60 => Step::Renew((0..rng.usize(1..4)).map(|_| rng.usize(..SLOTS)).collect()),
        60..72 => {
            let with_cooldown = capabilities.cooldown && rng.u8(..6) == 0;
            Step::Release { slot, cooldown: with_cooldown.then(|| Duration::from_secs(3)) }
        }
        72..80 => Step::Wait(slot),
        80..96 => Step::Advance(TICK * rng.u32(1..=max_ticks)),
        96..98 => Step::Wall(rng.i64(-5_000_000..5_000_000)),
        _ => Step::List(["", "a", "a:", "b"][rng.usize(..4)]),
    }
}

/// Returns the lock modes that random claims choose from.
fn lock_modes() -> crate::Check<Vec<LockMode>> {
    // The limits differ, so that claims with a lower and a higher one meet on a name.
    let permits = [LockMode::permits(1, 3)?, LockMode::permits(2, 3)?, LockMode::permits(1, 2)?];
    let kinds = [LockMode::EXCLUSIVE, LockMode::EXCLUSIVE, LockMode::SHARED, LockMode::UPGRADEABLE];
    Ok(kinds.into_iter().chain(permits).collect())
}

fn random_mode(rng: &mut fastrand::Rng, capabilities: &Capabilities) -> LockMode {
    let shares = if capabilities.lock_modes == LockModeSupport::Any {
        lock_modes().unwrap_or_default()
    } else {
        vec![]
    };
    rng.choice(shares).unwrap_or(LockMode::EXCLUSIVE)
}

fn random_lock_delay(rng: &mut fastrand::Rng, capabilities: &Capabilities) -> LockDelay {
    if !capabilities.lock_delay || rng.u8(..3) > 0 {
        return LockDelay::NONE;
    }
    let [delay, at_least] = LOCK_DELAYS.map(|times| Duration::from_millis(times[rng.usize(..times.len())]));
    LockDelay { delay, at_least }
}

fn params(rng: &mut fastrand::Rng, capabilities: &Capabilities) -> ClaimParams {
    let queues = capabilities.queueing != Queueing::Never;
    let turns = if queues {
        &[QueuePolicy::Now, QueuePolicy::Any, QueuePolicy::Any, QueuePolicy::Fifo][..]
    } else {
        &[QueuePolicy::Now][..]
    };
    let ttl = Duration::from_millis([500, 1000, 5000, 30_000][rng.usize(..4)]);
    ClaimParams {
        name: NAMES[rng.usize(..NAMES.len())],
        queue_policy: turns[rng.usize(..turns.len())],
        lock_mode: random_mode(rng, capabilities),
        ttl: ttl.clamp(*capabilities.ttl.start(), *capabilities.ttl.end()),
        tokens: rng.u32(1..4),
        late: rng.u8(..40) == 0,
        lock_delay: random_lock_delay(rng, capabilities),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use leasehold_core::{LONG_WAIT, SHORT_GRANT, TOMBSTONE_TTL, WAITER_TTL};

    #[test]
    fn no_tick_lands_near_an_expiry() {
        let ttls = [500, 1000, 5000, 30_000].map(Duration::from_millis);
        // A tombstone lasts this long after its lease, which has either the full TTL or a short one.
        let tombs = ttls.map(|ttl| ttl + TOMBSTONE_TTL);
        let of_grants = ttls.iter().flat_map(|ttl| [2 * *ttl, *ttl + SHORT_GRANT.min(*ttl)]);
        let of_grants = of_grants.map(|life| life + TOMBSTONE_TTL);
        let lives = [LONG_WAIT, WAITER_TTL, SHORT_GRANT, TOMBSTONE_TTL, Duration::from_secs(3)];
        let [delays, least] = LOCK_DELAYS.map(|times| times.map(Duration::from_millis));
        // A lock delay starts at an expiry. No step comes near the expiry, but one could come near the sum.
        let ends = ttls.into_iter().chain([SHORT_GRANT]);
        let cooldown = ends.flat_map(|ttl| delays.map(|delay| ttl + delay));
        let cooldown: Vec<_> = cooldown.chain(least.into_iter().filter(|least| !least.is_zero())).collect();
        for life in ttls.into_iter().chain(tombs).chain(of_grants).chain(lives).chain(cooldown) {
            let after = life.as_millis() % TICK.as_millis();
            assert!(after >= 3 && after <= TICK.as_millis() - 3, "{life:?}");
        }
    }
}
