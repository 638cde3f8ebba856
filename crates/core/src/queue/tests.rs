//! Checks the queue's invariants on every short scenario with three claims, and on many long random ones.

use std::sync::Arc;
use std::time::Duration;

use super::{Moment, Queue, Readiness, Watch};
use crate::{
    BootTime, Claim, ClaimId, Counter, LockDelay, LockMode, LockName, Note, QueuePolicy, ReleaseMode,
    ServerTime, State, Token, Verdict, admit,
};

const TTL: Duration = Duration::from_secs(5);
const DELAY: Duration = Duration::from_secs(3);
const MODES: [LockMode; 3] = [LockMode::SHARED, LockMode::UPGRADEABLE, LockMode::EXCLUSIVE];
const POLICIES: [QueuePolicy; 3] = [QueuePolicy::Now, QueuePolicy::Any, QueuePolicy::Fifo];
/// The number of claims in a scenario. Claim 2 has a lock delay.
const CLAIMS: usize = 3;

#[derive(Debug, Clone, Copy)]
enum Step {
    /// Submits a claim with this share.
    Submit(usize, LockMode, QueuePolicy),
    /// Resends a claim as it was before its last share change.
    ResendStale(usize),
    Release(usize),
    /// Passes the claim's lease to a new claim, which takes over its index.
    Transfer(usize),
    Advance(Duration),
}

fn steps(modes: &[LockMode]) -> Vec<Step> {
    let states = (0..CLAIMS).flat_map(|claim| {
        modes.iter().flat_map(move |&lock_mode| {
            POLICIES.map(|queue_policy| Step::Submit(claim, lock_mode, queue_policy))
        })
    });
    let others =
        (0..CLAIMS).flat_map(|claim| [Step::ResendStale(claim), Step::Release(claim), Step::Transfer(claim)]);
    let passes = [50, 1500, 2500, 5500].map(Duration::from_millis).map(Step::Advance);
    states.chain(others).chain(passes).collect()
}

fn claim(id: u128, number: usize) -> Claim {
    let delay = if number == 2 { DELAY } else { Duration::ZERO };
    Claim {
        name: LockName::parse("a").unwrap(),
        id: ClaimId::from_bytes(id.to_be_bytes()),
        owner: Arc::default(),
        lock_mode: LockMode::SHARED,
        mode_sequence: 0,
        queue_policy: QueuePolicy::Any,
        ttl: TTL,
        note: Note::NONE,
        anchored: false,
        lock_delay: LockDelay { delay, at_least: Duration::ZERO },
        succeeds: None,
        tokens: 2,
        seen: None,
        proposed: None,
        not_after: None,
    }
}

/// A scenario: a queue and the state of its clients.
#[derive(Clone)]
struct Scenario {
    queue: Queue,
    counter: Counter,
    now: BootTime,
    claims: [Claim; CLAIMS],
    ids: u128,
    highest: Option<Token>,
    trace: Vec<Step>,
}

impl Scenario {
    fn new() -> Self {
        let claims = [0, 1, 2].map(|number| claim(1 + number as u128, number));
        let now = BootTime::from_nanos(1_000_000_000);
        let queue = Queue::default();
        let counter = Counter::default();
        let highest = None;
        Self { queue, counter, now, claims, ids: 10, highest, trace: Vec::new() }
    }

    fn at(&self) -> Moment {
        Moment { boot: self.now, wall: ServerTime::from_micros(self.now.as_nanos() / 1000) }
    }

    fn held(&self, claim: &Claim) -> Option<(LockMode, Token)> {
        let entry = self.queue.members.iter().find(|entry| entry.id == claim.id)?;
        Some((entry.lock_mode, entry.held.as_ref()?.first))
    }

    fn apply(&mut self, step: Step) {
        self.trace.push(step);
        if let Step::Advance(by) = step {
            self.advance(by);
            return;
        }
        self.queue.sweep(self.now, |_| false);
        match step {
            Step::Submit(number, lock_mode, queue_policy) => {
                let was = &self.claims[number];
                let mode_sequence =
                    was.mode_sequence + u32::from(was.lock_mode != lock_mode && self.held(was).is_some());
                self.claims[number] = Claim { lock_mode, mode_sequence, queue_policy, ..was.clone() };
                self.submit(&self.claims[number].clone());
            }
            Step::ResendStale(number) => {
                let claim = &self.claims[number];
                if let Some(mode_sequence) = claim.mode_sequence.checked_sub(1) {
                    let lock_mode = if claim.lock_mode == LockMode::SHARED {
                        LockMode::UPGRADEABLE
                    } else {
                        LockMode::SHARED
                    };
                    let old = Claim { lock_mode, mode_sequence, ..claim.clone() };
                    let before = self.held(&old);
                    self.submit(&old);
                    // A claim that no longer holds may have been forgotten, and then counts as a new claim.
                    let same = before.is_none() || self.held(&old) == before;
                    assert!(same, "a stale request must change nothing: {:?}", self.trace);
                }
            }
            Step::Release(number) => {
                let id = self.claims[number].id;
                self.queue.release(self.now, id, ReleaseMode::Open);
                assert!(self.queue.members.iter().all(|entry| entry.id != id), "{:?}", self.trace);
                self.replace_id(number, None);
            }
            Step::Transfer(number) => {
                let old = self.claims[number].id;
                self.replace_id(number, Some(old));
                self.submit(&self.claims[number].clone());
            }
            Step::Advance(_) => {}
        }
        self.check();
    }

    fn replace_id(&mut self, number: usize, succeeds: Option<ClaimId>) {
        self.ids += 1;
        let lock_mode = self.claims[number].lock_mode;
        self.claims[number] = Claim { succeeds, lock_mode, ..claim(self.ids, number) };
    }

    fn submit(&mut self, claim: &Claim) {
        let before = self.queue.clone();
        let held = self.held(claim);
        let at = self.at();
        let response = self.queue.claim(at, claim, &mut self.counter, None);
        let trace = &self.trace;
        match &response {
            Err(_) => assert_eq!(self.queue, before, "a rejected request must change nothing: {trace:?}"),
            Ok(State::Granted(grant)) => {
                let is_new = held.is_none_or(|(_, token)| token != grant.token);
                assert!(!is_new || self.highest < Some(grant.token), "tokens rise: {trace:?}");
                self.highest = self.highest.max(grant.token.after(grant.tokens - 1));
                assert_eq!(self.held(claim), Some((claim.lock_mode, grant.token)), "{trace:?}");
                let mut mine = self.queue.members.iter().filter(|entry| entry.id == claim.id);
                assert!(
                    mine.all(|entry| entry.upgrade_to.is_none()),
                    "a granted claim must have no pending upgrade: {trace:?}"
                );
                let fits = claim.succeeds.is_some() || held.is_some() || {
                    let others = self
                        .queue
                        .members
                        .iter()
                        .filter(|other| other.id != claim.id && other.held.is_some());
                    let others: Vec<LockMode> = others.map(super::QueueEntry::reserved_mode).collect();
                    admit(&others, claim.lock_mode) == Verdict::Admit
                };
                assert!(fits, "a new claim must wait behind a pending upgrade: {trace:?}");
                assert!(
                    before.cooldown.is_none() || held.is_some() || claim.succeeds.is_some(),
                    "a new claim must not be granted in a cooldown: {trace:?}"
                );
            }
            Ok(_) => {
                assert_eq!(self.held(claim), held, "a claim request must not end a lease: {trace:?}");
                let is_queued = self.queue.members.iter().any(|entry| {
                    entry.id == claim.id && (entry.held.is_none() || entry.upgrade_to.is_some())
                });
                let was_queued =
                    before.members.iter().any(|entry| entry.id == claim.id && entry.held.is_none());
                assert!(
                    claim.queue_policy != QueuePolicy::Now || !is_queued || was_queued,
                    "a failed try must leave no entry: {trace:?}"
                );
            }
        }
        // Repeating the request changes nothing and gets the same response.
        let queue = self.queue.clone();
        let counter = self.counter;
        let again = self.queue.claim(at, claim, &mut self.counter, None);
        assert_eq!((self.counter, &again), (counter, &response), "{trace:?}");
        assert_eq!(self.queue, queue, "{trace:?}");
    }

    /// Asserts the invariants of a swept queue.
    fn check(&self) {
        let queue = &self.queue;
        let trace = &self.trace;
        let holders: Vec<_> = queue.members.iter().filter(|entry| entry.held.is_some()).collect();
        let taken: u64 = holders.iter().map(|entry| u64::from(entry.lock_mode.take())).sum();
        assert!(
            holders.iter().all(|entry| taken <= u64::from(entry.lock_mode.of())),
            "holders must not exceed the limit: {trace:?}"
        );
        let upgrades: Vec<_> = queue.members.iter().filter(|entry| entry.upgrade_to.is_some()).collect();
        assert!(upgrades.len() <= 1, "two pending upgrades would deadlock: {trace:?}");
        assert!(
            upgrades
                .iter()
                .all(|entry| entry.held.is_some() && entry.reserved_mode().take() > entry.lock_mode.take()),
            "{trace:?}"
        );
        // A waiter is woken if and only if it is its turn.
        let woken: Vec<ClaimId> = queue.ready().map(|entry| entry.id).collect();
        for entry in queue.members.iter().filter(|entry| entry.held.is_none() || entry.upgrade_to.is_some()) {
            let ready = queue.readiness(self.now, Watch::Turn(entry.id)) == Readiness::Ready;
            assert_eq!(ready, woken.contains(&entry.id), "{entry:?} of {queue:?}: {trace:?}");
        }
        // Either a waiter can proceed, or it is blocked by something that will expire.
        let stuck = woken.is_empty() && holders.is_empty() && queue.cooldown.is_none();
        assert!(!stuck || queue.members.is_empty(), "no waiter can proceed: {trace:?}");
    }

    /// Advances time in small steps. Checks that a snapshot is the same before and after a sweep, and that
    /// its cursor changes exactly when its content does.
    fn advance(&mut self, by: Duration) {
        let name = LockName::parse("a").unwrap();
        let end = self.now.after(by);
        let observe = |queue: &Queue, at| {
            let seen = queue.snapshot(at, &name);
            (seen.holders, seen.waiters.len(), seen.closed.map(|closed| closed.by), seen.cursor)
        };
        let mut last = observe(&self.queue, self.at());
        while self.now < end {
            self.now = self.now.after(Duration::from_millis(250)).min(end);
            let seen = observe(&self.queue, self.at());
            let mut swept = self.queue.clone();
            swept.sweep(self.now, |_| false);
            assert_eq!(seen, observe(&swept, self.at()), "before a sweep and after: {:?}", self.trace);
            let ids = |seen: &[crate::Entry]| seen.iter().map(|entry| entry.id).collect::<Vec<_>>();
            let changed = (ids(&seen.0), seen.1, &seen.2) != (ids(&last.0), last.1, &last.2);
            assert_eq!(
                changed,
                seen.3 != last.3,
                "the cursor must change exactly when the snapshot does: {:?}",
                self.trace
            );
            last = seen;
        }
    }
}

fn search(scenario: &Scenario, depth: usize, count: &mut u64) {
    *count += 1;
    if depth == 0 {
        return;
    }
    for step in steps(&MODES) {
        let mut scenario = scenario.clone();
        scenario.apply(step);
        search(&scenario, depth - 1, count);
    }
}

#[test]
fn invariants_hold_in_every_short_scenario() {
    let mut count = 0;
    search(&Scenario::new(), 3, &mut count);
    println!("{count} scenarios");
}

#[test]
fn invariants_hold_in_long_random_scenarios() {
    run_random_scenarios(&MODES);
}

#[test]
fn invariants_hold_with_mixed_limits() {
    let shares = [(1, 1), (1, 2), (1, 3), (2, 3), (3, 3), (2, 5)];
    run_random_scenarios(&shares.map(|(take, of)| LockMode::permits(take, of).unwrap()));
}

fn run_random_scenarios(modes: &[LockMode]) {
    let steps = steps(modes);
    // An inline xorshift generator gives the same scenarios on each run without another dependency.
    let mut rng: u64 = 0x9e37_79b9_7f4a_7c15;
    let mut roll = |sides: usize| {
        rng ^= rng << 13;
        rng ^= rng >> 7;
        rng ^= rng << 17;
        usize::try_from(rng % sides as u64).unwrap()
    };
    for _ in 0..1500 {
        let mut scenario = Scenario::new();
        for _ in 0..40 {
            scenario.apply(steps[roll(steps.len())]);
        }
    }
}
