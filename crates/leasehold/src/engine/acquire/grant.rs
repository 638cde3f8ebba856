//! Turns a grant into a lease, and gives it to its waiter.

use std::rc::Rc;
use std::sync::Arc;

use leasehold_core::{BootTime, Claim, Clock, Grant};

use crate::engine::Engine;
use crate::engine::claims::ClaimFactory;
use crate::engine::options::{self, AcquireOptions};
use crate::engine::release::local;
use crate::engine::renew::{Record, RenewalState};
use crate::engine::state::LeaseInner;
use crate::engine::wait_queue::{Handoff, WaitQueue, Waiter};
use crate::engine::wake_batch::Wakeup;
use crate::telemetry::event::Event;

/// A claim that the store has granted.
#[derive(Debug)]
pub(crate) struct Granted<'a> {
    pub(crate) claim: &'a Claim,
    pub(crate) grant: Grant,
    /// When the request was sent.
    pub(crate) sent: BootTime,
    /// How often it has been renewed already.
    pub(crate) renewals: u32,
    pub(crate) record: Record,
}

impl Granted<'_> {
    /// Records the grant's tokens, and returns whether it has arrived before its expiry.
    pub(crate) fn is_valid(&self, claims: &ClaimFactory, clock: &Clock) -> bool {
        let Grant { token, tokens, ttl } = self.grant;
        claims.record_token(token.after(tokens.saturating_sub(1)).unwrap_or(token));
        clock.now() < options::valid_until(self.sent, ttl)
    }

    /// Creates the lease for a holder with these options. It can be handed off to the waiters of `queue`.
    pub(crate) fn lease(
        &self,
        claims: &ClaimFactory,
        options: &AcquireOptions,
        queue: Option<&Arc<WaitQueue>>,
    ) -> (Arc<LeaseInner>, RenewalState) {
        let Self { claim, grant, sent, renewals, record } = *self;
        let terms = claims.terms(claim, options.limits(), &options.note);
        let terms = queue.map(|queue| terms.with_queue(queue)).unwrap_or(terms);
        let until = options::valid_until(sent, grant.ttl);
        let lease = LeaseInner::first(claim.name.clone(), terms, (1, grant.token), until);
        let occupies_name = options.queues_locally();
        (
            lease,
            RenewalState { renewals, record, occupies_name, ..RenewalState::begun(claim, grant.ttl, sent) },
        )
    }
}

/// Where a new lease is registered.
#[derive(Debug, Clone, Copy)]
pub(super) enum Destination<'a> {
    /// With the watchdog, and with the local queue to which it can be handed off.
    Watchdog(Option<&'a Arc<WaitQueue>>),
    /// In the inbox, from which its holder can release it directly.
    Inbox,
}

/// Registers the lease and wakes its waiter. Returns `false`, and registers nothing, if the waiter has gone.
pub(super) fn deliver(
    engine: &Rc<Engine>,
    waiter: &Waiter,
    granted: &Granted<'_>,
    destination: Destination<'_>,
) -> bool {
    let queue = match destination {
        // A handoff needs a spare token.
        Destination::Watchdog(queue) => queue.filter(|_| granted.grant.tokens > 1),
        Destination::Inbox => None,
    };
    let (lease, renewal) = granted.lease(&engine.claims, &waiter.options, queue);
    match destination {
        Destination::Watchdog(_) => engine.watchdog.add(lease.clone(), renewal),
        Destination::Inbox => engine.add_to_inbox(lease.clone(), renewal),
    }
    if let Some(queue) = queue {
        queue.enable_handoffs(Handoff::new(&lease, &waiter.options, granted.grant, granted.sent));
    }
    let (now, until) = (lease.since, lease.until());
    let Some(waker) = waiter.reply.offer(|| lease.clone()) else {
        engine.empty_inbox();
        engine.watchdog.remove(&lease);
        return false;
    };
    waker.into_iter().for_each(|waker| engine.wakeups.push(Wakeup::Granted(waker)));
    let (name, token) = (lease.name.clone(), granted.grant.token);
    engine.emit(&Event::Acquired {
        name,
        token,
        waited: now.since(waiter.requested_at),
        remaining: until.since(now),
    });
    if let Some(queue) = queue.filter(|queue| queue.start_handoff_watch()) {
        tokio::task::spawn_local(local::watch_handoffs(engine.clone(), queue.clone()));
    }
    true
}
