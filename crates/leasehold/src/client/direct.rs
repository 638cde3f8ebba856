//! Lets a blocking caller make the first attempt of an acquire or a release on its own thread, over the store's
//! [`Direct`] connections. The engine continues from any response but a plain success, and does all renewals.

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{Claim, ClaimId, Direct, LockDelay, LockName, Op, Release, ReleaseMode, Result};
use tokio::sync::oneshot;

use crate::client::Client;
use crate::engine::context::cleanup::Ending;
use crate::engine::ops::deliver::Granted;
use crate::engine::ops::driver::FirstAttempt;
use crate::engine::ops::{acquire, renew};
use crate::engine::shared::inbox;
use crate::engine::shared::paths::Path;
use crate::engine::shared::waiter::{Admitted, Offer, Waiter};
use crate::engine::state::LeaseInner;
use crate::engine::{errors, panics};

/// The longest that a direct request blocks. It is short, because the caller's own deadlines do not run meanwhile.
const TIMEOUT: Duration = Duration::from_millis(500);

impl Client {
    /// Sends one request. `None` means that it had no effect.
    fn send_direct<T>(
        &self,
        op: Op,
        name: &LockName,
        send: impl FnOnce(&dyn Direct, Duration) -> Option<Result<T>>,
    ) -> Option<Result<T>> {
        let direct = self.store.direct()?;
        let sent = self.clock().now();
        let response = panics::contain(|| send(direct, TIMEOUT.min(self.shared.timeout)));
        let response =
            response.unwrap_or_else(|| Some(Err(errors::call_panicked(op, Some(name), &self.store_name))))?;
        self.shared.report_request(op, Some(name), sent, response.as_ref().err());
        Some(response)
    }

    fn direct_claim(&self, waiter: &Waiter) -> Option<Claim> {
        let options = waiter.options();
        let claims = &self.shared.claims;
        let can_block =
            waiter.caller.task.is_blocking() && self.clock().is_system() && self.store.direct().is_some();
        let is_plain = options.ttl >= inbox::MIN_TTL
            && options.max_hold.is_none()
            && options.lock_delay == LockDelay::NONE;
        let is_combined = waiter.combined_check().is_some();
        if !can_block || !is_plain || is_combined || waiter.is_set() || !options.allows_direct_claim() {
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
        let Some(response) =
            self.send_direct(Op::Claim, &claim.name, |direct, timeout| direct.claim(&claim, timeout))
        else {
            return Some(waiter);
        };
        match response.ok().and_then(|(grant, at)| Granted::at_once(shared, &claim, sent, grant, Some(at))) {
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
}
