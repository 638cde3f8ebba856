//! Turns grants into leases, and offers them to their waiter.
//!
//! An offered lease is renewed like any other. If its caller does not receive it in time, the watchdog retracts it: a
//! future that is never polled again must not hold a lock forever.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use leasehold_core::{BootTime, Claim, Grant, SHORT_GRANT, ServerTime, fault};

use crate::engine::claim::{self, Record};
use crate::engine::context::Engine;
use crate::engine::context::wake_batch::Wakeup;
use crate::engine::ops::release;
use crate::engine::options::{AcquireOptions, Validity};
use crate::engine::shared::Shared;
use crate::engine::shared::handoff::Handoff;
use crate::engine::shared::paths::Path;
use crate::engine::shared::waiter::{Offer, Waiter};
use crate::engine::state::LeaseInner;
use crate::engine::state::renewal::{RenewalState, Report};

/// A claim that the store has granted or renewed for the full TTL that it can give.
#[derive(Debug)]
pub(crate) struct Granted {
    pub(super) claim: Claim,
    pub(super) grant: Grant,
    /// When the request was sent.
    pub(super) sent: BootTime,
    /// How often it has been renewed already.
    pub(super) renewals: u32,
    pub(super) record: Record,
}

impl Granted {
    /// Accepts the grant of a first attempt, if the state machine would deliver it as it is.
    pub(crate) fn at_once(
        shared: &Shared,
        claim: &Claim,
        sent: BootTime,
        grant: Grant,
        server_time: Option<ServerTime>,
    ) -> Option<Self> {
        let now = shared.clock.now();
        let sent = if fault!("validity_from_reply") { now } else { sent };
        (claim::is_full(grant.ttl, claim.ttl) && claim::is_recent(grant.ttl, sent, now)).then(|| {
            shared.claims.record_server_time(server_time);
            shared.claims.record_grant(grant);
            Self { claim: claim.clone(), grant, sent, renewals: 0, record: Record::Fresh }
        })
    }

    /// Creates the lease for one of a waiter's locks, and tells its local queue.
    pub(crate) fn lease(
        &self,
        shared: &Shared,
        waiter: &Waiter,
        options: &Arc<AcquireOptions>,
    ) -> (Arc<LeaseInner>, RenewalState) {
        let Self { ref claim, grant, sent, renewals, record } = *self;
        let validity = Validity { sent, ttl: grant.ttl };
        let occupies_name = options.occupies_name();
        // Others are likely to want a lock that was busy.
        let has_waited = waiter.has_reached.load(Ordering::Relaxed);
        let offer_for = waiter.max_stall(if has_waited { SHORT_GRANT.min(claim.ttl) } else { claim.ttl });
        let terms = shared.claims.terms(claim, options.limits(), &options.note);
        let lease = LeaseInner::offered(claim.name.clone(), terms, grant.token, validity.until(), offer_for);
        if options.detached.is_some() {
            let has_shared_id = options.sharing().is_some();
            lease.start_reports(Report { id: claim.id, has_shared_id, validity, error: None });
        }
        if !occupies_name {
            shared.queues.finish(options, waiter.seq, true);
        } else {
            if grant.tokens.min(claim.tokens) > 1 {
                shared.queues.enable_handoffs(Handoff::new(lease.clone(), options.clone(), grant, sent));
            }
            shared.queues.mark_held(&lease);
        }
        (lease, RenewalState { renewals, record, occupies_name, ..RenewalState::begun(claim, validity) })
    }
}

/// Registers the leases with the watchdog, and wakes their waiter.
pub(super) fn offer(engine: &Rc<Engine>, waiter: &Waiter, grants: &[Granted], path: Path) {
    let leases = grants.iter().zip(&waiter.request.locks).map(|(granted, options)| {
        let (lease, renewal) = granted.lease(&engine.shared, waiter, options);
        engine.watchdog.add(lease.clone(), renewal);
        lease
    });
    match waiter.reply.offer(Offer::new(leases, path)) {
        Ok(waker) => waker.into_iter().for_each(|waker| engine.wakeups.push(Wakeup::Granted(waker))),
        Err(offer) => offer.retract().for_each(|lease| release::undelivered(engine, lease)),
    }
}
