//! The leases of a multi-lock.

use std::fmt;
use std::rc::Rc;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{join_all, select_all, try_join_all};
use leasehold_core::{LockName, Lost, Result, Token};
use tokio_util::sync::CancellationToken;

use crate::client::Client;
use crate::engine::state::status::LeaseState;
use crate::engine::{Command, Engine};
use crate::lease::Lease;

/// The leases on a set of locks, each renewed in the background.
///
/// If one lease is lost, the set counts as lost. The other leases stay held until the set is released by
/// [`release`](LeaseSet::release) or on drop.
///
/// # Dropping
///
/// As with a [`Lease`], dropping the set releases all its leases in the background.
///
/// ```
/// # leasehold::doc_test(async {
/// # let client = leasehold::Leasehold::memory();
/// let both = client.lock_all(["account:17", "account:42"]).acquire().await?;
/// both.check()?;
/// for (name, token) in both.tokens() {
///     println!("{name}: write under {token}");
/// }
/// both.release().await
/// # });
/// ```
#[must_use = "dropping the leases releases them immediately"]
pub struct LeaseSet {
    client: Arc<Client>,
    namespace: Arc<str>,
    /// Sorted by name.
    leases: Vec<Lease>,
    cancelled: OnceLock<CancellationToken>,
}

impl LeaseSet {
    pub(crate) fn new(client: Arc<Client>, namespace: Arc<str>, leases: Vec<Lease>) -> Self {
        Self { client, namespace, leases, cancelled: OnceLock::new() }
    }

    pub(crate) fn client(&self) -> &Arc<Client> {
        &self.client
    }

    /// Returns the fencing token for `name`, spelled as it was passed to
    /// [`lock_all`](crate::Leasehold::lock_all), or `None` if it is not in the set. Each lock has its own
    /// token, which stays readable after a loss.
    #[must_use]
    pub fn token_of(&self, name: impl AsRef<str>) -> Option<Token> {
        let name = LockName::parse(name.as_ref()).and_then(|name| name.within(&self.namespace)).ok()?;
        let index = self.leases.binary_search_by(|lease| lease.name().cmp(&name)).ok()?;
        Some(self.leases[index].token())
    }

    /// Returns each lock's name, including its namespace, and its fencing token, in byte order of the names.
    pub fn tokens(&self) -> impl Iterator<Item = (&LockName, Token)> {
        self.leases.iter().map(|lease| (lease.name(), lease.token()))
    }

    /// Returns the leases in byte order of their names, for example to find which one was lost.
    pub fn leases(&self) -> &[Lease] {
        &self.leases
    }

    /// Splits the set into independent leases, in byte order of their names.
    pub fn into_leases(self) -> Vec<Lease> {
        self.leases
    }

    /// Checks that all leases are still valid. Like [`Lease::check`], it does not contact the store. Call it
    /// before each critical step.
    ///
    /// # Errors
    ///
    /// Returns [`Lost`] if any lease is lost. A loss is permanent.
    pub fn check(&self) -> Result<(), Lost> {
        self.leases.iter().try_for_each(|lease| lease.check().map(drop))
    }

    /// Returns the time until the first lease expires if no further renewal succeeds, or zero if one is lost.
    /// Uses the boot clock.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.leases.iter().map(Lease::remaining).min().unwrap_or_default()
    }

    /// Returns the worst state of any lease in the set: lost, endangered or held.
    #[must_use]
    pub fn state(&self) -> LeaseState {
        let states = self.leases.iter().map(Lease::state);
        states.fold(LeaseState::Held, |worst, state| match (worst, state) {
            (LeaseState::Lost, _) | (_, LeaseState::Lost) => LeaseState::Lost,
            (LeaseState::Endangered, _) | (_, LeaseState::Endangered) => LeaseState::Endangered,
            (LeaseState::Held, LeaseState::Held) => LeaseState::Held,
        })
    }

    /// Ensures that every lease is valid for at least `min_validity`. Renews those that are not, in one
    /// request if possible.
    ///
    /// # Errors
    ///
    /// Returns the first error from [`Lease::ensure`].
    ///
    /// # Cancel safety
    ///
    /// The renewals continue in the background.
    pub async fn ensure(&self, min_validity: Duration) -> Result<()> {
        self.check()?;
        try_join_all(self.leases.iter().map(|lease| lease.ensure(min_validity))).await.map(drop)
    }

    /// Waits until any lease is lost and returns the reason. Suitable for `select!`.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn lost(&self) -> Lost {
        // `select_all` cannot panic: a set is never empty.
        select_all(self.leases.iter().map(|lease| lease.lost().boxed())).await.0
    }

    /// Returns a cancellation token that is cancelled when any lease is lost or the set is released.
    #[must_use]
    pub fn cancelled(&self) -> CancellationToken {
        if self.check().is_err() {
            // Use a new token: the shared one is never cancelled in a forked child.
            let token = CancellationToken::new();
            token.cancel();
            return token;
        }
        let watched = || {
            // All leases have the same TTL, so the first one's expiry stands in for the set's while the
            // engine is blocked.
            let token = self.leases.first().map(|lease| lease.cancelled().child_token()).unwrap_or_default();
            let ends: Vec<_> = self.leases.iter().map(Lease::cancelled).collect();
            let cancel = token.clone();
            let watch = move |_: Rc<Engine>| {
                let watch = async move {
                    select_all(ends.iter().map(|end| end.cancelled().boxed())).await;
                    cancel.cancel();
                };
                watch.boxed_local()
            };
            if self.client.send(Command::Run(Box::new(watch))).is_err() {
                // The client is closed or was inherited through a fork, so the leases are not renewed.
                token.cancel();
            }
            token
        };
        self.cancelled.get_or_init(watched).clone()
    }

    /// Releases all the leases and waits for the store to acknowledge them.
    ///
    /// # Errors
    ///
    /// Returns the first error from [`Lease::release`]. The other leases are still released.
    ///
    /// # Cancel safety
    ///
    /// The releases continue in the background.
    pub async fn release(self) -> Result<()> {
        let Self { client: _, namespace: _, leases, cancelled: _ } = self;
        join_all(leases.into_iter().map(Lease::release)).await.into_iter().collect()
    }
}

impl fmt::Debug for LeaseSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(&self.leases).finish()
    }
}
