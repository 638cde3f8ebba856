//! Ending a lease at a time that its holder can move.

use std::time::Duration;

use leasehold_core::Result;

use crate::lease::Lease;

impl Lease {
    /// Releases the lease `after` from now, unless it is released sooner. A later call moves the deadline in either
    /// direction, and `None` removes it. This makes no request.
    ///
    /// The deadline can be of any length, because the lease is still renewed at its TTL. If the process dies, the lock
    /// is free after the TTL, whether the deadline is earlier or later.
    ///
    /// From the deadline on, the lease is lost with [`HeldTooLong`](crate::LostReason::HeldTooLong). Unlike after
    /// [`max_hold`](crate::Lock::max_hold), the lock is free at once, even if the holder is still working. The leases of
    /// a [scope](crate::Scope) share one deadline. It does not apply after [`keep`](Self::keep), nor to another client
    /// that resumes the lease.
    ///
    /// # Errors
    ///
    /// - [`Error::Lost`](crate::Error::Lost) if the lease is lost, or its deadline has passed.
    /// - [`Error::Config`](crate::Error::Config) if the client is closed.
    ///
    /// # Examples
    ///
    /// ```
    /// # leasehold::doc_test(async {
    /// # let client = leasehold::Leasehold::memory();
    /// use std::time::Duration;
    ///
    /// let lease = client.lock("import").acquire().await?;
    /// lease.set_deadline(Some(Duration::from_secs(14 * 86_400)))?;
    /// lease.set_deadline(Some(Duration::from_millis(1)))?;
    /// let next = client.lock("import").acquire().await?;
    /// assert!(lease.check().is_err());
    /// # next.release().await });
    /// ```
    pub fn set_deadline(&self, after: Option<Duration>) -> Result<()> {
        self.shared().set_deadline(after)?;
        self.client().deadline_moved(self.shared())
    }

    /// Returns the time until the [deadline](Self::set_deadline), or `None` if there is none.
    #[must_use]
    pub fn deadline(&self) -> Option<Duration> {
        let shared = self.shared();
        // A forked child must not lock its copy.
        let deadline = if shared.is_forked() { None } else { shared.deadline() };
        deadline.map(|deadline| deadline.since(shared.clock().now()))
    }
}
