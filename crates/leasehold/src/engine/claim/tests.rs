//! Seeded property tests: the machine against a model store that refuses, stalls, forgets and loses responses.

use std::collections::BTreeSet;
use std::time::Duration;

use fastrand::Rng;
use leasehold_core::{BootTime, ClaimKind, Op, SHORT_GRANT, StoreError, StoreErrorKind, WAITER_TTL};

use super::blocker::{HOLDERLESS_DELAY, HOLDERLESS_LIMIT, UNEXPLAINED_LIMIT};
use super::policy::{Kind, OnBusy, Outlasts, Policy, Timing};
use super::*;
use crate::engine::options;

const SEEDS: u64 = 5000;
const TIMING: Timing = Timing {
    timeout: ms(5000),
    attempt: ms(2000),
    shortest: ms(250),
    extra: Duration::ZERO,
    last_response: None,
    resumed_at: None,
};
const START: BootTime = BootTime::from_nanos(1 << 40);

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    None,
    Refuse,
    LoseReply,
    Hang,
    /// The store ends the claim first.
    Forget,
    /// The client's process is stopped before it reads the response.
    Stop,
}

/// What the store has under the current id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stored {
    Nothing,
    Queued,
    Held { until: BootTime, is_full: bool },
    Spent,
}

struct World {
    seed: u64,
    rng: Rng,
    now: BootTime,
    policy: Policy,
    ttl: Duration,
    /// When the other holder leaves. It sends no notification.
    free_at: BootTime,
    /// The faults that requests draw from during `faulty`.
    faults: &'static [Fault],
    faulty: std::ops::Range<BootTime>,
    stored: Stored,
    /// The kind of the last claim.
    kind: ClaimKind,
    requests: u32,
}

impl World {
    fn new(seed: u64) -> Self {
        // The machine's jitter uses this thread's generator.
        fastrand::seed(seed);
        let mut rng = Rng::with_seed(seed);
        let policy = Policy {
            kind: rng
                .choice([Kind::Single, Kind::Single, Kind::Set, Kind::Takeover, Kind::SharedId])
                .unwrap(),
            on_busy: rng.choice([OnBusy::Fail, OnBusy::FailIfHeld, OnBusy::Wait, OnBusy::Wait]).unwrap(),
            deadline: rng
                .choice([None, Some(0), Some(500), Some(30_000)])
                .unwrap()
                .map(|wait| START.after(ms(wait))),
            is_job: false,
            outlasts: rng.choice([Outlasts::Nothing, Outlasts::FullServer, Outlasts::Outage]).unwrap(),
            has_fallback: rng.bool(),
            has_reached: false,
        };
        let ttl = ms(rng.choice([1000, 3000, 60_000]).unwrap());
        let free_at = START.after(ms(rng.u64(..12_000).saturating_sub(4000)));
        let faults = &[Fault::None][..];
        let faulty = START..START.after(ms(60_000));
        Self {
            seed,
            rng,
            now: START,
            policy,
            ttl,
            free_at,
            faults,
            faulty,
            stored: Stored::Nothing,
            kind: ClaimKind::Ordinary,
            requests: 0,
        }
    }

    fn execute(&mut self, is_renewal: bool) -> Input {
        let now = self.now;
        let full = self.ttl;
        self.stored = match self.stored {
            Stored::Held { until, .. } if until <= now => Stored::Spent,
            Stored::Held { .. } if is_renewal => Stored::Held { until: now.after(full), is_full: true },
            Stored::Nothing if now >= self.free_at => Stored::Held { until: now.after(full), is_full: true },
            Stored::Nothing if self.policy.on_busy == OnBusy::Wait => Stored::Queued,
            Stored::Queued if now >= self.free_at && self.kind == ClaimKind::Woken => {
                Stored::Held { until: now.after(full), is_full: true }
            }
            Stored::Queued if now >= self.free_at => {
                Stored::Held { until: now.after(full.min(SHORT_GRANT)), is_full: full <= SHORT_GRANT }
            }
            stored => stored,
        };
        match self.stored {
            Stored::Held { .. } if is_renewal => Input::Renewed { ttl: full },
            Stored::Held { until, .. } => {
                Input::Granted { ttl: until.since(now), is_full: is_full(until.since(now), full) }
            }
            Stored::Spent if is_renewal => Input::Lost,
            Stored::Spent => Input::Spent,
            Stored::Nothing | Stored::Queued => Input::Busy,
        }
    }

    fn request(&mut self, is_renewal: bool, timeout: Duration) -> Input {
        assert!(timeout <= TIMING.timeout, "seed {}", self.seed);
        self.requests += 1;
        let fault = if self.faulty.contains(&self.now) {
            *self.rng.choice(self.faults).unwrap()
        } else {
            Fault::None
        };
        let error = StoreError::new(StoreErrorKind::Unavailable, Op::Claim, "model");
        if fault == Fault::Forget {
            self.stored = Stored::Spent;
        }
        let response = if fault == Fault::Refuse {
            Input::Failed(error.clone().into())
        } else {
            self.execute(is_renewal)
        };
        self.now = self.now.after(match fault {
            Fault::Hang => timeout,
            Fault::Stop => ms(self.rng.u64(..8000)),
            _ => ms(self.rng.u64(..5)),
        });
        if matches!(fault, Fault::Hang | Fault::LoseReply) {
            Input::Failed(error.unknown().into())
        } else {
            response
        }
    }

    /// Runs one acquire to its end, and checks what must hold at every step.
    fn run(&mut self) -> Result<(), Failure> {
        let mut machine = Machine::new(self.policy);
        let mut input = Input::Time;
        let seed = self.seed;
        // Whether the store may have no record of the id.
        let mut is_fresh = self.policy.kind == Kind::Single && self.rng.bool();
        if is_fresh && self.policy.deadline.is_none() {
            machine.sent_fresh(self.now, TIMING.timeout);
            input = self.request(false, TIMING.timeout);
        }
        is_fresh &= matches!(self.stored, Stored::Held { .. });
        let owns_claim = self.policy.kind.owns_claim();
        loop {
            let step = machine.advance(input.clone(), self.now, &TIMING);
            let withdraws = machine.must_withdraw() || matches!(step, Step::NewId { withdraw: true });
            let is_stored = matches!(self.stored, Stored::Queued | Stored::Held { .. });
            assert!(
                withdraws || !is_stored || !owns_claim,
                "seed {seed}: a claim would be left behind at {step:?}"
            );
            assert!(owns_claim || !withdraws, "seed {seed}: a shared id would be withdrawn");
            assert!(
                u128::from(self.requests) < 30 + self.now.since(START).as_millis() / 10,
                "seed {seed}: it spins"
            );
            input = match step {
                Step::Send { persist, kind, timeout } => {
                    let is_woken = matches!(input, Input::Changed) && self.policy.kind == Kind::Single;
                    assert!(
                        kind != ClaimKind::Woken || is_woken,
                        "seed {seed}: only a wake-up asks for more"
                    );
                    self.kind = kind;
                    assert!(persist || !is_fresh, "seed {seed}: a fresh claim is repeated");
                    assert_eq!(
                        machine.must_withdraw(),
                        owns_claim,
                        "seed {seed}: it may be cancelled in flight"
                    );
                    let response = self.request(false, timeout);
                    is_fresh &= matches!(response, Input::Failed(_));
                    response
                }
                Step::Confirm { timeout } => self.request(true, timeout),
                Step::Wait { .. } if self.rng.u8(..8) == 0 => {
                    self.rng.choice([Input::Changed, Input::WatchFailed]).unwrap()
                }
                Step::Wait { until } | Step::BackOff { until } => {
                    assert!(until.since(self.now) < WAITER_TTL, "seed {seed}: the queue entry would expire");
                    self.now = self.now.max(until);
                    Input::Time
                }
                Step::Inspect { .. } => Input::Inspected(Blocker::Nobody),
                Step::NewId { .. } => {
                    assert!(!matches!(input, Input::Failed(_)), "seed {seed}: a retry must use the same id");
                    assert!(self.policy.kind.can_change_id(), "seed {seed}");
                    self.stored = Stored::Nothing;
                    is_fresh = false;
                    Input::Time
                }
                Step::Deliver { sent, .. } => {
                    let (Input::Granted { ttl, .. } | Input::Renewed { ttl }) = input else {
                        panic!("seed {seed}: {input:?}")
                    };
                    let Stored::Held { until, is_full: was_full } = self.stored else {
                        panic!("seed {seed}: {:?}", self.stored)
                    };
                    assert!(
                        was_full && is_full(ttl, self.ttl) || self.policy.kind == Kind::SharedId,
                        "seed {seed}"
                    );
                    let valid_until = options::valid_until(sent, ttl);
                    assert!(self.now < valid_until && valid_until < until, "seed {seed}");
                    return Ok(());
                }
                Step::Fail(failure) => return Err(failure),
            };
        }
    }
}

fn worlds() -> impl Iterator<Item = World> {
    (0..SEEDS).map(World::new)
}

#[test]
fn only_valid_full_leases_are_delivered_and_no_claim_is_left_behind() {
    use Fault::{Forget, Hang, LoseReply, None, Refuse, Stop};
    let mixes: [&[Fault]; 4] = [
        &[None, None, None, Refuse, LoseReply, Hang, Forget, Stop],
        &[Stop],
        &[Forget],
        &[Forget, Forget, LoseReply],
    ];
    let mut ends = BTreeSet::new();
    for mut world in worlds() {
        world.faults = world.rng.choice(mixes).unwrap();
        let end = world.run().map_or_else(|failure| format!("{failure:?}"), |()| "Delivered".to_owned());
        ends.insert(end.split('(').next().unwrap().to_owned());
    }
    assert_eq!(
        Vec::from_iter(ends),
        ["Busy", "Delivered", "Ended", "NoHolder", "Store", "TooSlow", "Unanswered"]
    );
}

#[test]
fn a_wait_gets_a_lock_that_is_free_by_its_deadline_and_otherwise_ends_then() {
    for mut world in worlds() {
        let deadline = START.after(ms(world.rng.u64(..8000)));
        world.policy.on_busy = OnBusy::Wait;
        world.policy.deadline = Some(deadline);
        let result = world.run();
        // The last request may have been sent up to one round trip before the deadline.
        assert!(result.is_ok() || world.free_at.after(ms(5)) > deadline, "seed {}: {result:?}", world.seed);
        assert!(result.is_ok() || world.now >= deadline, "seed {}", world.seed);
        assert!(world.now.since(deadline) <= ms(10), "seed {}", world.seed);
    }
}

#[test]
fn a_store_that_is_down_from_the_start_costs_one_timeout_and_is_never_reported_as_busy() {
    for mut world in worlds() {
        world.faults = &[Fault::Refuse, Fault::Hang, Fault::LoseReply];
        let (Err(Failure::Store(error) | Failure::Unanswered(error)), seed) = (world.run(), world.seed)
        else {
            panic!("seed {}", world.seed)
        };
        assert!(world.now.since(START) <= TIMING.timeout + TIMING.shortest, "seed {seed}");
        assert!(error.outcome_unknown() || world.stored == Stored::Nothing, "seed {seed}");
    }
}

#[test]
fn a_queued_wait_outlasts_an_outage_only_if_its_policy_says_so() {
    for mut world in worlds() {
        let deadline = Some(START.after(ms(30_000)));
        world.policy = Policy { kind: Kind::Single, on_busy: OnBusy::Wait, deadline, ..world.policy };
        world.free_at = world.free_at.after(ms(1000));
        world.faults = &[Fault::Refuse, Fault::Hang, Fault::LoseReply];
        world.faulty = START.after(ms(100))..START.after(ms(world.rng.u64(12_000..24_000)));
        assert_eq!(world.run().is_ok(), world.policy.outlasts == Outlasts::Outage, "seed {}", world.seed);
    }
}

#[test]
fn a_try_makes_one_attempt_and_a_job_outlasts_waiters() {
    for mut world in worlds().filter(|world| world.policy.on_busy != OnBusy::Wait) {
        match (world.policy.on_busy, world.run()) {
            (OnBusy::Fail, result) => {
                assert_eq!((result.is_ok(), world.requests), (world.free_at == START, 1))
            }
            (_, Ok(())) => {
                assert!(world.now.since(world.free_at) < HOLDERLESS_DELAY * 2, "seed {}", world.seed)
            }
            (_, Err(Failure::NoHolder(_))) => {
                assert!(world.free_at.since(START) > WAITER_TTL * 2, "seed {}", world.seed)
            }
            (_, Err(failure)) => panic!("seed {}: {failure:?}", world.seed),
        }
    }
}

#[test]
fn a_job_retries_for_as_long_as_a_dead_waiter_can_last() {
    let gives_up_after = |waiter_lasts: Duration| {
        let mut machine = Machine::new(Policy::new(Kind::Single, OnBusy::FailIfHeld));
        let mut now = START;
        loop {
            machine.advance(Input::Time, now, &TIMING);
            machine.advance(Input::Busy, now, &TIMING);
            let blocker = if now.since(START) <= waiter_lasts { Blocker::Waiters } else { Blocker::Nobody };
            match machine.advance(Input::Inspected(blocker), now, &TIMING) {
                Step::BackOff { until } => now = until,
                Step::Fail(Failure::NoHolder(waited)) => return waited,
                step => panic!("{step:?}"),
            }
        }
    };
    assert_eq!(gives_up_after(Duration::ZERO), UNEXPLAINED_LIMIT);
    assert_eq!(gives_up_after(ms(42_000)), ms(42_000) + UNEXPLAINED_LIMIT);
    assert_eq!(gives_up_after(Duration::MAX), HOLDERLESS_LIMIT);
}

#[test]
fn only_a_job_waits_for_a_holder_that_seems_dead() {
    for (on_busy, deadline) in [(OnBusy::FailIfHeld, None), (OnBusy::Wait, Some(START))] {
        let mut machine =
            Machine::new(Policy { is_job: true, deadline, ..Policy::new(Kind::Single, on_busy) });
        let mut now = START;
        for left in (1..=30).rev() {
            assert!(matches!(machine.advance(Input::Time, now, &TIMING), Step::Send { .. }));
            let Step::BackOff { until } = machine.advance(Input::Stale(ms(left * 1000)), now, &TIMING) else {
                panic!()
            };
            now = until;
        }
        assert_eq!(now, START.after(ms(30_000)));
        machine.advance(Input::Time, now, &TIMING);
        // The holder has renewed after all.
        assert!(matches!(
            machine.advance(Input::Busy, now, &TIMING),
            Step::Inspect { .. } | Step::Fail(Failure::Busy)
        ));
    }
    let mut machine = Machine::new(Policy::new(Kind::Single, OnBusy::Fail));
    machine.advance(Input::Time, START, &TIMING);
    assert!(matches!(machine.advance(Input::Stale(ms(1)), START, &TIMING), Step::Fail(Failure::Busy)));
}
