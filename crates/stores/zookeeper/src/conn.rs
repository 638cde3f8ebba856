//! Connections to the ensemble. A [`Session`] sends requests and knows how long it is certain to live.

mod acl;
pub(crate) mod client;
pub(crate) mod connector;
mod expired;
mod heartbeat;
pub(crate) mod multi_read;
mod pace;
pub(crate) mod pool;
pub(crate) mod protocol;
mod purpose;
mod slots;
pub(crate) mod tls;

use std::fmt;
use std::future::Future;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, Claim, Clock};
use tokio::sync::watch;

use crate::conn::heartbeat::Heartbeats;
use crate::conn::pace::Pace;
use crate::conn::protocol::{Acl, Client, Error, SessionState, Stat};
use crate::error::{Failure, Result};
use crate::schema::value::ClaimValue;

/// A ZooKeeper session, which may span several connections.
pub(crate) struct Session {
    client: Client,
    /// The timeout that the session was created with.
    pub(crate) lifetime: Duration,
    /// Whether its leases last for all of it, whatever their TTL, as when the server has granted more than was asked.
    is_stretched: bool,
    /// Whether this is the waiter session, which has only queue entries and short grants.
    pub(crate) waiters_only: bool,
    pace: Arc<Pace>,
    clock: Clock,
    heartbeats: Mutex<Heartbeats>,
    ended: AtomicBool,
    /// Set to true when the session ends.
    end: watch::Sender<bool>,
    root: String,
    acls: Vec<Acl>,
}

impl Session {
    /// Awaits a request with a timeout. After a timeout, the outcome is unknown.
    pub(crate) async fn call<T>(&self, request: impl Future<Output = Result<T, Error>>) -> Result<T> {
        self.try_call(request).await?.map_err(Failure::from)
    }

    /// Like `call`, but returns ZooKeeper's error in the inner result for the caller to handle.
    pub(crate) async fn try_call<T, E>(
        &self,
        request: impl Future<Output = Result<T, E>>,
    ) -> Result<Result<T, E>> {
        self.clock.within(self.pace.request(), request).await.ok_or_else(|| match self.client.state() {
            SessionState::Disconnected(Error::AuthFailed) => Failure::login_refused_meanwhile(),
            _ => Failure::timed_out(),
        })
    }

    /// Returns the client. It sends requests in call order, regardless of when their futures are awaited.
    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    /// Returns the session id.
    pub(crate) fn id(&self) -> i64 {
        self.client.session_id()
    }

    /// Returns whether the session is of no more use. That includes one whose timeout a server has shortened, because it
    /// may expire before the leases that it has granted. It stays connected for as long as a claim refers to it, which
    /// protects their holders while they stop.
    pub(crate) fn has_ended(&self) -> bool {
        self.ended.load(Ordering::Acquire) || self.client.state().has_ended() || self.client.is_shortened()
    }

    /// Waits until the session has ended.
    pub(crate) async fn closed(&self) {
        let mut end = self.end.subscribe();
        let _ = end.wait_for(|ended| *ended).await;
    }

    fn heartbeats(&self) -> MutexGuard<'_, Heartbeats> {
        self.heartbeats.lock().ignore_poison()
    }

    /// Records a successful write that was sent at `sent`.
    pub(crate) fn record_write(&self, sent: BootTime) {
        self.heartbeats().confirm_by_write(sent);
    }

    /// Returns the time until which the recorded writes prove that the session lives.
    pub(crate) fn proven_until(&self) -> BootTime {
        if self.client.is_shortened() {
            return BootTime::default();
        }
        self.heartbeats().counted_from().after(self.lifetime)
    }

    /// Records a successful write that was sent at `sent`, and returns for how long from `started` a lease
    /// with this `ttl` is certain to last.
    pub(crate) fn remaining_after_write(&self, sent: BootTime, started: BootTime, ttl: Duration) -> Duration {
        self.record_write(sent);
        // The session may have been created after `started`, so cap the result.
        let longest = if self.is_stretched { self.lifetime } else { ttl.min(self.lifetime) };
        self.proven_until().since(started).min(longest)
    }

    /// Returns the TTL that a lease really gets, because the server caps sessions at `maxSessionTimeout`. The
    /// waiter session does not limit the later lease.
    pub(crate) fn effective_ttl(&self, requested: Duration) -> Duration {
        if self.waiters_only { requested } else { requested.min(self.lifetime) }
    }

    /// Returns the value of a claim whose node belongs to this session.
    pub(crate) fn claim_value(&self, claim: &Claim) -> ClaimValue {
        let value = ClaimValue::new(claim, self.effective_ttl(claim.ttl));
        if self.waiters_only { value.waiting() } else { value }
    }

    /// Returns the value with which a claim joins the queue, before it knows whether it has to wait.
    pub(crate) fn first_value(&self, claim: &Claim) -> ClaimValue {
        ClaimValue { is_provisional: !self.waiters_only, ..self.claim_value(claim) }
    }

    /// Returns whether an ephemeral node belongs to this session.
    pub(crate) fn owns(&self, stat: &Stat) -> bool {
        stat.ephemeral_owner == self.id()
    }
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session").field("lifetime", &self.lifetime).finish_non_exhaustive()
    }
}
