//! The environment of a test case: two clients of a fresh store, claim builders and a clock.

use std::any::Any;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use leasehold_core::{
    BootTime, Capabilities, Claim, ClaimId, Clock, Expiry, LockMode, LockName, Note, Owner, QueuePolicy,
    Store, WAITER_TTL,
};

use crate::client::{Allowance, Client};
use crate::in_flight::{InFlightCalls, TrackedStore};
use crate::requirement::Features;
use crate::{Check, Failure, Fixture, Subject};

/// The number of steps into which an expected duration is divided on a movable clock.
const STEPS: u32 = 50;
/// The number of steps in real time, where each costs a request and none is exact.
const REAL_STEPS: u32 = 15;
/// Added to every upper bound in real time, for a busy machine. The bounds stay well below the long TTL.
const SLACK: Duration = Duration::from_secs(8);
/// The length in real time of a lease or cooldown that a case observes and then waits out. It leaves several seconds
/// for the requests in between.
const REAL_SHORT: Duration = Duration::from_secs(8);

type Fresh = Arc<dyn Fn() -> Pin<Box<dyn Future<Output = Check<Fixture>>>> + Send + Sync>;

/// A type-erased source of fresh stores, with a correction for their reported capabilities.
#[derive(Clone)]
pub(crate) struct Factory {
    fresh: Fresh,
    pub(crate) override_capabilities: Arc<dyn Fn(Capabilities) -> Capabilities + Send + Sync>,
    /// The divisor for the number of random rounds.
    pub(crate) round_divisor: u64,
}

impl Factory {
    /// Erases a subject's type, and trusts the capabilities that its store reports.
    pub(crate) fn new(subject: impl Subject) -> Self {
        let subject = Arc::new(subject);
        let fresh = move || -> Pin<Box<dyn Future<Output = Check<Fixture>>>> {
            let subject = Arc::clone(&subject);
            Box::pin(async move { subject.fresh().await })
        };
        Self {
            fresh: Arc::new(fresh),
            override_capabilities: Arc::new(|reported| reported),
            round_divisor: 1,
        }
    }
}

/// The environment of one test case.
pub(crate) struct Context {
    /// A client of the store.
    pub(crate) one: Client,
    /// A second client of the same store, or the first again if the subject has only one.
    pub(crate) two: Client,
    /// The store of the first client, for the requests that no wrapper forwards.
    pub(crate) unwrapped: Arc<dyn Store>,
    /// What the store supports.
    pub(crate) features: Features,
    clock: Clock,
    factory: Factory,
    calls: InFlightCalls,
    ids: AtomicU64,
    salt: u64,
    _guard: Box<dyn Any + Send + Sync>,
}

impl Context {
    /// Sets up a fresh store.
    pub(crate) async fn set_up(factory: &Factory, calls: &InFlightCalls) -> Check<Self> {
        let fixture =
            (factory.fresh)().await.map_err(|failure| failure.during("setting up a fresh store"))?;
        let Fixture {
            store,
            second,
            clock,
            one_clock,
            quorum,
            direct_handoff,
            full_grant_when_woken,
            honors_allowance,
            client_expiry,
            trims_skips_first,
            observes_expiry,
            repeats_never_renew,
            guard,
        } = fixture;
        let features = Features {
            capabilities: (factory.override_capabilities)(store.capabilities()),
            ledger: store.ledger().is_some(),
            combined: store.combined().is_some(),
            marker_transactions: store.ledger().is_some_and(|ledger| ledger.transactions().is_some()),
            second: second.is_some(),
            clock: clock.clone(),
            one_clock,
            quorum,
            direct_handoff,
            full_grant_when_woken,
            honors_allowance,
            client_expiry,
            trims_skips_first,
            observes_expiry,
            repeats_never_renew,
        };
        let watch = |inner| Client::new(Arc::new(TrackedStore { inner, calls: calls.clone() }));
        let two = watch(second.unwrap_or_else(|| Arc::clone(&store)));
        let one = watch(Arc::clone(&store));
        let factory = factory.clone();
        let calls = calls.clone();
        let clock = clock.unwrap_or_default();
        // Ids must not collide with those of another process that tests the same server.
        let salt = fastrand::u64(..);
        Ok(Self {
            one,
            two,
            unwrapped: store,
            features,
            clock,
            factory,
            calls,
            ids: AtomicU64::new(1),
            salt,
            _guard: guard,
        })
    }

    /// Returns whether waiters need an allowance to be sure of their position, and the store gives one.
    pub(crate) fn can_use_allowance(&self) -> bool {
        self.features.honors_allowance && !self.movable()
    }

    /// Makes the waiters of both clients ask for an allowance that outlasts the case.
    pub(crate) fn with_allowance(self) -> Self {
        let allowance = Allowance::new(self.long());
        let one = self.one.with_allowance(allowance.clone());
        let two = self.two.with_allowance(allowance);
        Self { one, two, ..self }
    }

    /// Sets up another fresh store of the same kind.
    pub(crate) async fn another(&self) -> Check<Self> {
        Self::set_up(&self.factory, &self.calls).await
    }

    /// Returns the number of rounds to run: `default` after scaling, unless the environment overrides it.
    pub(crate) fn rounds(&self, default: u64) -> u64 {
        crate::seed::rounds((default * crate::seed::scale()).div_ceil(self.factory.round_divisor))
    }

    /// Returns the suite's clock: the store's if it is movable, otherwise the system's.
    pub(crate) fn clock(&self) -> &Clock {
        &self.clock
    }

    /// Returns whether the suite can advance the clock.
    pub(crate) fn movable(&self) -> bool {
        self.features.clock.is_some()
    }

    /// Returns a TTL that no case in real time outlasts.
    pub(crate) fn long(&self) -> Duration {
        self.clamp_ttl(Duration::from_secs(if self.movable() { 30 } else { 60 }))
    }

    /// Returns the TTL for cases that wait for a lease to expire.
    pub(crate) fn short(&self) -> Duration {
        if self.movable() { self.long() } else { self.clamp_ttl(REAL_SHORT) }
    }

    /// Like `short`. On a movable clock, the lease ends before a queue entry does, so that only it can end a wait.
    pub(crate) fn shorter_than_an_entry(&self) -> Duration {
        if self.movable() { self.clamp_ttl(WAITER_TTL * 3 / 4) } else { self.short() }
    }

    /// Returns the length of a cooldown or lock delay that a case must observe and then wait out.
    pub(crate) fn cooldown(&self) -> Duration {
        if self.movable() { Duration::from_secs(1) } else { REAL_SHORT }
    }

    /// Returns the client that continues a claim made by `one`. That is `two`, unless claims belong to the
    /// session of the client that made them.
    pub(crate) fn peer(&self) -> &Client {
        if self.features.capabilities.expiry == Expiry::Session { &self.one } else { &self.two }
    }

    /// Returns the nearest TTL that the store supports.
    pub(crate) fn clamp_ttl(&self, ttl: Duration) -> Duration {
        let capabilities = &self.features.capabilities.ttl;
        ttl.clamp(*capabilities.start(), *capabilities.end())
    }

    /// Returns how long an operation may take in real time before it counts as hung.
    pub(crate) fn hang_timeout(&self) -> Duration {
        if self.movable() { Duration::from_secs(10) } else { 4 * self.short().max(WAITER_TTL) + SLACK }
    }

    /// Tells the runner that a case with very many requests is not hung, however slow they are.
    pub(crate) fn note_progress(&self) {
        self.calls.note_progress();
    }

    /// Returns an exclusive claim with a new id and the `QueuePolicy::Any` queue policy.
    pub(crate) fn claim(&self, name: &LockName) -> Claim {
        let number = self.ids.fetch_add(1, Ordering::Relaxed);
        let id = (u128::from(self.salt) << 64) | u128::from(number);
        Claim {
            name: name.clone(),
            id: ClaimId::from_bytes(id.to_be_bytes()),
            owner: Arc::new(Owner {
                host: "bench".to_owned(),
                user: "suite".to_owned(),
                pid: std::process::id(),
                program: "conformance".to_owned(),
                tag: format!("c{number}"),
            }),
            lock_mode: LockMode::EXCLUSIVE,
            mode_sequence: 0,
            queue_policy: QueuePolicy::Any,
            ttl: self.long(),
            note: Note::NONE,
            anchored: false,
            lock_delay: leasehold_core::LockDelay::NONE,
            succeeds: None,
            tokens: 1,
            seen: None,
            proposed: None,
            not_after: None,
        }
    }

    /// Like `claim`, in strict FIFO order.
    pub(crate) fn fifo(&self, name: &LockName) -> Claim {
        Claim { queue_policy: QueuePolicy::Fifo, ..self.claim(name) }
    }

    /// Like `claim`, but does not wait.
    pub(crate) fn attempt(&self, name: &LockName) -> Claim {
        Claim { queue_policy: QueuePolicy::Now, ..self.claim(name) }
    }

    /// Advances the clock, or sleeps if it is not movable.
    pub(crate) async fn advance(&self, by: Duration) {
        if self.movable() {
            self.clock.advance(by);
        } else {
            tokio::time::sleep(by).await;
        }
    }

    /// Like `advance`, while refreshing the queue entries of `waiting`.
    pub(crate) async fn advance_refreshing(
        &self,
        by: Duration,
        client: &Client,
        waiting: &[&Claim],
    ) -> Check {
        let end = self.clock.now().after(by);
        loop {
            for claim in waiting {
                client.claim(claim).await?;
            }
            let left = end.since(self.clock.now());
            if left.is_zero() {
                return Ok(());
            }
            self.advance(left.min(WAITER_TTL / 4)).await;
        }
    }

    /// Returns the deadline, on the suite's clock, for something that should take `expected`. It is tight on
    /// a movable clock, which stands still while the store works, and generous in real time.
    pub(crate) fn limit(&self, expected: Duration) -> BootTime {
        let now = self.clock.now();
        let step = expected / STEPS;
        if self.movable() { now.after(expected + 2 * step) } else { now.after(2 * expected + SLACK) }
    }

    /// Advances time by one small step.
    pub(crate) async fn step(&self, expected: Duration) {
        self.advance(expected / if self.movable() { STEPS } else { REAL_STEPS }).await;
    }

    /// Retries `attempt` until it returns a value, advancing time in small steps up to the
    /// [limit](Self::limit).
    pub(crate) async fn eventually<T, F>(
        &self,
        what: &str,
        expected: Duration,
        mut attempt: impl FnMut() -> F,
    ) -> Check<T>
    where
        F: Future<Output = Check<Option<T>>>,
    {
        let limit = self.limit(expected);
        loop {
            // Read before the attempt, so that only an attempt that began after the limit can fail the case.
            let last = self.clock.now() >= limit;
            if let Some(found) = attempt().await? {
                return Ok(found);
            }
            if last {
                return Err(Failure::new(format!(
                    "{what} did not happen in time: expected within {expected:?}"
                )));
            }
            self.step(expected).await;
        }
    }

    /// Awaits, with a real-time timeout, something that must happen without the clock advancing.
    pub(crate) async fn soon<T>(&self, what: &str, happens: impl Future<Output = T>) -> Check<T> {
        let hung = |_| Failure::new(format!("{what} did not happen, but should be immediate"));
        tokio::time::timeout(self.hang_timeout(), happens).await.map_err(hung)
    }

    /// Runs steps that rely on one of the contract's fixed lifetimes, such as that of a queue entry. If they fail after
    /// that lifetime has passed in real time, the store has broken no promise, and the result is `None`. A hang is
    /// always a failure.
    pub(crate) async fn within<T>(
        &self,
        lifetime: Duration,
        steps: impl Future<Output = Check<T>>,
    ) -> Check<Option<T>> {
        self.within_of(self.clock.now(), lifetime, steps).await
    }

    /// Like `within`, for a lifetime that began earlier.
    pub(crate) async fn within_of<T>(
        &self,
        began: BootTime,
        lifetime: Duration,
        steps: impl Future<Output = Check<T>>,
    ) -> Check<Option<T>> {
        let outcome = steps.await;
        let took = self.since(began);
        match outcome {
            Err(failure) if !self.movable() && (lifetime..self.long() / 2).contains(&took) => {
                let thread = std::thread::current();
                let case = thread.name().unwrap_or_default();
                eprintln!("{case}: inconclusive, because {took:.1?} of {lifetime:?} had passed: {failure}");
                Ok(None)
            }
            outcome => outcome.map(Some),
        }
    }

    /// Returns the time since `earlier` on the suite's clock.
    pub(crate) fn since(&self, earlier: BootTime) -> Duration {
        self.clock.now().since(earlier)
    }
}

/// Parses a lock name.
pub(crate) fn name(text: &str) -> Check<LockName> {
    Ok(LockName::parse(text)?)
}

impl fmt::Debug for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Context")
            .field("store", &self.one)
            .field("clock", &self.clock)
            .finish_non_exhaustive()
    }
}
