//! Lets a blocking caller make the first attempt of an acquire or a release on its own thread, over the store's
//! [`Direct`] connections. The engine continues from any response but a plain success, and does all renewals.

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{
    BootTime, Claim, ClaimId, ClaimStatus, Combined, Direct, Grant, LockDelay, LockName, Marker, Op, Release,
    ReleaseMode, Result, ServerTime, State, UnlessMarked,
};
use tokio::sync::oneshot;

use crate::client::Client;
use crate::engine::context::cleanup::Ending;
use crate::engine::ops::combined::{self, MarkedRelease};
use crate::engine::ops::deliver::Granted;
use crate::engine::ops::driver::FirstAttempt;
use crate::engine::ops::{acquire, renew};
use crate::engine::options::Validity;
use crate::engine::shared::inbox;
use crate::engine::shared::marker_check::{Finding, MarkerCheck};
use crate::engine::shared::paths::Path;
use crate::engine::shared::waiter::{Admitted, Offer, Waiter};
use crate::engine::state::LeaseInner;
use crate::engine::{errors, panics};

/// The longest that a direct request blocks. It is short, because the caller's own deadlines do not run meanwhile.
const TIMEOUT: Duration = Duration::from_millis(500);

/// What has become of a direct claim.
enum Claimed {
    /// It had no effect, and must go through the engine.
    Unsent,
    Granted(Grant, Option<ServerTime>),
    /// A combined request has found its marker, or was declined.
    Refused,
    Unknown,
}

impl Client {
    /// Sends one request. `None` means that it had no effect.
    fn send_direct<T>(
        &self,
        op: Op,
        name: &LockName,
        send: impl FnOnce(&dyn Direct, Duration) -> Option<Result<T>>,
    ) -> Option<Result<T>> {
        let sent = self.clock().now();
        let response = self.send_unreported(op, name, send)?;
        self.shared.report_request(op, Some(name), sent, response.as_ref().err());
        Some(response)
    }

    fn send_unreported<T>(
        &self,
        op: Op,
        name: &LockName,
        send: impl FnOnce(&dyn Direct, Duration) -> Option<Result<T>>,
    ) -> Option<Result<T>> {
        let direct = self.store.direct()?;
        let response = panics::contain(|| send(direct, TIMEOUT.min(self.shared.timeout)));
        response.unwrap_or_else(|| Some(Err(errors::call_panicked(op, Some(name), &self.store_name))))
    }

    fn may_combine_directly(&self) -> bool {
        self.store.combined().is_some_and(Combined::allows_direct)
    }

    fn direct_claim(&self, waiter: &Waiter) -> Option<Claim> {
        let options = waiter.options();
        let claims = &self.shared.claims;
        let can_block =
            waiter.caller.task.is_blocking() && self.clock().is_system() && self.store.direct().is_some();
        let is_plain = options.ttl >= inbox::MIN_TTL
            && options.max_hold.is_none()
            && options.lock_delay == LockDelay::NONE;
        let is_allowed = options.allows_direct_claim()
            && (waiter.combined_check().is_none() || self.may_combine_directly());
        if !can_block || !is_plain || !is_allowed || waiter.is_set() {
            return None;
        }
        let claim = Claim { not_after: claims.not_after(), ..claims.new_claim(options).ok()? };
        self.capabilities.check(&claim).is_ok().then_some(claim)
    }

    /// Makes a waiter's first attempt on this thread, or gives the waiter back.
    pub(super) fn acquire_direct(&self, waiter: Admitted) -> Option<Admitted> {
        let Some(claim) = self.direct_claim(&waiter) else { return Some(waiter) };
        let shared = &self.shared;
        let sent = self.clock().now();
        let response = match waiter.combined_check() {
            Some(check) => self.claim_with_marker(&claim, check, sent),
            None => self.claim_alone(&claim),
        };
        let granted = match response {
            Claimed::Unsent => return Some(waiter),
            Claimed::Refused => {
                waiter.reply.fail(combined::busy(&claim.name));
                return None;
            }
            Claimed::Granted(grant, at) => Granted::at_once(shared, &claim, sent, grant, at),
            Claimed::Unknown => None,
        };
        match granted {
            Some(granted) => self.deliver(&waiter, &granted),
            None => {
                // With so short a timeout, a failure must not count as the only attempt of a short wait.
                let first = FirstAttempt { claim, sent, response: None };
                // A closed client drops the waiter, which fails it.
                drop(self.call(move |engine| acquire::start(engine, waiter, Some(first))));
            }
        }
        None
    }

    fn claim_alone(&self, claim: &Claim) -> Claimed {
        match self.send_direct(Op::Claim, &claim.name, |direct, timeout| direct.claim(claim, timeout)) {
            None => Claimed::Unsent,
            Some(Ok((grant, at))) => Claimed::Granted(grant, Some(at)),
            Some(Err(_)) => Claimed::Unknown,
        }
    }

    fn claim_with_marker(&self, claim: &Claim, check: &MarkerCheck, sent: BootTime) -> Claimed {
        let send = |direct: &dyn Direct, timeout| direct.claim_with_marker(claim, &check.planned, timeout);
        let Some(response) = self.send_unreported(Op::Claim, &claim.name, send) else {
            return Claimed::Unsent;
        };
        combined::report_claim(&self.shared, &claim.name, sent, &response);
        match response {
            Ok(UnlessMarked::Granted(ClaimStatus { state: State::Granted(grant), server_time, .. })) => {
                check.report(Finding::Unmarked(grant.token));
                Claimed::Granted(grant, server_time)
            }
            Ok(UnlessMarked::Marked(marker)) => {
                check.report(Finding::Marked(marker));
                Claimed::Refused
            }
            Ok(UnlessMarked::Granted(_)) | Err(_) => Claimed::Unknown,
            Ok(_) => Claimed::Refused,
        }
    }

    fn deliver(&self, waiter: &Waiter, granted: &Granted) {
        let (lease, renewal) = granted.lease(&self.shared, waiter, waiter.options());
        match self.shared.inbox.add(lease.clone(), renewal) {
            // An engine that takes no more commands empties the inbox as it shuts down.
            Ok(true) => drop(self.call(|engine| drop(engine.spawn(renew::poll_inbox(engine.clone()))))),
            Ok(false) => {}
            // The client was closed meanwhile, so nothing would renew or release the lease.
            Err(renewal) => {
                let name = &lease.name;
                self.send_direct(Op::Release, name, |direct, timeout| {
                    direct.release(name, renewal.claim_id, timeout)
                });
                waiter.reply.fail(self.shared.queues.rejection());
                return;
            }
        }
        // The waiter is being polled, and so needs no wake-up.
        drop(waiter.reply.offer(Offer::new([lease], Path::Direct)));
    }

    /// Makes one attempt from this thread to release a direct claim that was left to the store.
    pub(crate) fn release_kept(&self, name: &LockName, id: ClaimId) -> Option<Result<Release>> {
        self.send_direct(Op::Release, name, |direct, timeout| direct.release(name, id, timeout))
    }

    /// Releases a lease from this thread, if it is still in the inbox. The receiver gets the result.
    pub(crate) fn release_direct(&self, lease: &Arc<LeaseInner>) -> Option<oneshot::Receiver<Result<()>>> {
        let renewal = lease.reason().is_none().then(|| self.shared.inbox.remove(lease))??;
        let ending = Ending::new(lease.clone(), renewal, &self.shared);
        let name = &lease.name;
        let (reply, response) = oneshot::channel();
        match self
            .send_direct(Op::Release, name, |direct, timeout| direct.release(name, renewal.claim_id, timeout))
        {
            Some(Ok(Release::Released)) => {
                ending.finish(&self.shared, true);
                drop(reply.send(Ok(())));
            }
            // A closed client drops the reply, which tells the caller.
            first => {
                drop(self.call(move |engine| ending.send(engine, ReleaseMode::Open, first, Some(reply))))
            }
        }
        Some(response)
    }

    /// Ends a lease for its holder, if its marker and its release can be sent from this thread.
    ///
    /// Nothing renews it during that request. If it expired before its marker arrived, another caller would repeat the work,
    /// so a lease whose renewal is nearly due is left to the engine.
    pub(crate) fn end_for_direct_marker(&self, lease: &Arc<LeaseInner>) -> Option<Ending> {
        if !self.may_combine_directly() {
            return None;
        }
        let answered_by = self.clock().now().after(TIMEOUT);
        let renewal = self.shared.inbox.remove_if(lease, |renewal| {
            answered_by < Validity { sent: renewal.sent, ttl: renewal.granted }.renew_at()
        })?;
        Some(Ending::new(lease.clone(), renewal, &self.shared))
    }

    /// Sends a marker and the release of its lease from this thread.
    pub(crate) fn release_with_marker(&self, ending: Ending, marker: Marker, channels: MarkedRelease) {
        let mut first = None;
        if ending.lost.is_none() {
            first = self.send_direct(Op::Release, &marker.name, |direct, timeout| {
                direct.release_with_marker(&marker, ending.renewal.claim_id, timeout)
            });
        }
        if let Some(Ok((outcome, true))) = first {
            ending.finish(&self.shared, true);
            drop(channels.marked.send(Ok(outcome)));
            drop(channels.released.send(Ok(())));
        } else {
            // A closed client drops the channels, which tells the caller.
            drop(self.call(move |engine| combined::release_ended(engine, ending, marker, first, channels)));
        }
    }
}
