//! Leases for the HTTP service. Once it has handed one out, only the store knows it, and any client can renew or
//! release it by its id.

use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{Either, select};
pub use leasehold_core::ClaimId;
use leasehold_core::{
    Entry, Error, LockName, Lost, LostReason, Marker, MarkerOutcome, Note, Owner, ReleaseMode, Renew, Result,
    Token, Unsupported,
};
use tokio::sync::watch;

use crate::client::Leasehold;
use crate::engine::claim::is_full;
use crate::engine::ops::{combined, renew};
pub use crate::engine::options::Validity;
use crate::engine::options::{AcquireOptions, DetachedOptions, Sharing};
use crate::engine::state::renewal::Report;
use crate::engine::{Engine, errors};
use crate::lease::Lease;
use crate::lease::acquire::{Acquire, revalidate};
use crate::lease::ticket::LeaseTicket;
use crate::primitives::mutex::Lock;

/// Returns the error for a feature that the store of `client` lacks. It names the URL option that is the cause, if any.
#[must_use]
pub fn unsupported(client: &Leasehold, what: &str) -> Unsupported {
    match client.client.limiting_option() {
        Some(option) => Unsupported::new(what).with_option(option),
        None => Unsupported::here(what),
    }
}

/// An id that all repeats of a request share, with what the store has under it.
#[derive(Debug, Clone, Copy)]
pub struct SharedId {
    id: ClaimId,
    sharing: Sharing,
    /// For how long an earlier request has held the lock.
    pub held_for: Option<Duration>,
}

impl SharedId {
    /// Looks up what earlier requests with this id have left.
    pub async fn find(client: &Leasehold, name: &LockName, id: ClaimId) -> Result<Self> {
        let snapshot = client.inspect(name).await?;
        let holder = snapshot.holders.iter().find(|holder| holder.id == id);
        let sharing = match holder {
            // The earlier request may have ended between a short grant and its renewal.
            Some(entry) if entry.renewals == 0 && entry.age.saturating_add(entry.left) < entry.ttl / 2 => {
                Sharing::Listed
            }
            Some(_) => Sharing::Held,
            None if snapshot.waiters.iter().any(|waiter| waiter.id == id) => Sharing::Listed,
            None => Sharing::New,
        };
        Ok(Self { id, sharing, held_for: holder.map(|holder| holder.age) })
    }
}

/// An acquire for another program.
#[derive(Debug, Clone, Copy)]
pub struct Request<'a> {
    /// The lock's name, without its namespace.
    pub name: &'a LockName,
    /// The lock.
    pub lock: &'a Lock,
    /// The holder that other clients see.
    pub owner: &'a Arc<Owner>,
    /// Zero makes one attempt.
    pub wait: Duration,
    /// With an id, a repeat through any client returns the same lease without extending it, or `Error::Lost` once it
    /// has ended. Such a claim is never withdrawn, and is left to expire instead.
    pub id: Option<SharedId>,
}

/// A lease that the watchdog renews until this is dropped. That releases it, unless it has been
/// [handed out](Self::hand_out) or has a shared id.
#[derive(Debug)]
pub struct Detached {
    lease: Lease,
    reports: watch::Receiver<Report>,
    sharing: Option<Sharing>,
    /// For how long an earlier request with the same id has held it.
    pub held_for: Option<Duration>,
}

impl Detached {
    fn new(mut lease: Lease, id: Option<SharedId>) -> Result<Self> {
        lease.keeps_on_drop = id.is_some();
        // Its holder chooses the cooldown when it releases the lease.
        lease.shared().mark_unused();
        let reports = lease.shared().reports().ok_or_else(errors::client_closed)?.subscribe();
        let held_for = id.and_then(|id| id.held_for);
        Ok(Self { lease, reports, sharing: id.map(|id| id.sharing), held_for })
    }

    /// Returns the secret with which the lease is renewed and released.
    #[must_use]
    pub fn id(&self) -> ClaimId {
        self.reports.borrow().id
    }

    /// Returns the fencing token.
    #[must_use]
    pub fn token(&self) -> Token {
        self.lease.token()
    }

    /// Returns the time that the last grant or renewal gave.
    #[must_use]
    pub fn validity(&self) -> Validity {
        self.reports.borrow().validity
    }

    /// Fails if the lease is known to have ended.
    pub fn check(&self) -> Result<(), Lost> {
        self.lease.check().map(drop)
    }

    /// Ensures that the lease is valid and has had its full TTL, just before its holder is told of it.
    pub async fn hand_out(&mut self) -> Result<Validity> {
        match self.sharing {
            None => revalidate(&[&self.lease]).await?,
            Some(Sharing::New | Sharing::Listed) if !is_full(self.validity().ttl, self.lease.ttl()) => {
                let mut renewed = self.lease.renew_now().await;
                while let Err(Error::Store(_)) = renewed {
                    renewed = self.renewed().await.map(drop);
                }
                renewed?;
            }
            Some(_) => {}
        }
        self.lease.check()?;
        self.lease.keeps_on_drop = true;
        Ok(self.reports.borrow_and_update().validity)
    }

    /// Waits for the result of the next renewal. After any error but `Error::Lost`, the watchdog tries again.
    pub async fn renewed(&mut self) -> Result<Validity> {
        if let Either::Left((lost, _)) = select(pin!(self.lease.lost()), pin!(self.reports.changed())).await {
            return Err(lost.into());
        }
        let Report { validity, error, .. } = self.reports.borrow_and_update().clone();
        error.map_or(Ok(validity), Err)
    }
}

/// Acquires a lock. Dropping the future leaves the queue.
pub async fn acquire(client: &Leasehold, request: Request<'_>) -> Result<Detached> {
    match (claim(request).await, request.id) {
        // Another request with the same id may have been granted the lock meanwhile.
        (Err(error @ (Error::Lost(_) | Error::TimedOut { .. })), Some(SharedId { id, .. })) => {
            match Box::pin(SharedId::find(client, request.name, id)).await? {
                found if found.held_for.is_some() => claim(Request { id: Some(found), ..request }).await,
                _ => Err(error),
            }
        }
        (result, _) => result,
    }
}

async fn claim(Request { name: _, lock, owner, wait, id }: Request<'_>) -> Result<Detached> {
    let held_for = id.and_then(|id| id.held_for);
    let wait = Some(wait).filter(|wait| !wait.is_zero() && held_for.is_none());
    let options = options_for(lock.options(wait.is_none())?, owner, id);
    let check = wait.and(lock.marker_check.clone());
    let lease = Acquire::new(lock.client().clone(), options, wait, true).checking(check).one().await?;
    Detached::new(lease, id)
}

/// Tries a job's lock once, in the request that also reads its marker. `None` means that the marker exists, or that the
/// caller must go on with [`acquire`].
pub async fn claim_at_once(
    lock: &Lock,
    owner: &Arc<Owner>,
    id: Option<SharedId>,
) -> Result<Option<Detached>> {
    let Some(check) = lock.marker_check.clone() else { return Ok(None) };
    if id.is_some_and(|id| id.sharing != Sharing::New) {
        return Ok(None);
    }
    let options = options_for(lock.options(true)?, owner, id);
    match Acquire::new(lock.client().clone(), options, None, false).checking(Some(check)).one().await {
        Ok(lease) => Detached::new(lease, id).map(Some),
        // A shared id may be spent because its job is done, which only the marker tells.
        Err(Error::Busy(_) | Error::TimedOut { .. } | Error::Lost(_)) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Turns the options of a lock into those of a lease for another program.
fn options_for(options: AcquireOptions, owner: &Arc<Owner>, id: Option<SharedId>) -> Arc<AcquireOptions> {
    let id = id.map(|id| (id.id, id.sharing));
    let detached = DetachedOptions { owner: owner.clone(), id, may_repeat_claim: true };
    Arc::new(AcquireOptions { detached: Some(Box::new(detached)), ..options })
}

/// Returns how many requests for a lock wait in this client, without a claim in the store.
#[must_use]
pub fn queued(client: &Leasehold, name: &str) -> usize {
    let name = LockName::parse(name).and_then(|name| name.within(&client.namespace));
    name.map_or(0, |name| client.client.shared.queues.len_of(&name))
}

/// Returns the holder with this id, if it holds the lock.
pub async fn find(client: &Leasehold, name: &LockName, id: ClaimId) -> Result<Option<Entry>> {
    Ok(client.inspect(name).await?.holders.into_iter().find(|holder| holder.id == id))
}

/// Returns the entry of the lease with this id, or `Error::Lost`. It is renewed only if it seems to have expired, which a
/// store without a clock cannot tell for sure.
pub async fn find_held(client: &Leasehold, name: &LockName, id: ClaimId) -> Result<Entry> {
    let entry = find(client, name, id).await?.ok_or_else(forgotten)?;
    if entry.has_expired() {
        renew_entry(client, name, &entry).await?;
    }
    Ok(entry)
}

/// Renews the lease with this id, for the TTL that the store has for it. Also returns its entry before the renewal. A
/// lease that is older than `max_hold` is lost, and no validity reaches beyond that.
pub async fn renew(
    client: &Leasehold,
    name: &LockName,
    id: ClaimId,
    max_hold: Option<Duration>,
) -> Result<(Entry, Validity)> {
    let entry = find(client, name, id).await?.ok_or_else(forgotten)?;
    if max_hold.is_some_and(|limit| entry.age >= limit) {
        return Err(Lost::new(LostReason::HeldTooLong).into());
    }
    let mut validity = renew_entry(client, name, &entry).await?;
    validity.ttl = max_hold.map_or(validity.ttl, |limit| validity.ttl.min(limit.saturating_sub(entry.age)));
    Ok((entry, validity))
}

async fn renew_entry(client: &Leasehold, name: &LockName, entry: &Entry) -> Result<Validity> {
    let LeaseTicket { claim, tenure, .. } =
        LeaseTicket::of(&name.within(&client.namespace)?, entry).ok_or_else(forgotten)?;
    let request = Renew { claim: Arc::new(claim), tenure, renewals: 0 };
    let send = move |engine: Rc<Engine>| async move { renew::now(&engine, &request).await }.boxed_local();
    client.client.on_engine(send).await?
}

fn forgotten() -> Lost {
    Lost::new(LostReason::StoreForgot)
}

/// Writes a marker of a lock, whatever has become of the lease with this id, and releases that lease in the same request
/// if that is simple. Returns the marker's outcome and whether the lease was released, or `None` if the store needs
/// separate requests.
pub async fn mark_and_release(
    client: &Leasehold,
    marker: Marker,
    id: ClaimId,
) -> Result<Option<(MarkerOutcome, bool)>> {
    let send = move |engine: Rc<Engine>| {
        async move {
            let Some(store) = engine.store.combined() else { return Ok(None) };
            combined::send_release(&engine, &marker, store.mark_and_release_ordinary(&marker, id)).await
        }
        .boxed_local()
    };
    client.client.on_engine(send).await?
}

/// Releases the lease with this id, even if the future is never polled. The result is `Error::Lost` if it had ended.
pub fn release(client: &Leasehold, name: &LockName, id: ClaimId) -> impl Future<Output = Result<()>> + use<> {
    release_with_cooldown(client, name, id, Duration::ZERO, "")
}

/// Like [`release`], and starts a cooldown unless it is zero.
pub fn release_with_cooldown(
    client: &Leasehold,
    name: &LockName,
    id: ClaimId,
    lasting: Duration,
    note: &str,
) -> impl Future<Output = Result<()>> + use<> {
    let note = Note::parse(note).unwrap_or(Note::NONE);
    let mode = if lasting.is_zero() { ReleaseMode::Open } else { ReleaseMode::Closed { lasting, note } };
    // The lease's TTL is not known, so the release is retried for the client's timeout.
    let release = |name| client.client.release_by_id(name, id, client.client.shared.timeout, mode);
    let released = name.within(&client.namespace).map(release);
    async move { released?.await }
}
