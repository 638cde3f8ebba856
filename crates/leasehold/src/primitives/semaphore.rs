//! The counting semaphore.

use leasehold_core::{ConfigError, LockMode, LockModeError};

use crate::client::Leasehold;
use crate::primitives::mutex::Lock;

impl Leasehold {
    /// Returns a handle to a semaphore with `permits` permits, shared across all hosts. This does not contact
    /// the store.
    ///
    /// The returned [`Lock`] acquires one permit; use [`Lock::permits`] for more. A permit is a lease: it has
    /// its own token, is renewed in the background, and expires after its TTL if the holder dies.
    ///
    /// The number may change while the semaphore is in use. An acquire waits until it fits the lowest number
    /// among itself, the holders and the earlier waiters, so no holder sees more permits taken than it has
    /// passed. A higher number applies once those with a lower one have left, and
    /// [`Snapshot::limit`](crate::Snapshot::limit) returns the one in force.
    ///
    /// # Errors
    ///
    /// Acquiring fails if the name is invalid, `permits` is 0 or above 536,870,910, or the store supports
    /// only exclusive locks.
    ///
    /// # Examples
    ///
    /// ```
    /// # leasehold::doc_test(async {
    /// use std::time::Duration;
    ///
    /// # let client = leasehold::Leasehold::memory();
    /// let smtp = client.semaphore("smtp", 5);
    /// let slot = smtp.acquire_within(Duration::from_secs(60)).await?;
    /// println!("sending under token {}", slot.check()?);
    /// slot.release().await
    /// # });
    /// ```
    pub fn semaphore(&self, name: impl AsRef<str>, permits: u32) -> Lock {
        self.lock(name).with_mode(LockMode::permits(1, permits).map_err(invalid_permits))
    }
}

impl Lock {
    /// Sets how many permits of a [semaphore](Leasehold::semaphore) to acquire. Defaults to 1.
    ///
    /// The permits are acquired atomically and released together. Small requests cannot starve a large one.
    ///
    /// # Errors
    ///
    /// Acquiring fails if this lock is not a semaphore, or if `permits` is 0 or exceeds the semaphore's
    /// total.
    ///
    /// # Examples
    ///
    /// ```
    /// # leasehold::doc_test(async {
    /// # let client = leasehold::Leasehold::memory();
    /// let gpus = client.semaphore("gpus", 8);
    /// let job = gpus.clone().permits(6).acquire().await?;
    /// assert!(gpus.clone().permits(3).try_acquire().await?.is_none(), "2 are left");
    /// let small = gpus.permits(2).acquire().await?;
    /// # small.release().await?;
    /// job.release().await
    /// # });
    /// ```
    pub fn permits(self, permits: u32) -> Self {
        let mode = match self.mode() {
            Ok(mode) if mode.of() == LockMode::EXCLUSIVE.of() => {
                Err(ConfigError::new("cannot request permits: this lock is not a semaphore")
                    .help("create it with `semaphore(name, permits)`"))
            }
            Ok(mode) => LockMode::permits(permits, mode.of()).map_err(invalid_permits),
            Err(error) => Err(error.clone()),
        };
        self.with_mode(mode)
    }
}

fn invalid_permits(error: LockModeError) -> ConfigError {
    ConfigError::new(error.to_string())
        .help("give the semaphore at least as many permits as one acquire requests")
}
