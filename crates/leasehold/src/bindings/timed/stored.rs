//! A lease whose timeout is its expiry in the store. It is renewed only while more than the longest TTL is left.

use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::LocalBoxFuture;
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{
    BootTime, Claim, Clock, Error, Lost, LostReason, Op, Release, ReleaseMode, Renew, Result,
};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::Change;
use crate::client::Leasehold;
use crate::engine::Engine;
use crate::engine::ops::renew;
use crate::engine::options::{renew_after, retry_after};
use crate::engine::state::caller::is_blocking_caller;
use crate::lease::ticket::LeaseTicket;

/// The shortest TTL that Redis can keep, where a key expires a millisecond before its lease.
const MIN_TTL: Duration = Duration::from_millis(2);

#[derive(Debug)]
pub(super) struct Stored {
    pub(super) ticket: LeaseTicket,
    longest_ttl: Duration,
    /// Whether its claim was sent once, on a direct connection, so that its release needs no tombstone.
    is_fresh: bool,
    expiry: Mutex<Expiry>,
    /// Held during each change, so that concurrent additions all count and a renewal undoes none.
    changing: tokio::sync::Mutex<()>,
}

#[derive(Debug)]
struct Expiry {
    /// The longest TTL that the store may have been given.
    ttl: Duration,
    /// The timeout while it is beyond the TTL, and the guard that keeps the task of the renewals running.
    beyond: Option<(BootTime, DropGuard)>,
}

impl Stored {
    pub(super) fn new(ticket: LeaseTicket, longest_ttl: Duration, is_fresh: bool) -> Arc<Self> {
        let expiry = Mutex::new(Expiry { ttl: ticket.claim.ttl, beyond: None });
        Arc::new(Self { ticket, longest_ttl, is_fresh, expiry, changing: tokio::sync::Mutex::default() })
    }

    fn expiry(&self) -> MutexGuard<'_, Expiry> {
        self.expiry.lock().ignore_poison()
    }

    /// Like [`end`](Self::end), but a blocking caller makes the first attempt for a fresh lease on its own thread.
    pub(super) async fn end_now(&self, client: &Leasehold) -> Result<()> {
        if !(self.is_fresh && is_blocking_caller().await) {
            return self.end(client).await;
        }
        self.stop_renewing();
        let claim = &self.ticket.claim;
        match client.client.release_kept(&claim.name, claim.id) {
            Some(Ok(Release::Released)) => Ok(()),
            Some(Ok(_)) | None => self.end(client).await,
            Some(Err(_)) => {
                // A concurrent change may have planned a renewal during the attempt.
                self.stop_renewing();
                let ttl = self.expiry().ttl;
                client.client.retry_release(claim.name.clone(), claim.id, ttl).await
            }
        }
    }

    /// Releases the lease, even if the future is never polled.
    pub(super) fn end(&self, client: &Leasehold) -> impl Future<Output = Result<()>> + use<> {
        self.stop_renewing();
        let claim = &self.ticket.claim;
        let ttl = self.expiry().ttl;
        client.client.release_by_id(claim.name.clone(), claim.id, ttl, ReleaseMode::Open)
    }

    /// Returns the time until the timeout, unless the store has all of it.
    pub(super) fn deadline(&self, clock: &Clock) -> Option<Duration> {
        self.expiry().beyond.as_ref().map(|(ends, _)| ends.since(clock.now()))
    }

    pub(super) fn stop_renewing(&self) {
        self.expiry().beyond = None;
    }

    /// Changes the time that is left, and releases the lease if that is none.
    pub(super) async fn change(self: &Arc<Self>, client: &Leasehold, change: Change) -> Result<()> {
        let stored = self.clone();
        let work = move |engine: Rc<Engine>| async move {
            let _changing = stored.changing.lock().await;
            // Reading first makes the request one that can be repeated, which an addition in the store is not.
            let left = match (change, stored.deadline(&engine.clock)) {
                (Change::Set(time), _) => time,
                (_, Some(left)) => change.apply(left),
                (_, None) => change.apply(stored.read(&engine).await?),
            };
            if !left.is_zero() {
                stored.set(&engine, left).await?;
            }
            Result::<_>::Ok(left)
        };
        let left = client.client.on_engine(|engine| work(engine).boxed_local()).await??;
        if left.is_zero() { self.end(client).await } else { Ok(()) }
    }

    /// Returns the time that the lease has left in the store.
    async fn read(&self, engine: &Engine) -> Result<Duration> {
        let Claim { name, id, .. } = &self.ticket.claim;
        let snapshot =
            engine.call_with_retries(Op::Inspect, Some(name), || engine.store.inspect(name)).await?;
        let holder = snapshot.holders.iter().find(|holder| holder.id == *id);
        holder.map(|holder| holder.left).ok_or_else(|| Lost::new(LostReason::StoreForgot).into())
    }

    /// Gives the store as much of `left` as it takes, and plans a renewal for the rest.
    async fn set(self: &Arc<Self>, engine: &Rc<Engine>, left: Duration) -> Result<()> {
        let ends = engine.clock.now().after(left);
        let ttl = left.min(self.longest_ttl).max(MIN_TTL);
        {
            let mut expiry = self.expiry();
            expiry.ttl = expiry.ttl.max(ttl);
        }
        let claim = Arc::new(Claim { ttl, ..self.ticket.claim.clone() });
        let renewed =
            renew::now(engine, &Renew { claim, tenure: self.ticket.tenure.clone(), renewals: 0 }).await;
        match renewed {
            Ok(_) if left > ttl => {
                let stop = CancellationToken::new();
                let renewal = renew_later(engine.clone(), Arc::downgrade(self), ttl);
                engine.spawn(stop.clone().run_until_cancelled_owned(renewal).map(drop));
                self.expiry().beyond = Some((ends, stop.drop_guard()));
            }
            Ok(_) | Err(Error::Lost(_)) => self.stop_renewing(),
            Err(_) => {}
        }
        renewed.map(drop)
    }
}

/// Makes one renewal, with retries. That plans the next.
fn renew_later(engine: Rc<Engine>, stored: Weak<Stored>, ttl: Duration) -> LocalBoxFuture<'static, ()> {
    let task = async move {
        let clock = &engine.clock;
        let mut delay = renew_after(ttl);
        for failures in 0..u32::MAX {
            clock.sleep_until(clock.now().after(delay)).await;
            let Some(stored) = stored.upgrade() else { return };
            let _changing = stored.changing.lock().await;
            let Some(left) = stored.deadline(clock).filter(|left| !left.is_zero()) else {
                return stored.stop_renewing();
            };
            let Err(error) = stored.set(&engine, left).await else { return };
            let is_lost = matches!(error, Error::Lost(_));
            if failures == 0 || is_lost {
                tracing::warn!(name = %stored.ticket.name(), %error, "a lock could not be renewed");
            }
            if is_lost {
                return;
            }
            delay = retry_after(ttl, failures);
        }
    };
    task.boxed_local()
}
