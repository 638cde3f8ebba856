//! Upgrading and downgrading a lease without releasing it.

use std::time::Duration;

use leasehold_core::{Error, LockMode, Result, Token};
use tokio::sync::oneshot;

use crate::engine::errors;
use crate::engine::ops::convert::{self, Wait};
use crate::lease::Lease;
use crate::lease::acquire::revalidate;

impl Lease {
    /// Returns the lock mode: [`LockMode::EXCLUSIVE`], a read mode, or a number of permits.
    /// [`upgrade`](Self::upgrade) and [`downgrade`](Self::downgrade) change it.
    #[must_use]
    pub fn lock_mode(&self) -> LockMode {
        self.shared().mode()
    }

    /// Upgrades an [upgradeable](crate::RwLock::upgradeable) read lease to a write lease and returns its new
    /// token.
    ///
    /// Waits indefinitely for the other readers to leave, and blocks new readers in the meantime. No other
    /// writer can acquire the lock in between, so data read before the upgrade is still current. Upgrades
    /// cannot deadlock with each other, because there is only one upgradeable reader at a time.
    ///
    /// From then on, [`token`](Self::token) and [`check`](Self::check) return the new token, so a late write
    /// from a suspended reader can be recognized by its older token. A lease that is already a writer keeps
    /// its token.
    ///
    /// # Errors
    ///
    /// - [`Error::Config`] if the lease is a plain reader or holds semaphore permits.
    /// - [`Error::Lost`] if the lease is lost before the upgrade completes.
    /// - [`Error::Unsupported`] if the store does not support upgrades.
    /// - A store error if the store does not respond within the client's timeout.
    ///
    /// Unless it is lost, the lease keeps its previous mode after an error.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels the pending upgrade, and the lease remains a reader. The cancellation is
    /// retried in the background until the store acknowledges it or the lease ends. If the upgrade had just
    /// been granted, the lease keeps the new token.
    ///
    /// # Examples
    ///
    /// ```
    /// # leasehold::doc_test(async {
    /// # let client = leasehold::Leasehold::memory();
    /// let mut lease = client.rwlock("config").upgradeable().acquire().await?;
    /// let read_under = lease.check()?;
    /// // The data turns out to be stale.
    /// let token = lease.upgrade().await?;
    /// assert!(token > read_under && token == lease.check()?);
    /// // Write the new data here.
    /// lease.downgrade().await?;
    /// lease.release().await
    /// # });
    /// ```
    pub async fn upgrade(&mut self) -> Result<Token> {
        self.upgrade_lease(Wait::For(None)).await
    }

    /// Like [`upgrade`](Self::upgrade), but waits up to `wait`.
    ///
    /// # Errors
    ///
    /// Same as [`upgrade`](Self::upgrade), plus [`Error::TimedOut`], which identifies a remaining reader.
    ///
    /// # Cancel safety
    ///
    /// Same as [`upgrade`](Self::upgrade).
    ///
    /// # Examples
    ///
    /// ```
    /// # leasehold::doc_test(async {
    /// # let client = leasehold::Leasehold::memory();
    /// use std::time::Duration;
    /// use leasehold::Error;
    ///
    /// let config = client.rwlock("config");
    /// let reader = config.read().acquire().await?;
    /// let mut lease = config.upgradeable().acquire().await?;
    /// let upgraded = lease.upgrade_within(Duration::from_millis(10)).await;
    /// assert!(matches!(upgraded, Err(Error::TimedOut { .. })), "a reader remains");
    /// reader.release().await?;
    /// lease.upgrade_within(Duration::from_secs(1)).await?;
    /// # Ok(()) });
    /// ```
    pub async fn upgrade_within(&mut self, wait: Duration) -> Result<Token> {
        self.upgrade_lease(Wait::For(Some(wait))).await
    }

    /// Like [`upgrade`](Self::upgrade), but returns `None` if there are other readers. A failed attempt
    /// blocks new readers for at most two store round trips.
    ///
    /// # Errors
    ///
    /// Same as [`upgrade`](Self::upgrade).
    ///
    /// # Cancel safety
    ///
    /// Same as [`upgrade`](Self::upgrade).
    ///
    /// # Examples
    ///
    /// ```
    /// # leasehold::doc_test(async {
    /// # let client = leasehold::Leasehold::memory();
    /// let mut lease = client.rwlock("config").upgradeable().acquire().await?;
    /// if let Some(token) = lease.try_upgrade().await? {
    ///     println!("nobody else reads: writing under {token}");
    /// }
    /// # Ok(()) });
    /// ```
    pub async fn try_upgrade(&mut self) -> Result<Option<Token>> {
        match self.upgrade_lease(Wait::Try).await {
            Ok(token) => Ok(Some(token)),
            Err(Error::Busy(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Downgrades the lease by one step, without letting another writer in between. The token does not
    /// change.
    ///
    /// A writer that was upgraded becomes an [upgradeable](crate::RwLock::upgradeable) reader again. Any
    /// other writer, and an upgradeable reader, becomes a plain reader. A plain reader is unchanged.
    ///
    /// The downgrade takes effect *when this is called*: stop writing even if the store has not responded.
    ///
    /// # Errors
    ///
    /// - [`Error::Config`] if the lease is neither a reader nor a writer.
    /// - [`Error::Unsupported`] if the store cannot change the mode of a lease.
    /// - [`Error::Lost`] if the lease is lost.
    /// - A store error if the store does not respond within the client's timeout. The downgrade is retried in
    ///   the background until the lease ends.
    ///
    /// # Cancel safety
    ///
    /// Once the future has been polled, the downgrade continues in the background.
    ///
    /// # Examples
    ///
    /// ```
    /// # leasehold::doc_test(async {
    /// # let client = leasehold::Leasehold::memory();
    /// let config = client.rwlock("config");
    /// let mut lease = config.write().acquire().await?;
    /// assert!(config.read().try_acquire().await?.is_none());
    /// lease.downgrade().await?;
    /// assert!(config.read().try_acquire().await?.is_some(), "readers are admitted");
    /// # Ok(()) });
    /// ```
    pub async fn downgrade(&mut self) -> Result<()> {
        self.check_not_lent("downgrade")?;
        let shared = self.shared();
        let client = self.client();
        shared.check()?;
        let (reply, response) = oneshot::channel();
        let shared = shared.clone();
        client.call(|engine| engine.spawn_tracked(convert::downgrade(engine.clone(), shared, reply)))?;
        response.await.map_err(|_| errors::client_closed())?
    }

    async fn upgrade_lease(&mut self, wait: Wait) -> Result<Token> {
        let shared = self.shared();
        let client = self.client();
        shared.check()?;
        let (reply, response) = oneshot::channel();
        let shared = shared.clone();
        client.call(move |engine| {
            engine.spawn_tracked(convert::upgrade(engine.clone(), shared, wait, reply))
        })?;
        let receipt = response.await.map_err(|_| errors::client_closed())??;
        revalidate(&[self]).await?;
        // No await follows this acknowledgement, so a dropped future never accepts the upgrade.
        let _sent = receipt.send(());
        Ok(self.token())
    }
}
