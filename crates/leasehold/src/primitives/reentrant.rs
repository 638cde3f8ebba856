//! Reentrant locking. A scope is an explicit owner identity that reference-counts the locks it holds.

use std::fmt;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{Either, select};
use leasehold_core::{LockName, Result};

use crate::client::{Client, Leasehold};
use crate::engine::options::AcquireOptions;
use crate::engine::state::caller::ScopeId;
use crate::lease::Lease;
use crate::lease::acquire::Acquire;
use crate::lease::refcount::{ScopeState, ScopedAcquire};
use crate::primitives::mutex::Lock;

/// An owner identity for reentrant locking: a scope can acquire a lock that it already holds.
///
/// Plain locks are not reentrant, and async tasks have no thread ID to identify the owner by. Instead, pass a
/// scope along and acquire locks through it. A scope is cheap to clone and can be sent to other tasks and
/// threads.
///
/// - Acquiring a lock that the scope holds immediately returns another [`Lease`] with the same token, without
///   contacting the store. The lock is released when the last of these leases is released or dropped.
/// - These leases are lost together. A lost lock is not re-entered: the next acquire goes to the store and
///   gets a new token.
/// - If tasks of one scope race for the first acquire, they share the winner's lease.
/// - A scope and its clones are *one* holder, also of a semaphore. Tasks that must exclude each other need separate
///   scopes, or none.
/// - The first acquire sets the TTL, note and other options; later options are ignored while the lock is
///   held. If a later acquire asks for more (a longer `ttl`, `at_least` or `lock_delay`, a shorter
///   `max_hold`, or `anchored`), the client warns with
///   [`Event::OptionsIgnored`](crate::Event::OptionsIgnored).
/// - An exclusive lease also satisfies a shared acquire. The reverse could deadlock two readers, so it fails
///   with [`Error::Config`](crate::Error::Config) and [`Code::GROW`](crate::Code::GROW).
///
/// Where possible, pass `&Lease` to the code that needs the lock instead, so that the compiler checks it.
///
/// ```
/// # leasehold::doc_test(async {
/// use leasehold::{Result, Scope};
///
/// async fn charge(me: &Scope) -> Result<()> {
///     let again = me.lock("customer:7").acquire().await?; // reentrant: no deadlock, no round trip
///     println!("charged under token {}", again.check()?);
///     again.release().await
/// }
///
/// let client = leasehold::Leasehold::memory();
/// let me = client.scope("request-8c1f");
/// let lease = me.lock("customer:7").acquire().await?;
/// charge(&me).await?;
/// lease.check()?; // still held
/// lease.release().await
/// # });
/// ```
#[derive(Clone)]
pub struct Scope {
    client: Leasehold,
    inner: Arc<ScopeState>,
}

impl Scope {
    /// Returns a handle to the lock `name` that is acquired through this scope.
    pub fn lock(&self, name: impl AsRef<str>) -> Lock {
        self.client.lock(name).within(self)
    }

    /// Returns the label that identifies this scope in reports and logs.
    #[must_use]
    pub fn label(&self) -> &str {
        &self.inner.label
    }

    /// Returns the scope's identity. Its address is unique while it holds or waits for a lock.
    pub(super) fn id(&self) -> ScopeId {
        ScopeId { id: Arc::as_ptr(&self.inner).addr(), label: self.inner.label.clone() }
    }

    /// Returns whether the scope has a valid lease of the lock with this full name.
    pub(crate) fn holds(&self, client: &Client, name: &LockName) -> bool {
        self.inner.holds(client, name)
    }

    /// Acquires a lock through this scope. All acquire methods of a scoped lock call this.
    pub(crate) async fn acquire(
        &self,
        client: &Arc<Client>,
        options: Arc<AcquireOptions>,
        wait: Option<Duration>,
        identify_holder: bool,
    ) -> Result<Lease> {
        let scoped = ScopedAcquire::new(&self.inner, client, options.name.clone());
        let acquire =
            Acquire::new(client.clone(), options.clone(), wait, identify_holder).in_scope(self.id()).one();
        // The acquire does nothing until polled, and then waits in the local queue. The scope's first waiter
        // gets the grant, and the others join its lease.
        let mut acquire = pin!(acquire);
        loop {
            let mut granted = pin!(scoped.granted.notified());
            // Register before checking, so that a grant between the check and the wait is not missed.
            granted.as_mut().enable();
            if let Some(lease) = scoped.join(&options)? {
                return Ok(lease);
            }
            match select(acquire.as_mut(), granted).await {
                Either::Left((lease, _)) => return scoped.admit(lease?, options),
                Either::Right(((), _)) => {}
            }
        }
    }
}

impl Leasehold {
    /// Creates a scope for reentrant locking. `label` identifies it in reports.
    ///
    /// Each call creates a distinct identity, even with the same label. Clone the scope to share it.
    pub fn scope(&self, label: impl AsRef<str>) -> Scope {
        let inner = ScopeState::new(label.as_ref());
        Scope { client: self.clone(), inner: Arc::new(inner) }
    }
}

impl Lock {
    /// Acquires this lock through `scope`, which makes it reentrant within that scope.
    ///
    /// ```
    /// # leasehold::doc_test(async {
    /// # let client = leasehold::Leasehold::memory();
    /// let me = client.scope("nightly");
    /// let lock = client.lock("stock").within(&me);
    /// let first = lock.acquire().await?;
    /// let second = lock.acquire().await?;
    /// assert_eq!(first.token(), second.token());
    /// # Ok(()) });
    /// ```
    pub fn within(mut self, scope: &Scope) -> Self {
        self.scope = Some(scope.clone());
        self
    }
}

impl fmt::Debug for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scope").field("label", &self.label()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
