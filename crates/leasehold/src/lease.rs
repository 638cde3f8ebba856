//! The lease, which is the guard of a held lock, and the operations that create, convert and transfer one.

pub(crate) mod acquire;
pub(crate) mod admin;
pub(crate) mod break_marker;
mod deadline;
mod marked;
pub(crate) mod outer;
pub(crate) mod refcount;
pub(crate) mod set;
pub mod sharing;
pub(crate) mod span;
pub mod stopping;
pub(crate) mod ticket;
pub(crate) mod transfer;
pub mod turns;
mod upgrade;

use std::fmt;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{join_all, select};
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{ConfigError, Error, LockName, Lost, LostReason, ReleaseMode, Result, Token, fault};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;
use tracing::Span;

use crate::client::Client;
use crate::engine::errors;
use crate::engine::options::parse_note;
use crate::engine::state::LeaseInner;
use crate::engine::state::caller::is_blocking_caller;
use crate::engine::state::status::LeaseState;
use crate::engine::{Command, Engine, ops};
use crate::lease::marked::EarlyEnd;
use crate::lease::refcount::{End, ScopeRef};
use crate::lease::sharing::Announcement;
use crate::lease::ticket::LeaseTicket;
use crate::mistakes::Mistake;

/// A held lock. The lease is renewed in the background and reports when it is lost. It is released by
/// [`release`](Lease::release) or on drop.
///
/// # Dropping
///
/// Dropping a lease releases it on the client's background thread, with or without a runtime. When `main`
/// returns or `exit` is called, the process waits up to 2 s for such releases. If the process ends in another
/// way, or with the lease still held, the store frees the lock after its TTL, or immediately if it learns of
/// the exit from the kernel.
///
/// `let _ = lock.acquire().await?` drops the lease immediately. Bind it to a named variable.
///
/// # After a fork
///
/// In the child process an inherited lease is already lost, and dropping it does nothing.
/// [`lost`](Lease::lost) returns immediately, and [`cancelled`](Lease::cancelled) returns a cancelled token.
/// A token that was obtained before the fork is not cancelled in the child.
///
/// ```
/// # leasehold::doc_test(async {
/// let client = leasehold::Leasehold::memory();
/// let lease = client.lock("reindex").acquire().await?;
/// assert_eq!(lease.check()?, lease.token());
/// lease.release().await?;
/// # Ok(()) });
/// ```
#[must_use = "dropping a lease releases it immediately"]
pub struct Lease {
    shared: Arc<LeaseInner>,
    client: Arc<Client>,
    released: bool,
    /// Whether dropping it only stops the renewals, because another process may count on the lease.
    pub(crate) keeps_on_drop: bool,
    /// Whether its release returns without the store's reply.
    pub(crate) releases_in_background: bool,
    extras: Option<Box<Extras>>,
}

/// The parts that most leases do not have.
struct Extras {
    /// The lease's share of a reentrant scope's reference count.
    scope_ref: Option<ScopeRef>,
    span: Span,
    /// Set while a job works under the lease of a script.
    announcement: Option<Announcement>,
    /// Set once the release has been sent with a marker.
    early_end: Option<EarlyEnd>,
    /// Set if a transaction owns the lease, and has only lent it.
    loan: Option<Loan>,
    /// How the borrowers have asked for the lock to end. A transaction's lease shares it with those that it lends.
    asked_end: Option<Arc<Mutex<End>>>,
}

struct Loan {
    /// Keeps the transaction's other blocks out.
    _turn: Arc<dyn Send + Sync>,
}

impl Extras {
    fn new(span: Span) -> Box<Self> {
        Box::new(Self {
            scope_ref: None,
            span,
            announcement: None,
            early_end: None,
            loan: None,
            asked_end: None,
        })
    }
}

/// Like [`check_all`], but first asks the store, which alone knows of a break. It waits only briefly for the answer, because
/// a valid lease needs none.
pub(crate) async fn confirm_all(leases: &[Lease]) -> Result<(), Lost> {
    const MAX_WAIT: Duration = Duration::from_secs(1);
    check_all(leases)?;
    let Some(shortest) = leases.iter().min_by_key(|lease| lease.remaining()) else { return Ok(()) };
    let renewals = Box::pin(join_all(leases.iter().map(Lease::renew_now)));
    let limit = Box::pin(shortest.client.sleep(MAX_WAIT.min(shortest.remaining() / 2)));
    select(renewals, limit).await;
    check_all(leases)
}

/// Fails if any of these leases is lost.
pub(crate) fn check_all<'a>(leases: impl IntoIterator<Item = &'a Lease>) -> Result<(), Lost> {
    leases.into_iter().try_for_each(|lease| lease.check().map(drop))
}

impl Lease {
    pub(crate) fn new(shared: Arc<LeaseInner>, client: Arc<Client>) -> Self {
        let span = span::lease_span(&shared);
        let extras = (!span.is_disabled()).then(|| Extras::new(span));
        Self { shared, client, released: false, keeps_on_drop: false, releases_in_background: false, extras }
    }

    /// Attaches this lease to a scope's reference count.
    pub(crate) fn with_scope_ref(mut self, scope_ref: ScopeRef) -> Self {
        self.extras().scope_ref = Some(scope_ref);
        self
    }

    fn extras(&mut self) -> &mut Extras {
        self.extras.get_or_insert_with(|| Extras::new(Span::none()))
    }

    /// Drops a borrowed lease, and waits until the script that owns it can see that.
    pub(crate) async fn give_back(mut self) {
        let announcement = self.extras.as_mut().and_then(|extras| extras.announcement.take());
        drop(self);
        if let Some(announcement) = announcement {
            announcement.withdraw().await;
        }
    }

    /// Returns whether another lease of its scope would keep the lock after its release.
    pub(crate) fn is_reentered(&self) -> bool {
        let scope_ref = self.extras.as_ref().and_then(|extras| extras.scope_ref.as_ref());
        scope_ref.is_some_and(|scope_ref| scope_ref.is_shared(&self.shared))
    }

    /// Makes its release follow what its borrowers have asked for, such as a cooldown.
    pub(crate) fn for_lending(mut self) -> Self {
        self.extras().asked_end = Some(Arc::new(Mutex::new(End::Release(ReleaseMode::Open))));
        self
    }

    /// Returns a handle whose release only ends its `turn`.
    pub(crate) fn lend(&self, turn: Arc<dyn Send + Sync>) -> Self {
        let mut lent = self.view();
        lent.extras().loan = Some(Loan { _turn: turn });
        lent.extras().asked_end = self.extras.as_ref().and_then(|extras| extras.asked_end.clone());
        lent
    }

    pub(crate) fn is_lent(&self) -> bool {
        self.extras.as_ref().is_some_and(|extras| extras.loan.is_some())
    }

    /// Fails if a transaction keeps the lease, because `action` would let another holder in before the commit.
    fn check_not_lent(&self, action: &str) -> Result<(), ConfigError> {
        if !self.is_lent() {
            return Ok(());
        }
        let advice = format!("to {action} it, take it outside the work, or add without_db()");
        Err(Mistake::ReleasedBeforeCommit.refusal(&[("name", self.name().as_str()), ("advice", &advice)]))
    }

    fn take_scope_ref(&mut self) -> Option<ScopeRef> {
        self.extras.as_mut()?.scope_ref.take()
    }

    pub(crate) fn shared(&self) -> &Arc<LeaseInner> {
        &self.shared
    }

    pub(crate) fn client(&self) -> &Arc<Client> {
        &self.client
    }

    /// Returns the shared state and registers it with the expiry timer, for callers that wait for a state
    /// change.
    fn listen(&self) -> &LeaseInner {
        self.client.watch_expiry(&self.shared);
        &self.shared
    }

    /// Returns a non-owning view of this lease. Dropping the view releases nothing.
    pub(crate) fn view(&self) -> Self {
        Self {
            shared: self.shared.clone(),
            client: self.client.clone(),
            released: true,
            keeps_on_drop: false,
            releases_in_background: self.releases_in_background,
            extras: None,
        }
    }

    /// Decrements the scope's reference count. Returns how to end the lock if this was its last lease.
    fn leave(&mut self, mut end: End) -> Option<End> {
        if let Some(asked) = self.extras.as_ref().and_then(|extras| extras.asked_end.as_ref()) {
            let mut asked = asked.lock().ignore_poison();
            end = asked.clone().and(end);
            asked.clone_from(&end);
        }
        if self.is_lent() {
            return None;
        }
        match self.take_scope_ref() {
            Some(scope_ref) => scope_ref.leave(&self.shared, end),
            None => Some(end),
        }
    }

    /// Drops this lease without releasing its lock, which has been transferred. The scope can no longer
    /// re-enter it.
    pub(crate) fn forget(mut self) {
        self.released = true;
        if let Some(scope_ref) = self.take_scope_ref() {
            scope_ref.forget(&self.shared);
        }
    }

    /// Returns the lock name, including its namespace.
    #[must_use]
    pub fn name(&self) -> &LockName {
        &self.shared.name
    }

    /// Returns the fencing token. An [`upgrade`](Self::upgrade) changes it.
    ///
    /// The token stays readable after the lease is lost, for logging. Before a write, use
    /// [`check`](Self::check) instead.
    #[must_use]
    pub fn token(&self) -> Token {
        self.shared.token()
    }

    /// Returns the holder's public ID: `host/pid/tag`.
    #[must_use]
    pub fn owner_id(&self) -> &str {
        self.shared.terms.owner_id()
    }

    /// Returns the requested TTL.
    #[must_use]
    pub fn ttl(&self) -> Duration {
        self.shared.ttl()
    }

    /// Returns the time until expiry if no further renewal succeeds, or until the [deadline](Self::set_deadline) if that
    /// is earlier, or zero if the lease is lost. Uses the boot clock, which keeps running while the machine is
    /// suspended.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.shared.remaining()
    }

    /// Returns whether the lease is held, endangered or lost.
    #[must_use]
    pub fn state(&self) -> LeaseState {
        self.shared.state()
    }

    /// Returns the fencing token if the lease is still valid.
    ///
    /// This checks the local deadline and does not contact the store. Call it before each critical step, and
    /// send the token with the write.
    ///
    /// # Errors
    ///
    /// Returns [`Lost`] if the lease is lost. A loss is permanent, even if the store keeps the lease a little
    /// longer.
    pub fn check(&self) -> Result<Token, Lost> {
        self.shared.check()
    }

    /// Ensures that the lease is valid for at least `min_validity`, renewing it if necessary.
    ///
    /// # Errors
    ///
    /// - [`Error::Lost`] if the lease is lost.
    /// - [`Error::Store`] if the renewal failed. The lease is still valid for
    ///   [`remaining`](Self::remaining).
    /// - [`Error::Config`] if the TTL or the deadline is too short for `min_validity`.
    ///
    /// # Cancel safety
    ///
    /// The renewal continues in the background.
    pub async fn ensure(&self, min_validity: Duration) -> Result<()> {
        self.check()?;
        if self.remaining() >= min_validity {
            return Ok(());
        }
        if let Some(left) = self.deadline().filter(|left| *left < min_validity) {
            let message =
                format!("cannot ensure {min_validity:?} of validity: the deadline is in {left:.1?}");
            return Err(ConfigError::new(message).help("move the lease's deadline first").into());
        }
        self.renew_now().await?;
        self.check()?;
        let remaining = self.remaining();
        if remaining >= min_validity {
            return Ok(());
        }
        // The store may grant less than the requested TTL.
        let message = format!(
            "cannot ensure {min_validity:?} of validity: with a TTL of {:?}, a renewal gave {remaining:.1?}",
            self.shared.ttl()
        );
        Err(ConfigError::new(message).help("acquire the lock with a longer TTL").into())
    }

    /// Has the watchdog make one renewal now, and returns its result.
    pub(crate) async fn renew_now(&self) -> Result<()> {
        let (reply, response) = oneshot::channel();
        self.client.send(Command::Ensure { lease: self.shared.clone(), reply })?;
        response.await.map_err(|_| errors::client_closed())?
    }

    /// Waits until the lease is lost and returns the reason. Suitable for `select!`.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn lost(&self) -> Lost {
        let mut status = self.listen().status();
        // The shared state owns the sender, so only a loss ends this wait.
        let reason =
            status.wait_for(|status| status.reason.is_some()).await.ok().and_then(|status| status.reason);
        Lost::new(reason.unwrap_or(LostReason::Expired))
    }

    /// Waits until the lease is endangered (renewals are failing and expiry is near) or lost. Use this to
    /// start a graceful shutdown.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn endangered(&self) {
        let mut status = self.listen().status();
        drop(status.wait_for(|status| status.state != LeaseState::Held).await);
    }

    /// Waits for the next renewal or state change, for example to update a countdown to expiry.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect. Changes between two calls are not reported; read
    /// [`remaining`](Self::remaining) and [`state`](Self::state) to see them.
    pub async fn changed(&self) {
        let mut status = self.listen().status();
        drop(status.changed().await);
    }

    /// Returns a cancellation token that is cancelled when the lease is lost.
    #[must_use]
    pub fn cancelled(&self) -> CancellationToken {
        self.listen().cancelled()
    }

    /// Releases the lease and waits for the store to acknowledge it, unless the lock has the option
    /// [`release_in_background`](crate::Lock::release_in_background).
    ///
    /// # Errors
    ///
    /// - [`Error::Lost`] if the lease had already ended, so another holder may have run
    ///   concurrently.
    /// - [`Error::Store`] if the store did not respond in time. The release is retried
    ///   in the background until the lease expires.
    ///
    /// # Cancel safety
    ///
    /// The release continues in the background.
    pub async fn release(self) -> Result<()> {
        self.release_as(ReleaseMode::Open).await
    }

    /// Marks the lease as unused, so releasing it skips the [`at_least`](crate::Lock::at_least) cooldown.
    pub fn unused(self) -> Self {
        self.shared.mark_unused();
        self
    }

    /// Releases the lease and starts a cooldown of `duration`, during which no client, including this one,
    /// can acquire the lock. Other clients see `note` as the reason.
    ///
    /// # Errors
    ///
    /// Same as [`release`](Self::release). Also fails if the note is invalid.
    ///
    /// # Cancel safety
    ///
    /// Same as [`release`](Self::release).
    pub async fn release_with_cooldown(self, duration: Duration, note: &str) -> Result<()> {
        let note = parse_note(note)?;
        let mode = if duration.is_zero() {
            ReleaseMode::Open
        } else {
            ReleaseMode::Closed { lasting: duration, note }
        };
        self.release_as(mode).await
    }

    async fn release_as(mut self, mode: ReleaseMode) -> Result<()> {
        self.released = true;
        if self.shared.is_forked() {
            return Err(Lost::new(LostReason::Forked).into());
        }
        if let Some(early_end) = self.extras.as_mut().and_then(|extras| extras.early_end.take()) {
            return early_end.release().await;
        }
        // Check now, so that a lease that expired unnoticed is not reported as released successfully.
        let validity = self.shared.check();
        let mode = match self.leave(End::Release(mode)) {
            Some(End::Release(mode)) => mode,
            Some(End::Keep) => {
                self.stop_renewing();
                return validity.map(drop).map_err(Into::into);
            }
            None => return validity.map(drop).map_err(Into::into),
        };
        // A holder that asks for a cooldown may have left work behind.
        let has_stopped = mode == ReleaseMode::Open;
        let released = self.send_release(mode, validity).await;
        if has_stopped && let Err(Error::Lost(lost)) = &released {
            self.report_stopped(lost);
        }
        released
    }

    /// Opens the lock if this loss was a break, which keeps it closed until the holder has stopped.
    fn report_stopped(&self, lost: &Lost) {
        // A break counts as forgotten until its marker has been read.
        if matches!(lost.reason, LostReason::Broken | LostReason::StoreForgot) {
            stopping::report_stopped_later(&self.client, self.name().clone(), self.token());
        }
    }

    /// `validity` is the result of the lease's last check.
    async fn send_release(&self, mode: ReleaseMode, validity: Result<Token, Lost>) -> Result<()> {
        if self.releases_in_background {
            let sent = self.client.release_lease(&self.shared, mode, false);
            validity?;
            return sent.map(drop);
        }
        let blocking = is_blocking_caller().await;
        let direct =
            (blocking && mode == ReleaseMode::Open).then(|| self.client.release_direct(&self.shared));
        let response = match direct.flatten() {
            // A loss matters more to the caller than a closed client.
            None => self
                .client
                .release_lease(&self.shared, mode, true)
                .map_err(|error| validity.clone().map_or_else(Into::into, |_| error))?,
            response => response,
        };
        let Some(response) = response else { return Ok(()) };
        let response = response.await.map_err(|_| errors::client_closed())?;
        validity?;
        response
    }

    /// Returns a ticket with which another client or process can [resume](crate::Leasehold::resume) this
    /// lease. Both may use the lease while both renew it. A release by one frees the lock at once, and the other finds out
    /// only at its next renewal. If that may still be at work, [release with a cooldown](Self::release_with_cooldown) of one TTL.
    /// For the same reason, the exit of a process does not release a lease that has a ticket.
    ///
    /// # Errors
    ///
    /// Returns an error if the lease is lost.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn ticket(&self) -> Result<LeaseTicket> {
        self.check()?;
        let shared = self.shared.clone();
        let read = move |engine: Rc<Engine>| {
            async move {
                drop(ops::transfer::persist(&engine, &shared).await);
                engine.watchdog.update(&shared, |renewal| renewal.has_ticket = true);
                engine.watchdog.credentials(&shared)
            }
            .boxed_local()
        };
        let (claim, tenure) = self.client.on_engine(read).await?.ok_or(Lost::new(LostReason::Released))?;
        Ok(LeaseTicket { claim, tenure, transferring: false })
    }

    /// Stops renewing the lease without releasing it. It expires at the end of its TTL unless a client
    /// [resumes](crate::Leasehold::resume) it. On SQLite it also ends with this process, unless the client is
    /// [detached](crate::Builder::detached).
    ///
    /// In a [scope](crate::Scope), this takes effect when the scope's last lease on the lock ends.
    pub fn keep(mut self) {
        self.released = true;
        if self.leave(End::Keep).is_some() {
            self.stop_renewing();
        }
    }

    /// Like [`keep`](Self::keep), for a detached lease whose claim nobody sends again. Returns whether it is a direct
    /// claim that the engine has never seen, and so is still fresh.
    pub(crate) fn keep_fresh(mut self) -> bool {
        if self.client.shared.inbox.remove(&self.shared).is_none() {
            self.keep();
            return false;
        }
        self.released = true;
        self.note_kept();
        self.shared.end(LostReason::Released);
        true
    }

    fn note_kept(&self) {
        if self.owner_id() == self.client.shared.owner.id() {
            self.client.has_kept_lease.store(true, Ordering::Relaxed);
        }
    }

    fn stop_renewing(&self) {
        self.note_kept();
        // A closed client has already stopped renewing.
        drop(self.client.send(Command::Keep { lease: self.shared.clone() }));
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if let Some(extras) = &self.extras {
            span::record_end(&extras.span, &self.shared, self.released);
        }
        if self.released || self.shared.is_forked() || fault!("no_release_on_drop") {
            return;
        }
        match self.leave(if self.keeps_on_drop { End::Keep } else { End::Release(ReleaseMode::Open) }) {
            // A closed client has already released what it could.
            Some(End::Release(mode)) => {
                if mode == ReleaseMode::Open
                    && self.shared.is_gone()
                    && let Err(lost) = self.shared.check()
                {
                    self.report_stopped(&lost);
                }
                drop(self.client.release_lease(&self.shared, mode, false));
            }
            Some(End::Keep) => self.stop_renewing(),
            None => {}
        }
    }
}

impl fmt::Debug for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lease")
            .field("name", self.name())
            .field("token", &self.token())
            .field("state", &self.state())
            .field("remaining", &self.remaining())
            .finish_non_exhaustive()
    }
}
