//! The read-write lock.

use leasehold_core::LockMode;

use crate::client::Leasehold;
use crate::primitives::mutex::Lock;

/// A handle to a read-write lock, which admits many readers or one writer. The handle holds nothing itself
/// and can be reused.
///
/// | Mode | Can be held together with |
/// |---|---|
/// | [`read`](Self::read) | readers and one upgradeable reader |
/// | [`upgradeable`](Self::upgradeable) | readers |
/// | [`write`](Self::write) | nothing |
///
/// Each method returns a [`Lock`], with the usual options and the usual [`Lease`](crate::Lease). All modes
/// wait in FIFO order: a waiting writer blocks later readers and a waiting reader blocks later writers, so
/// neither starves. As an exception, writers in one process may hand the lease to each other for up to half a
/// second. Each client has up to 16 waiters of each kind in the store's queue at a time.
///
/// The mutex of the same name, from [`Leasehold::lock`], is the same lock: its holder excludes readers and
/// writers.
///
/// # Not reentrant
///
/// A reader that also requests the write lock deadlocks. Use [`upgradeable`](Self::upgradeable) instead.
///
/// ```
/// # leasehold::doc_test(async {
/// use std::time::Duration;
///
/// # let client = leasehold::Leasehold::memory();
/// let config = client.rwlock("config");
/// let one = config.read().acquire().await?;
/// let two = config.read().acquire().await?; // shared
/// one.release().await?;
/// two.release().await?;
/// let writer = config.write().acquire_within(Duration::from_secs(30)).await?; // exclusive
/// writer.release().await
/// # });
/// ```
#[derive(Debug, Clone)]
#[must_use = "a read-write lock does nothing until you acquire `read()`, `write()` or `upgradeable()`"]
pub struct RwLock {
    lock: Lock,
}

impl RwLock {
    /// Returns the shared (read) lock, which excludes writers.
    pub fn read(&self) -> Lock {
        self.lock.clone().with_mode(Ok(LockMode::SHARED)).fair()
    }

    /// Returns the exclusive (write) lock, which excludes readers and other writers.
    pub fn write(&self) -> Lock {
        self.lock.clone().with_mode(Ok(LockMode::EXCLUSIVE)).fair()
    }

    /// Returns a read lock that [`Lease::upgrade`](crate::Lease::upgrade) can turn into the write lock. It
    /// admits plain readers but no second upgradeable reader, so two upgrades cannot deadlock.
    pub fn upgradeable(&self) -> Lock {
        self.lock.clone().with_mode(Ok(LockMode::UPGRADEABLE)).fair()
    }
}

impl Leasehold {
    /// Returns a handle to the read-write lock `name`. This does not contact the store. An invalid name, or a
    /// store that supports only exclusive locks, is reported on acquire.
    pub fn rwlock(&self, name: impl AsRef<str>) -> RwLock {
        RwLock { lock: self.lock(name) }
    }
}
