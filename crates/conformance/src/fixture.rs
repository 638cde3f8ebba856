//! How a store plugs into the suite: by providing a fresh, empty store for each case.

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use leasehold_core::{Clock, Store};

use crate::Check;

/// A fresh, empty store for one case, with options that describe how to test it.
pub struct Fixture {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) second: Option<Arc<dyn Store>>,
    pub(crate) clock: Option<Clock>,
    pub(crate) one_clock: bool,
    pub(crate) quorum: bool,
    pub(crate) direct_handoff: bool,
    pub(crate) full_grant_when_woken: bool,
    pub(crate) honors_allowance: bool,
    pub(crate) client_expiry: bool,
    pub(crate) trims_skips_first: bool,
    pub(crate) observes_expiry: bool,
    pub(crate) repeats_never_renew: bool,
    pub(crate) guard: Box<dyn Any + Send + Sync>,
}

impl Fixture {
    /// Creates a fixture from an empty store that nothing else uses.
    #[must_use]
    pub fn new(store: impl Store) -> Self {
        Self {
            store: Arc::new(store),
            second: None,
            clock: None,
            one_clock: false,
            quorum: false,
            direct_handoff: false,
            full_grant_when_woken: false,
            honors_allowance: false,
            client_expiry: false,
            trims_skips_first: false,
            observes_expiry: false,
            repeats_never_renew: false,
            guard: Box::new(()),
        }
    }

    /// Sets a second client of the same store, with its own connection as another process would have. Omit it
    /// only if the store cannot have two clients.
    #[must_use]
    pub fn second(mut self, store: impl Store) -> Self {
        self.second = Some(Arc::new(store));
        self
    }

    /// Sets the clock that both clients use. Without one, the suite waits in real time.
    #[must_use]
    pub fn clock(mut self, clock: Clock) -> Self {
        self.clock = Some(clock);
        self
    }

    /// Declares that the store has a single clock, so the wall clock for tokens cannot step independently.
    #[must_use]
    pub fn one_clock(mut self) -> Self {
        self.one_clock = true;
        self
    }

    /// Declares a quorum store: independent servers that each see a request at a different time. The suite
    /// then allows for these differences:
    ///
    /// - Only the client that first sent a claim gets the same grant on a repeat. Another client gets a new
    ///   grant with a higher token.
    /// - A partial grant that is rolled back spends the claim's id, so the next attempt uses a new one.
    /// - Leases and cooldowns end at a different time on each server, never earlier than on a single server.
    ///   Two reads may report different times, and a lock may briefly be neither held nor in cooldown.
    #[must_use]
    pub fn of_several(mut self) -> Self {
        self.quorum = true;
        self
    }

    /// Declares direct handoff: a release grants the lock to the first waiter, if that is an exclusive FIFO
    /// claim, so the lock is never free in between. It may do the same for an exclusive claim of another policy.
    #[must_use]
    pub fn passes_on(mut self) -> Self {
        self.direct_handoff = true;
        self
    }

    /// Declares that the store honors [`ClaimKind::Woken`](leasehold_core::ClaimKind::Woken), so that a woken waiter gets the full TTL.
    #[must_use]
    pub fn full_grant_when_woken(mut self) -> Self {
        self.full_grant_when_woken = true;
        self
    }

    /// Declares that [`ClaimKind::SlowLink`](leasehold_core::ClaimKind::SlowLink) extends queue entries and short grants. In real time, waiters then
    /// ask for an allowance, so that a slow server or a busy machine cannot make them lose their position.
    #[must_use]
    pub fn honors_allowance(mut self) -> Self {
        self.honors_allowance = true;
        self
    }

    /// Declares that the client of a store with sessions removes its own leases and queue entries once they are no
    /// longer renewed. The expiry cases then apply to it, except those that need a deadline per claim in the server.
    #[must_use]
    pub fn client_expiry(mut self) -> Self {
        self.client_expiry = true;
        self
    }

    /// Declares that the ledger removes a lock's oldest skips before its other records, as
    /// [`Ledger::record`](leasehold_core::Ledger::record) recommends.
    #[must_use]
    pub fn trims_skips_first(mut self) -> Self {
        self.trims_skips_first = true;
        self
    }

    /// Declares a store without a clock, in which a lease ends for a client once that client has watched it for its TTL
    /// (clause 10). Cases that expect a lease to end unwatched are skipped.
    #[must_use]
    pub fn observes_expiry(mut self) -> Self {
        self.observes_expiry = true;
        self
    }

    /// Declares that a repeated claim never renews its lease. The suite then does not allow the exception that clause 1
    /// makes for a store that reports no server time.
    #[must_use]
    pub fn repeats_never_renew(mut self) -> Self {
        self.repeats_never_renew = true;
        self
    }

    /// Keeps a value alive for the duration of the case, such as a temporary directory.
    #[must_use]
    pub fn guard(mut self, guard: impl Any + Send + Sync) -> Self {
        self.guard = Box::new(guard);
        self
    }
}

impl fmt::Debug for Fixture {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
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
            guard: _,
        } = self;
        let second = second.is_some();
        f.debug_struct("Fixture")
            .field("store", store)
            .field("second", &second)
            .field("clock", clock)
            .field("one_clock", one_clock)
            .field("quorum", quorum)
            .field("direct_handoff", direct_handoff)
            .field("full_grant_when_woken", full_grant_when_woken)
            .field("honors_allowance", honors_allowance)
            .field("client_expiry", client_expiry)
            .field("trims_skips_first", trims_skips_first)
            .field("observes_expiry", observes_expiry)
            .field("repeats_never_renew", repeats_never_renew)
            .finish()
    }
}

/// A store under test. Any `async || Ok(Fixture::new(..))` closure implements it.
pub trait Subject: Send + Sync + 'static {
    /// Returns a fresh, empty store.
    fn fresh(&self) -> impl Future<Output = Check<Fixture>>;
}

impl<F, Fut> Subject for F
where
    F: Fn() -> Fut + Send + Sync + 'static,
    Fut: Future<Output = Check<Fixture>>,
{
    fn fresh(&self) -> impl Future<Output = Check<Fixture>> {
        self()
    }
}
