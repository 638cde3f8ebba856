//! Transfers a lease to another owner without freeing the lock. A new claim with a higher token replaces the
//! old one.

use std::fmt;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use leasehold_core::{ConfigError, LockName, LostReason, Result};
use tokio::sync::oneshot;

use crate::client::{Client, Leasehold};
use crate::engine::Engine;
use crate::engine::ops::transfer;
use crate::engine::options::AcquireOptions;
use crate::engine::state::LeaseInner;
use crate::lease::Lease;
use crate::lease::acquire::Acquire;
use crate::lease::ticket::LeaseTicket;

/// Minimum interval between checks for a completed takeover.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A pending lease transfer. The lease is renewed until its successor takes it over.
///
/// Created by [`Lease::hand_over`]. Dropping it before the takeover releases the lease; dropping it
/// afterwards does nothing.
#[must_use = "dropping it releases the lease instead of handing it over"]
pub struct HandOver {
    lease: Lease,
    ticket: LeaseTicket,
}

impl Lease {
    /// Starts transferring the lease to another owner, such as another process.
    ///
    /// The lease is renewed until a client with the [ticket](HandOver::ticket) [takes it
    /// over](Leasehold::take_over). No other client can acquire the lock in between.
    ///
    /// From this call on, the lease and all others that share it in a [scope](crate::Scope) count as
    /// [lost](LostReason::Superseded), so the old holder need not know when the successor starts. To continue
    /// with the same token and owner instead, as the steps of a script do, use [`ticket`](Self::ticket) and
    /// [`resume`](Leasehold::resume).
    ///
    /// # Errors
    ///
    /// Returns [`Error::Lost`](crate::Error::Lost) if the lease is lost. Also fails if the store does not
    /// support transfers.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future releases the lease.
    ///
    /// # Examples
    ///
    /// ```
    /// # leasehold::doc_test(async {
    /// # use std::sync::Arc;
    /// # use leasehold::{Leasehold, LeaseTicket, MemoryStore};
    /// # let store = Arc::new(MemoryStore::new());
    /// # let giver = Leasehold::builder().store(store.clone());
    /// # let taker = Leasehold::builder().store(store);
    /// let lease = giver.lock("migration").acquire().await?;
    /// let old = lease.token();
    /// let given = lease.hand_over().await?;
    /// let bytes = given.ticket().to_bytes(); // a secret: send it through a pipe
    ///
    /// let taken = taker.take_over(LeaseTicket::from_bytes(&bytes)?).await?;
    /// assert!(taken.check()? > old);
    /// given.taken().await?; // the old holder can now exit
    /// # taken.release().await });
    /// ```
    pub async fn hand_over(self) -> Result<HandOver> {
        self.check_not_lent("hand over")?;
        self.check_transfer()?;
        let shared = self.shared().clone();
        let client = self.client().clone();
        let begin = {
            let client = client.clone();
            move |engine: Rc<Engine>| {
                async move {
                    drop(transfer::persist(&engine, &shared).await);
                    let (shared, claim, tenure) = transfer::begin_transfer(&engine, &shared)?;
                    let ticket = LeaseTicket { claim, tenure, transferring: true };
                    // Create the `Lease` now, so that it is released if the caller was cancelled.
                    Ok(HandOver { lease: Lease::new(shared, client), ticket })
                }
                .boxed_local()
            }
        };
        let transferring = client.on_engine(begin).await?;
        if transferring.is_ok() {
            self.forget();
        }
        transferring
    }

    /// Fails if the lease is lost, or the store cannot transfer it.
    pub(crate) fn check_transfer(&self) -> Result<()> {
        self.check()?;
        if !self.client().capabilities().transfer {
            return Err(leasehold_core::Unsupported::here("handing a lease to another owner").into());
        }
        Ok(())
    }
}

impl LeaseTicket {
    /// Returns the options of the claim that succeeds this one.
    pub(crate) fn into_takeover(self) -> AcquireOptions {
        let Self { claim, tenure, transferring: _ } = self;
        AcquireOptions {
            mode: claim.lock_mode,
            anchored: claim.anchored,
            lock_delay: claim.lock_delay,
            predecessor: Some(claim.id),
            ..AcquireOptions::new(claim.name, claim.ttl, tenure.note)
        }
    }
}

impl HandOver {
    pub(crate) fn client(&self) -> &Arc<Client> {
        self.lease.client()
    }

    /// Returns the ticket that the successor needs to take over the lease.
    #[must_use]
    pub fn ticket(&self) -> &LeaseTicket {
        &self.ticket
    }

    /// Returns the lock name.
    #[must_use]
    pub fn name(&self) -> &LockName {
        self.lease.name()
    }

    /// Waits until the lease has been taken over, polling the store about every twentieth of the TTL.
    ///
    /// This detects only that the store no longer lists the old holder, so a lease that was broken also
    /// counts as taken.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Lost`](crate::Error::Lost) if the lease expired before the takeover.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future releases the lease unless it has been taken over.
    pub async fn taken(self) -> Result<()> {
        let shared = self.lease.shared().clone();
        let poll =
            move |engine: Rc<Engine>| async move { poll_until_taken(&engine, &shared).await }.boxed_local();
        // The polling task runs until the lease ends. If the client is closed, it fails and ends the wait
        // below.
        let polling = self.lease.client().on_engine(poll);
        let lost = {
            let lost = std::pin::pin!(self.lease.lost());
            let polling = std::pin::pin!(polling);
            match futures_util::future::select(lost, polling).await {
                futures_util::future::Either::Left((lost, _)) => lost,
                futures_util::future::Either::Right((polled, lost)) => {
                    polled?;
                    lost.await
                }
            }
        };
        if lost.reason == LostReason::Superseded { Ok(()) } else { Err(lost.into()) }
    }
}

/// Polls for the takeover by renewing early: the renewal is rejected once the successor holds the lock.
async fn poll_until_taken(engine: &Rc<Engine>, shared: &Arc<LeaseInner>) {
    let interval = (shared.ttl() / 20).max(MIN_POLL_INTERVAL);
    while shared.reason().is_none() {
        let (reply, response) = oneshot::channel();
        engine.watchdog.ensure(shared, reply);
        // The loop retries failed renewals, and the lease's status records every other outcome.
        drop(response.await);
        engine.clock.sleep_until(engine.clock.now().after(interval)).await;
    }
}

impl Leasehold {
    /// Takes over a lease that its holder has [handed over](Lease::hand_over). The new lease belongs to this
    /// client and has a higher token and a full TTL. No other client can acquire the lock in between.
    ///
    /// # Errors
    ///
    /// - [`Error::Lost`](crate::Error::Lost) if the lease has expired, was released, or was taken over by
    ///   another client.
    /// - [`Error::Config`](crate::Error::Config) if the ticket does not come from a handover.
    /// - [`Error::Unsupported`](crate::Error::Unsupported) if the store does not support transfers.
    /// - A store error if the request fails.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped after the takeover, the lease is released in the background.
    pub async fn take_over(&self, ticket: LeaseTicket) -> Result<Lease> {
        if !ticket.transferring {
            let message = format!("the lease of {} is still used by its holder", ticket.name());
            return Err(ConfigError::new(message)
                .help(
                    "hand it over first (`Lease::hand_over`), or continue it under the same owner \
                         (`resume`)",
                )
                .into());
        }
        Acquire::new(self.client.clone(), ticket.into_takeover().into(), None, false).one().await
    }
}

impl fmt::Debug for HandOver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HandOver").field("ticket", &self.ticket).finish_non_exhaustive()
    }
}
