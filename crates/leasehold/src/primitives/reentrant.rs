//! Reentrant locking. A scope is an explicit owner identity that reference-counts the locks it holds.

use std::collections::HashMap;
use std::fmt;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::future::{Either, select};
use leasehold_core::{Code, ConfigError, LockMode, LockName, ReleaseMode, Result, fault};
use tokio::sync::Notify;

use crate::acquire::Acquire;
use crate::client::{Client, Leasehold};
use crate::event::Event;
use crate::hold::Hold;
use crate::lease::Lease;
use crate::lock::Lock;
use crate::nesting::ScopeMark;
use crate::terms::Terms;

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
/// - A scope counts as *one* holder, also of a semaphore. Tasks that must exclude each other need separate
///   scopes, or none.
/// - The first acquire sets the TTL, note and other options; later options are ignored while the lock is
///   held. If a later acquire asks for more (a longer `ttl`, `at_least` or `lock_delay`, a shorter
///   `max_hold`, or `anchored`), the client warns with [`Event::OptionsIgnored`].
/// - An exclusive lease also satisfies a shared acquire. The reverse could deadlock two readers, so it fails
///   with [`Error::Config`](crate::Error::Config) and [`Code::GROW`].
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
    inner: Arc<Inner>,
}

/// State shared by all clones of a scope.
pub(crate) struct Inner {
    label: Arc<str>,
    places: Mutex<HashMap<Key, Place>>,
}

/// A client's address and a lock name. The address stays valid because each lease and `Visit` keeps the
/// client alive.
type Key = (usize, LockName);

/// A scope's entry for one lock. It exists while the lock is held or being acquired.
#[derive(Default)]
struct Place {
    held: Option<Held>,
    visitors: usize,
    moved: Arc<Notify>,
}

/// A lock that the scope holds.
struct Held {
    hold: Arc<Hold>,
    /// The options of the first acquire.
    terms: Arc<Terms>,
    /// The number of leases that share the hold.
    count: usize,
    /// How the last lease will end the hold.
    end: End,
}

/// How the last lease of a scope ends the hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum End {
    /// Release the lock.
    GiveBack(ReleaseMode),
    /// Let the lock expire, because one of the leases was [kept](Lease::keep).
    Keep,
}

impl End {
    /// Merges two end modes. `Keep` wins over a cooldown, and a longer cooldown over a shorter one or none.
    fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Keep, _) | (_, Self::Keep) => Self::Keep,
            (Self::GiveBack(a), Self::GiveBack(b)) => Self::GiveBack(match (a, b) {
                (ReleaseMode::Closed { lasting: a, .. }, ReleaseMode::Closed { lasting: b, note })
                    if b > a =>
                {
                    ReleaseMode::Closed { lasting: b, note }
                }
                (ReleaseMode::Open, b) => b,
                (a, _) => a,
            }),
        }
    }
}

impl Inner {
    fn places(&self) -> MutexGuard<'_, HashMap<Key, Place>> {
        // Poisoning is harmless: every update completes before anything can panic.
        self.places.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A lease's share of its scope's reference count.
pub(crate) struct Counted {
    scope: Arc<Inner>,
    key: Key,
}

impl Counted {
    /// Decrements the reference count. Returns how to end the hold if this was its last lease.
    pub(crate) fn leave(&self, hold: &Hold, end: End) -> Option<End> {
        let mut places = self.scope.places();
        let Some(place) = places.get_mut(&self.key) else { return Some(end) };
        // A hold that was lost and has since been replaced is no longer counted.
        let Some(held) = place.held.as_mut().filter(|held| held.hold.id == hold.id) else { return Some(end) };
        held.end = held.end.clone().and(end);
        held.count -= 1;
        if held.count > 0 && !fault!("scope_forgets_count") {
            return None;
        }
        let held = place.held.take();
        if place.visitors == 0 {
            places.remove(&self.key);
        }
        held.map(|held| held.end)
    }

    /// Removes a transferred hold from the scope, so that it cannot be re-entered.
    pub(crate) fn forget(&self, hold: &Hold) {
        let mut places = self.scope.places();
        let Some(place) = places.get_mut(&self.key) else { return };
        if place.held.as_ref().is_some_and(|held| held.hold.id == hold.id) {
            place.held = None;
        }
        if place.held.is_none() && place.visitors == 0 {
            places.remove(&self.key);
        }
    }
}

/// An acquire in progress in a scope. It keeps the lock's entry alive.
struct Visit<'a> {
    scope: &'a Arc<Inner>,
    client: &'a Arc<Client>,
    key: Key,
    moved: Arc<Notify>,
}

impl<'a> Visit<'a> {
    fn new(scope: &'a Arc<Inner>, client: &'a Arc<Client>, name: LockName) -> Self {
        let key = (Arc::as_ptr(client).addr(), name);
        let mut places = scope.places();
        let place = places.entry(key.clone()).or_default();
        place.visitors += 1;
        let moved = place.moved.clone();
        drop(places);
        Self { scope, client, key, moved }
    }

    /// Returns another lease on the lock if the scope already holds it.
    fn join(&self, terms: &Terms) -> Result<Option<Lease>> {
        let hold = {
            let places = self.scope.places();
            let held = places.get(&self.key).and_then(|place| place.held.as_ref());
            held.map(|held| held.hold.clone())
        };
        // Check outside the mutex: detecting a loss wakes listeners, which may run arbitrary code.
        let Some(hold) = hold.filter(|hold| hold.check().is_ok()) else { return Ok(None) };
        let mut places = self.scope.places();
        let held = places.get_mut(&self.key).and_then(|place| place.held.as_mut());
        let Some(held) = held.filter(|held| held.hold.id == hold.id) else { return Ok(None) };
        // Use the current mode, since the lease may have been upgraded or downgraded.
        let share = hold.shape.share();
        if !covers(share, terms.share) {
            return Err(cannot_grow(&self.key.1, share, terms.share).into());
        }
        held.count += 1;
        let options = ignored_options(&held.terms, terms);
        drop(places);
        if !options.is_empty() {
            self.client.announce(&Event::OptionsIgnored { name: terms.name.clone(), options });
        }
        Ok(Some(self.lease(hold)))
    }

    /// Registers a newly granted lease with the scope.
    fn admit(&self, lease: Lease, terms: Arc<Terms>) -> Result<Lease> {
        // Two readers in one scope may be granted concurrently. The second releases its lease and joins the
        // first.
        if let Some(joined) = self.join(&terms)? {
            return Ok(joined);
        }
        let hold = lease.hold().clone();
        let held = Held { hold: hold.clone(), terms, count: 1, end: End::GiveBack(ReleaseMode::Open) };
        let before = {
            let mut places = self.scope.places();
            places.entry(self.key.clone()).or_default().held.replace(held)
        };
        drop(before);
        // Notify outside the mutex: a waker may poll its future inline.
        self.moved.notify_waiters();
        Ok(lease.counted(Counted { scope: self.scope.clone(), key: self.key.clone() }))
    }

    fn lease(&self, hold: Arc<Hold>) -> Lease {
        let counted = Counted { scope: self.scope.clone(), key: self.key.clone() };
        Lease::new(hold, self.client.clone()).counted(counted)
    }
}

impl Drop for Visit<'_> {
    fn drop(&mut self) {
        let mut places = self.scope.places();
        let Some(place) = places.get_mut(&self.key) else { return };
        place.visitors -= 1;
        if place.visitors == 0 && place.held.is_none() {
            places.remove(&self.key);
        }
    }
}

/// Returns whether the `held` mode satisfies a request for `wanted`.
fn covers(held: LockMode, wanted: LockMode) -> bool {
    held == LockMode::EXCLUSIVE || (held.of() == wanted.of() && held.take() >= wanted.take())
}

/// Returns the options in which a later acquire asks for more than the first.
fn ignored_options(first: &Terms, later: &Terms) -> Vec<&'static str> {
    let options = [
        ("ttl", later.ttl > first.ttl),
        ("at_least", later.aftermath.at_least > first.aftermath.at_least),
        ("lock_delay", later.aftermath.delay > first.aftermath.delay),
        ("max_hold", later.max_hold.is_some_and(|later| first.max_hold.is_none_or(|first| later < first))),
        ("anchored", later.anchored && !first.anchored),
    ];
    options.into_iter().filter_map(|(option, ignored)| ignored.then_some(option)).collect()
}

fn cannot_grow(name: &LockName, held: LockMode, wanted: LockMode) -> ConfigError {
    let help = if held == LockMode::UPGRADEABLE {
        "upgrade the lease that the scope holds instead of acquiring another"
    } else {
        "acquire it upgradeable, or in full, the first time; or release it and acquire it again"
    };
    let message = format!(
        "{name}: this scope holds the lock as {held} and cannot also acquire it as {wanted}: two such \
         scopes would deadlock"
    );
    ConfigError::new(message).code(Code::GROW).help(help)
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
    fn mark(&self) -> ScopeMark {
        ScopeMark { id: Arc::as_ptr(&self.inner).addr(), label: self.inner.label.clone() }
    }

    /// Acquires a lock through this scope. All acquire methods of a scoped lock call this.
    pub(crate) async fn acquire(
        &self,
        client: &Arc<Client>,
        terms: Arc<Terms>,
        wait: Option<Duration>,
        wants_busy: bool,
    ) -> Result<Lease> {
        let visit = Visit::new(&self.inner, client, terms.name.clone());
        let acquire = Acquire::new(client.clone(), terms.clone(), wait, wants_busy).of(self.mark());
        // The acquire does nothing until polled, and then waits in the local queue. The scope's first waiter
        // gets the grant, and the others join its lease.
        let mut acquire = pin!(acquire);
        loop {
            let mut moved = pin!(visit.moved.notified());
            // Register before checking, so that a grant between the check and the wait is not missed.
            moved.as_mut().enable();
            if let Some(lease) = visit.join(&terms)? {
                return Ok(lease);
            }
            match select(acquire.as_mut(), moved).await {
                Either::Left((lease, _)) => return visit.admit(lease?, terms),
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
        let inner = Inner { label: label.as_ref().into(), places: Mutex::default() };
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
    /// let (first, second) = (lock.acquire().await?, lock.acquire().await?);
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
