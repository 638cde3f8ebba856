//! A leader's term, which ends slightly before its lease.

use std::fmt;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use leasehold_core::{LockName, Lost, LostReason, Result, Token, fault};
use tokio_util::sync::CancellationToken;

use crate::client::Client;
use crate::engine::options;
use crate::engine::panics;
use crate::engine::state::LeaseInner;
use crate::engine::state::status::LeaseState;
use crate::engine::{Command, Engine};
use crate::lease::Lease;

/// A term of leadership. Dropping it resigns.
///
/// The term ends before its lease by a second clock-drift margin (one percent of the TTL plus 2 ms), so the
/// next leader starts after it has ended. If renewals fail, [`cancelled`](Self::cancelled) fires first. The
/// term then never recovers, even if a later renewal succeeds, because the leader has already begun to shut
/// down.
#[must_use = "dropping a term resigns immediately"]
pub struct Term {
    shared: Arc<LeaseInner>,
    /// The lease to release. `None` in the view that [`Election::lead`](crate::Election::lead) passes to its
    /// closure.
    lease: Option<Lease>,
    client: Arc<Client>,
    warned: CancellationToken,
    ended: CancellationToken,
}

impl Term {
    /// Returns the term's lease, or nothing for a view.
    pub(crate) fn leases(&self) -> Vec<&Lease> {
        self.lease.iter().collect()
    }

    pub(crate) fn begin(lease: Lease, client: &Arc<Client>) -> Result<Self> {
        // Losing the lease ends the term even if the task below does not run.
        let lost = lease.cancelled();
        let warned = lost.child_token();
        let ended = lost.child_token();
        let shared = lease.shared().clone();
        let parts = (shared.clone(), (warned.clone(), ended.clone()));
        let drive = |engine: Rc<Engine>| drive(engine, parts.0, parts.1).boxed_local();
        client.send(Command::Run(Box::new(drive)))?;
        Ok(Self { shared, lease: Some(lease), client: client.clone(), warned, ended })
    }

    /// Returns a view of this term that does not own the lease.
    pub(crate) fn view(&self) -> Self {
        let Self { shared, lease: _, client, warned, ended } = self;
        Self {
            shared: shared.clone(),
            lease: None,
            client: client.clone(),
            warned: warned.clone(),
            ended: ended.clone(),
        }
    }

    pub(crate) fn client(&self) -> &Arc<Client> {
        &self.client
    }

    /// Returns the election's name, including its namespace.
    #[must_use]
    pub fn name(&self) -> &LockName {
        &self.shared.name
    }

    /// Returns the fencing token, which is higher than that of every earlier term. It stays readable after
    /// the term ends, for logging.
    #[must_use]
    pub fn token(&self) -> Token {
        self.shared.token()
    }

    /// Returns the leader's public ID: `host/pid/tag`.
    #[must_use]
    pub fn owner_id(&self) -> &str {
        self.shared.terms.owner_id()
    }

    /// Returns the time until the term ends if no further renewal succeeds, or zero if it has ended.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        if self.shared.is_forked() || self.ended.is_cancelled() { Duration::ZERO } else { left(&self.shared) }
    }

    /// Returns the fencing token if the term is still valid.
    ///
    /// This does not contact the store. Call it before each critical step, and send the token with the write.
    ///
    /// # Errors
    ///
    /// Returns [`Lost`] if the term has ended. This is permanent.
    pub fn check(&self) -> Result<Token, Lost> {
        let token = self.shared.check()?;
        if self.remaining().is_zero() {
            // A renewal that completes concurrently must not revive the term.
            self.warned.cancel();
            self.ended.cancel();
            return Err(Lost::new(LostReason::Expired));
        }
        Ok(token)
    }

    /// Returns a token that is cancelled when the leader should shut down: renewals are failing and expiry is
    /// near, or the lease is lost. All work must stop before the term [ends](Self::ends).
    #[must_use]
    pub fn cancelled(&self) -> CancellationToken {
        if self.shared.is_forked() { self.shared.cancelled() } else { self.warned.clone() }
    }

    /// Waits until the leader should shut down, which is when [`cancelled`](Self::cancelled) fires. Suitable for `select!`.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn until_cancelled(&self) {
        self.cancelled().cancelled_owned().await;
    }

    /// Waits until the term ends and returns the reason. Suitable for `select!`.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn ends(&self) -> Lost {
        if !self.shared.is_forked() {
            self.ended.cancelled().await;
        }
        Lost::new(self.shared.reason().unwrap_or(LostReason::Expired))
    }

    /// Resigns and waits for the store to acknowledge it. Inside the closure of
    /// [`Election::lead`](crate::Election::lead), it returns immediately and cancels the closure.
    ///
    /// # Errors
    ///
    /// Same as [`Lease::release`].
    ///
    /// # Cancel safety
    ///
    /// Same as [`Lease::release`].
    pub async fn resign(self) -> Result<()> {
        let Self { shared: _, lease, client: _, warned, ended } = self;
        warned.cancel();
        ended.cancel();
        match lease {
            Some(lease) => lease.release().await,
            None => Ok(()),
        }
    }
}

impl fmt::Debug for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Term")
            .field("name", self.name())
            .field("token", &self.token())
            .field("cancelled", &self.warned.is_cancelled())
            .field("remaining", &self.remaining())
            .finish_non_exhaustive()
    }
}

/// Returns the time left in the term: the lease's remaining time minus a second drift margin.
fn left(shared: &LeaseInner) -> Duration {
    if fault!("term_outlives_lease") {
        return Duration::MAX;
    }
    shared.remaining().saturating_sub(options::margin(shared.ttl()))
}

/// Drives a term's cancellation tokens. Cancels `warned` when the lease becomes endangered, and `ended` one
/// drift margin before the lease expires.
async fn drive(
    engine: Rc<Engine>,
    shared: Arc<LeaseInner>,
    (warned, ended): (CancellationToken, CancellationToken),
) {
    let mut status = shared.status();
    let clock = &engine.clock;
    let stop = loop {
        let held = status.borrow_and_update().state == LeaseState::Held;
        let stop = clock.now().after(left(&shared));
        if !held || stop <= clock.now() || ended.is_cancelled() {
            break stop;
        }
        tokio::select! {
            // The shared state owns the sender, so this completes only on a status update. A clock jump also
            // causes one.
            _ = status.changed() => {}
            // The leader of a closed client should stop, even if its lease is renewed until then.
            () = engine.closing.cancelled(), if !warned.is_cancelled() => {
                panics::contain(|| warned.cancel());
            }
            () = clock.sleep_until(stop) => {}
        }
    };
    panics::contain(|| warned.cancel());
    tokio::select! {
        _ = status.wait_for(|status| status.reason.is_some()) => {}
        () = clock.sleep_until(stop) => {}
        () = ended.cancelled() => {}
    }
    ended.cancel();
}
