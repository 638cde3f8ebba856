//! Lets a caller acquire and release a free lock from its own thread, over the store's [`Direct`] connections. A
//! blocking caller also reads the reply; for an async caller, the engine does. The engine takes over in every other
//! case, and does all renewals.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use leasehold_core::{Claim, Direct, DirectReply, Error, LockDelay, LockName, Op, ReleaseMode, Result};
use tokio::sync::oneshot;

use crate::client::Client;
use crate::engine::acquire::first::{self, LoneWaiter, SentClaim};
use crate::engine::acquire::grant::Granted;
use crate::engine::early::EarlyClaim;
use crate::engine::options::AcquireOptions;
use crate::engine::release::ReleaseOutcome;
use crate::engine::release::local::Ending;
use crate::engine::renew::Record;
use crate::engine::state::LeaseInner;
use crate::engine::wait_queue::Waiter;
use crate::engine::{self, Command, Engine, inbox, panics};
use crate::telemetry::event::Event;

/// The longest that a direct request blocks. It is short, because the caller's own deadlines do not run meanwhile.
const TIMEOUT: Duration = Duration::from_millis(500);

impl Client {
    /// Returns the direct connection, unless the engine must see every request.
    fn direct(&self) -> Option<(&dyn Direct, Duration)> {
        let direct = self.store.direct()?;
        let usable = self.clock().is_the_machines() && !self.settings.is_observed() && self.is_running();
        usable.then(|| (direct, TIMEOUT.min(self.settings.timeout)))
    }

    fn direct_claim(&self, options: &AcquireOptions) -> Option<Claim> {
        let plain = options.ttl >= inbox::MIN_TTL
            && options.max_hold.is_none()
            && options.lock_delay == LockDelay::NONE;
        if !plain || !options.allows_fresh_claim() {
            return None;
        }
        let claims = &self.settings.claims;
        let claim = Claim { not_after: claims.not_after(), ..claims.new_claim(options, 1).ok()? };
        self.capabilities.check(&claim).is_ok().then_some(claim)
    }

    /// Makes the first attempt of a lone waiter on this thread if possible, and otherwise starts it on the engine.
    pub(super) fn acquire_direct(&self, waiter: Waiter) -> Result<()> {
        let request = self.direct().and_then(|direct| Some((direct, self.direct_claim(&waiter.options)?)));
        let Some(((direct, timeout), claim)) = request else {
            return self.send(Command::Acquire(LoneWaiter::new(waiter)));
        };
        let (claims, sent) = (&self.settings.claims, self.clock().now());
        match panics::contain(|| direct.claim(&claim, timeout)) {
            Some(None) => return self.send(Command::Acquire(LoneWaiter::new(waiter))),
            Some(Some(Ok((grant, server_time)))) => {
                claims.record_server_time(Some(server_time));
                let granted = Granted { claim: &claim, grant, sent, renewals: 0, record: Record::Fresh };
                if granted.is_valid(claims, self.clock()) && grant.ttl >= claim.ttl {
                    // If the client was closed meanwhile, nothing would renew or release the lease.
                    let release =
                        |_: &Error| drop(panics::contain(|| direct.release(&claim.name, claim.id, timeout)));
                    return self.deliver(&waiter, &granted).inspect_err(release);
                }
            }
            Some(Some(Err(_))) | None => {}
        }
        let (lone, sent) = (LoneWaiter::new(waiter), SentClaim { claim, response: None });
        self.run(move |engine| first::enqueue(engine, lone, Some(sent)))
    }

    /// Writes the first attempt of a lone async waiter if possible, and passes the waiter to the engine.
    pub(super) fn acquire_early(&self, waiter: Waiter) -> Result<()> {
        let early = self.settings.early.enter().and_then(|guard| {
            let (direct, _) = self.direct()?;
            let (claim, sent) = (self.direct_claim(&waiter.options)?, self.clock().now());
            let reply = self.start_request(Op::Claim, || direct.start_claim(&claim))?;
            Some((guard, EarlyClaim { claim, sent, reply }))
        });
        let lone = LoneWaiter::new(waiter);
        match early {
            Some((_guard, early)) => self.send(Command::AcquireEarly(Box::new((lone, early)))),
            None => self.send(Command::Acquire(lone)),
        }
    }

    /// Calls `start`. After a panic, the request may have been written.
    fn start_request<T: 'static>(
        &self,
        op: Op,
        start: impl FnOnce() -> Option<DirectReply<T>>,
    ) -> Option<DirectReply<T>> {
        panics::contain(start).unwrap_or_else(|| {
            let error = engine::call_panicked(op, None, &self.store_name);
            Some(Box::pin(async { Some(Err(error)) }))
        })
    }

    fn deliver(&self, waiter: &Waiter, granted: &Granted<'_>) -> Result<()> {
        let (lease, renewal) = granted.lease(&self.settings.claims, &waiter.options, None);
        let queues = &self.settings.queues;
        queues.mark_held(&waiter.options);
        if self.settings.inbox.add(lease.clone(), renewal).map_err(|_| queues.rejection(&self.store_name))? {
            // An engine that takes no more commands empties the inbox as it shuts down.
            drop(self.send(Command::Run(Box::new(|engine| inbox::poll(engine).boxed_local()))));
        }
        let (name, token, waited) =
            (lease.name.clone(), lease.token(), lease.since.since(waiter.requested_at));
        self.emit_direct(&Event::Acquired {
            name,
            token,
            waited,
            remaining: lease.until().since(lease.since),
        });
        // The waiter is being polled, and so needs no wake-up.
        drop(waiter.reply.offer(|| lease));
        Ok(())
    }

    /// Releases a lease from this thread, if it is still in the inbox. The receiver gets the result.
    pub(crate) fn release_direct(
        &self,
        lease: &Arc<LeaseInner>,
        blocking: bool,
    ) -> Option<oneshot::Receiver<Result<()>>> {
        let (direct, timeout) = self.direct().filter(|_| lease.reason().is_none())?;
        let mut ending =
            Ending::new(lease.clone(), self.settings.inbox.remove(lease)?, &self.settings.queues);
        let (reply, response) = oneshot::channel();
        let (name, id) = (&lease.name, ending.renewal.claim_id);
        if blocking {
            match panics::contain(|| direct.release(name, id, timeout)) {
                Some(Some(Ok(release))) => {
                    let outcome = Ok(ReleaseOutcome { release, repeated: false });
                    drop(reply.send(ending.result(outcome, |event| self.emit_direct(event))));
                    if ending.renewal.occupies_name {
                        self.vacate(name);
                    }
                    return Some(response);
                }
                Some(None) => {}
                Some(Some(Err(_))) | None => {
                    (ending.renewal.record, ending.repeated) = (Record::Missing, true)
                }
            }
        } else {
            ending.early = self.start_request(Op::Release, || direct.start_release(name, id));
        }
        // A closed client drops the reply, which tells the caller.
        drop(self.run(move |engine| ending.send(engine, ReleaseMode::Open, Some(reply))));
        Some(response)
    }

    /// Lets the next local waiter for this lock proceed, if there is one.
    pub(super) fn vacate(&self, name: &LockName) {
        let Some(queue) = self.settings.queues.vacate(name) else { return };
        let waiting = queue.clone();
        if self.run(move |engine| engine.resume_queue(&waiting)).is_err() {
            queue.fail(&self.settings.queues.rejection(&self.store_name));
            self.settings.queues.resume(&queue);
        }
    }

    fn run(&self, work: impl FnOnce(&Rc<Engine>) + Send + 'static) -> Result<()> {
        self.send(Command::Call(Box::new(work)))
    }
}
