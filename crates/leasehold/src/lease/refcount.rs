//! Reference counts for reentrant locking: the leases of one scope share a lock, and the last one ends it.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{Code, ConfigError, LockMode, LockName, ReleaseMode, Result, fault};
use tokio::sync::Notify;

use crate::client::Client;
use crate::engine::options::AcquireOptions;
use crate::engine::state::LeaseInner;
use crate::lease::Lease;
use crate::mistakes::{Mistake, Situation};
use crate::telemetry::event::Event;

/// State shared by all clones of a scope.
pub(crate) struct ScopeState {
    pub(crate) label: Arc<str>,
    entries: Mutex<HashMap<Key, Entry>>,
}

/// A client's address and a lock name. The address stays valid because each lease and `ScopedAcquire` keeps
/// the client alive.
type Key = (usize, LockName);

/// A scope's entry for one lock. It exists while the lock is held or being acquired.
#[derive(Default)]
struct Entry {
    held: Option<Held>,
    acquiring: usize,
    granted: Arc<Notify>,
}

/// A lock that the scope holds.
struct Held {
    shared: Arc<LeaseInner>,
    /// The options of the first acquire.
    options: Arc<AcquireOptions>,
    /// The number of leases that share the lock.
    count: usize,
    /// How the last lease will end the lock.
    end: End,
}

/// How the last lease of a scope ends the lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum End {
    /// Release the lock.
    Release(ReleaseMode),
    /// Let the lock expire, because one of the leases was [kept](Lease::keep).
    Keep,
}

impl End {
    /// Merges two end modes. `Keep` wins over a cooldown, and a longer cooldown over a shorter one or none.
    pub(super) fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Keep, _) | (_, Self::Keep) => Self::Keep,
            (Self::Release(a), Self::Release(b)) => Self::Release(match (a, b) {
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

impl ScopeState {
    pub(crate) fn new(label: &str) -> Self {
        Self { label: label.into(), entries: Mutex::default() }
    }

    /// Returns the scope's lease of a lock, unless it is lost.
    fn valid_lease(&self, key: &Key) -> Option<Arc<LeaseInner>> {
        let shared = self.entries().get(key)?.held.as_ref()?.shared.clone();
        // Check outside the mutex: detecting a loss wakes listeners, which may run arbitrary code.
        shared.check().ok()?;
        Some(shared)
    }

    /// Returns whether the scope has a valid lease of this lock.
    pub(crate) fn holds(&self, client: &Client, name: &LockName) -> bool {
        self.valid_lease(&(client.id(), name.clone())).is_some()
    }

    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.entries().is_empty()
    }

    fn entries(&self) -> MutexGuard<'_, HashMap<Key, Entry>> {
        // Poisoning is harmless: every update completes before anything can panic.
        self.entries.lock().ignore_poison()
    }
}

/// A lease's share of its scope's reference count.
pub(crate) struct ScopeRef {
    scope: Arc<ScopeState>,
    key: Key,
}

impl ScopeRef {
    /// Decrements the reference count. Returns how to end the lock if this was its last lease.
    pub(crate) fn leave(&self, shared: &LeaseInner, end: End) -> Option<End> {
        let mut entries = self.scope.entries();
        let Some(entry) = entries.get_mut(&self.key) else { return Some(end) };
        // A lease that was lost and has since been replaced is no longer counted.
        let Some(held) = entry.held.as_mut().filter(|held| held.shared.id == shared.id) else {
            return Some(end);
        };
        held.end = held.end.clone().and(end);
        held.count -= 1;
        if held.count > 0 && !fault!("reentrant_count_ignored") {
            return None;
        }
        let held = entry.held.take();
        if entry.acquiring == 0 {
            entries.remove(&self.key);
        }
        held.map(|held| held.end)
    }

    /// Returns whether other leases of the scope share this one's lock.
    pub(crate) fn is_shared(&self, shared: &LeaseInner) -> bool {
        let entries = self.scope.entries();
        let held = entries.get(&self.key).and_then(|entry| entry.held.as_ref());
        held.is_some_and(|held| held.shared.id == shared.id && held.count > 1)
    }

    /// Removes a transferred lease from the scope, so that it cannot be re-entered.
    pub(crate) fn forget(&self, shared: &LeaseInner) {
        let mut entries = self.scope.entries();
        let Some(entry) = entries.get_mut(&self.key) else { return };
        if entry.held.as_ref().is_some_and(|held| held.shared.id == shared.id) {
            entry.held = None;
        }
        if entry.held.is_none() && entry.acquiring == 0 {
            entries.remove(&self.key);
        }
    }
}

/// An acquire in progress in a scope. It keeps the lock's entry alive.
pub(crate) struct ScopedAcquire<'a> {
    scope: &'a Arc<ScopeState>,
    client: &'a Arc<Client>,
    key: Key,
    pub(crate) granted: Arc<Notify>,
}

impl<'a> ScopedAcquire<'a> {
    pub(crate) fn new(scope: &'a Arc<ScopeState>, client: &'a Arc<Client>, name: LockName) -> Self {
        let key = (client.id(), name);
        let mut entries = scope.entries();
        let entry = entries.entry(key.clone()).or_default();
        entry.acquiring += 1;
        let granted = entry.granted.clone();
        drop(entries);
        Self { scope, client, key, granted }
    }

    /// Returns another lease on the lock if the scope already holds it.
    pub(crate) fn join(&self, options: &AcquireOptions) -> Result<Option<Lease>> {
        let Some(shared) = self.scope.valid_lease(&self.key) else { return Ok(None) };
        let mut entries = self.scope.entries();
        let held = entries.get_mut(&self.key).and_then(|entry| entry.held.as_mut());
        let Some(held) = held.filter(|held| held.shared.id == shared.id) else { return Ok(None) };
        // Use the current mode, since the lease may have been upgraded or downgraded.
        let mode = shared.mode();
        if !mode.covers(options.mode) {
            return Err(cannot_widen(&self.key.1, mode, options.mode).into());
        }
        let ignored = ignored_options(&held.options, options);
        if !ignored.is_empty() {
            let details = [("name", options.name.as_str()), ("options", &ignored.join(", "))];
            Mistake::ReentrantOptions
                .refuse(Situation::before_work(self.client.shared.is_strict), &details)?;
        }
        held.count += 1;
        drop(entries);
        if !ignored.is_empty() {
            self.client.emit(&Event::OptionsIgnored { name: options.name.clone(), options: ignored });
        }
        Ok(Some(self.lease(shared)))
    }

    /// Registers a newly granted lease with the scope.
    pub(crate) fn admit(&self, lease: Lease, options: Arc<AcquireOptions>) -> Result<Lease> {
        // Two readers in one scope may be granted concurrently. The second releases its lease and joins the
        // first.
        if let Some(joined) = self.join(&options)? {
            return Ok(joined);
        }
        let shared = lease.shared().clone();
        let held = Held { shared: shared.clone(), options, count: 1, end: End::Release(ReleaseMode::Open) };
        let before = {
            let mut entries = self.scope.entries();
            entries.entry(self.key.clone()).or_default().held.replace(held)
        };
        drop(before);
        // Notify outside the mutex: a waker may poll its future inline.
        self.granted.notify_waiters();
        Ok(lease.with_scope_ref(ScopeRef { scope: self.scope.clone(), key: self.key.clone() }))
    }

    fn lease(&self, shared: Arc<LeaseInner>) -> Lease {
        let scope_ref = ScopeRef { scope: self.scope.clone(), key: self.key.clone() };
        Lease::new(shared, self.client.clone()).with_scope_ref(scope_ref)
    }
}

impl Drop for ScopedAcquire<'_> {
    fn drop(&mut self) {
        let mut entries = self.scope.entries();
        let Some(entry) = entries.get_mut(&self.key) else { return };
        entry.acquiring -= 1;
        if entry.acquiring == 0 && entry.held.is_none() {
            entries.remove(&self.key);
        }
    }
}

/// Returns the options in which a later acquire asks for more than the first.
fn ignored_options(first: &AcquireOptions, later: &AcquireOptions) -> Vec<&'static str> {
    let ignored = [
        ("ttl", later.ttl > first.ttl),
        ("at_least", later.lock_delay.at_least > first.lock_delay.at_least),
        ("lock_delay", later.lock_delay.delay > first.lock_delay.delay),
        ("max_hold", later.max_hold.is_some_and(|later| first.max_hold.is_none_or(|first| later < first))),
        ("anchored", later.anchored && !first.anchored),
    ];
    ignored.into_iter().filter_map(|(option, ignored)| ignored.then_some(option)).collect()
}

fn cannot_widen(name: &LockName, held: LockMode, wanted: LockMode) -> ConfigError {
    let help = if held == LockMode::UPGRADEABLE {
        "upgrade the lease that the scope holds instead of acquiring another"
    } else if held.limit().is_some() && wanted.of() < held.of() {
        "acquire it with the lower limit the first time; or release it and acquire it again"
    } else {
        // Only Rust has upgradeable locks, and this hint reaches every language.
        "acquire it in full the first time, as a write lock or with all the permits that it needs; or release it and \
         acquire it again"
    };
    let message = format!(
        "{name}: this scope holds the lock as {held} and cannot also acquire it as {wanted}: two such \
         scopes would deadlock"
    );
    ConfigError::new(message).code(Code::GROW).help(help)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use leasehold_core::Note;

    use super::*;

    #[test]
    fn longer_cooldown_wins_and_keep_beats_both() {
        let note = |text| Note::parse(text).unwrap();
        let cooldown = |seconds, text| {
            End::Release(ReleaseMode::Closed { lasting: Duration::from_secs(seconds), note: note(text) })
        };
        let open = End::Release(ReleaseMode::Open);
        assert_eq!(open.clone().and(cooldown(1, "a")), cooldown(1, "a"));
        assert_eq!(cooldown(2, "a").and(cooldown(1, "b")), cooldown(2, "a"));
        assert_eq!(cooldown(1, "a").and(cooldown(2, "b")), cooldown(2, "b"));
        assert_eq!(cooldown(1, "a").and(open), cooldown(1, "a"));
        assert_eq!(cooldown(1, "a").and(End::Keep), End::Keep);
    }
}
