//! Leases for the HTTP service. They are known only to the store, and nothing renews them in the background.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
pub use leasehold_core::ClaimId;
use leasehold_core::{
    Claim, Entry, LockName, Lost, LostReason, Owner, Release, ReleaseMode, Renew, Result, Unsupported,
};
use tokio::sync::oneshot;

use crate::client::Leasehold;
pub use crate::engine::detached::{Detached, Validity};
use crate::engine::release::ReleaseOutcome;
use crate::engine::{Command, Engine, detached, release};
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

/// Acquires a lock of `client` for `owner`. Dropping the future leaves the queue.
///
/// With an `id`, a repeat through any client returns the same lease without extending it, or `Error::Lost` once it
/// has ended. Such a claim is never withdrawn, and is left to expire instead.
pub async fn acquire(
    client: &Leasehold,
    (lock, owner): (&Lock, Arc<Owner>),
    wait: Duration,
    id: Option<ClaimId>,
) -> Result<Detached> {
    let (options, (reply, response)) = (lock.options(wait.is_zero())?, oneshot::channel());
    let start = move |engine: &Rc<Engine>| {
        let claim = engine.claims.new_claim(&options, 1);
        let claim = claim.map(|claim| Claim { owner, id: id.unwrap_or(claim.id), ..claim });
        match claim.and_then(|claim| engine.check(&claim).map(|()| claim)) {
            Ok(claim) => {
                drop(engine.spawn(detached::acquire(engine.clone(), claim, (wait, id.is_some()), reply)))
            }
            Err(error) => drop(reply.send(Err(error))),
        }
    };
    client.client.send(Command::Call(Box::new(start)))?;
    let mut pending = PendingGrant { client, response, is_shared: id.is_some() };
    (&mut pending.response).await.map_err(|_| release::client_closed())?
}

/// Releases a grant that has arrived when its future is dropped.
struct PendingGrant<'a> {
    client: &'a Leasehold,
    response: oneshot::Receiver<Result<Detached>>,
    is_shared: bool,
}

impl Drop for PendingGrant<'_> {
    fn drop(&mut self) {
        self.response.close();
        if let Ok(Ok(lease)) = self.response.try_recv()
            && !self.is_shared
        {
            // A closed client leaves it to expire.
            drop(start_release(self.client, lease.claim.name.clone(), lease.id()));
        }
    }
}

/// Renews a lease that has just been granted.
pub async fn extend(client: &Leasehold, lease: &Detached) -> Result<Validity> {
    send_renewal(client, Renew::first(&lease.claim, lease.token)).await
}

/// Returns the holder with this id, if it holds the lock.
pub async fn find(client: &Leasehold, name: &LockName, id: ClaimId) -> Result<Option<Entry>> {
    Ok(client.inspect(name).await?.holders.into_iter().find(|holder| holder.id == id))
}

/// Renews the lease with this id, for the TTL that the store has for it. Also returns its entry before the renewal.
pub async fn renew(client: &Leasehold, name: &LockName, id: ClaimId) -> Result<(Entry, Validity)> {
    let lost = || Lost::new(LostReason::StoreForgot);
    let entry = find(client, name, id).await?.ok_or_else(lost)?;
    let LeaseTicket { claim, tenure, .. } =
        LeaseTicket::of(&name.within(&client.namespace)?, &entry).ok_or_else(lost)?;
    Ok((entry, send_renewal(client, Renew { claim: Arc::new(claim), tenure, renewals: 0 }).await?))
}

async fn send_renewal(client: &Leasehold, request: Renew) -> Result<Validity> {
    let send =
        move |engine: Rc<Engine>| async move { detached::renew(&engine, &request).await }.boxed_local();
    client.client.on_engine(send).await?
}

/// Releases the lease with this id, even if the future is never polled. The result is `Error::Lost` if it had ended.
pub fn release(client: &Leasehold, name: &LockName, id: ClaimId) -> impl Future<Output = Result<()>> + use<> {
    let response = name.within(&client.namespace).map(|name| start_release(client, name, id));
    async move {
        let outcome = response??.await.map_err(|_| release::client_closed())??;
        let was_held = outcome.release == Release::Released || outcome.repeated;
        if was_held { Ok(()) } else { Err(Lost::new(LostReason::StoreForgot).into()) }
    }
}

fn start_release(
    client: &Leasehold,
    name: LockName,
    id: ClaimId,
) -> Result<oneshot::Receiver<Result<ReleaseOutcome>>> {
    let (reply, response) = oneshot::channel();
    client.client.send(Command::Call(Box::new(move |engine| {
        let timeout = engine.settings.timeout;
        let retry_until = engine.clock.now().after(timeout);
        release::start_by_id(engine, (&name, id, timeout), (ReleaseMode::Open, retry_until), reply);
    })))?;
    Ok(response)
}
