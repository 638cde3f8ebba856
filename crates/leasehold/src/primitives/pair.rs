//! Lock pairs, for migrating from one lock name or store to another.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{Either, select};
use leasehold_core::{ConfigError, Error, Lost, Result, Token, fault};

use crate::engine::state::status::LeaseState;
use crate::lease::Lease;
use crate::lease::acquire::revalidate;
use crate::primitives::mutex::Lock;
use crate::primitives::run::{self, Outcome};

/// A pair of locks, from one client or two, that are held together. Both are acquired or neither, and losing
/// one counts as losing both.
///
/// Created by [`Lock::and`], to migrate to a new lock name or store. First change every program from the old
/// lock to `old.and(new)`. Once all are deployed, change them to the new lock alone.
///
/// The locks are always acquired in the same order (by store, then by name), regardless of argument order, so
/// two clients that acquire the same pair cannot deadlock. This requires that all clients spell the store
/// URLs the same way.
#[derive(Debug, Clone)]
#[must_use = "a lock does nothing until you call `acquire` or `run`"]
pub struct LockPair {
    first: Lock,
    second: Lock,
}

/// The leases on a [lock pair](LockPair). Dropping it releases both.
#[derive(Debug)]
#[must_use = "dropping a lease releases it immediately"]
pub struct LeasePair {
    first: Lease,
    second: Lease,
}

/// How long an acquire waits.
#[derive(Debug, Clone, Copy)]
enum Wait {
    Try { identify_holder: bool },
    Within(Duration),
    Forever,
}

impl Lock {
    /// Combines this lock with another, so that both are held together. See [`LockPair`].
    ///
    /// ```
    /// # leasehold::doc_test(async {
    /// # let redis = leasehold::Leasehold::memory();
    /// # let etcd = leasehold::Leasehold::memory();
    /// let lock = redis.lock("cron:report").and(etcd.lock("report:daily"));
    /// lock.run(async |both| println!("under the tokens {} and {}", both.first().token(), both.second().token()))
    ///     .await
    /// # });
    /// ```
    pub fn and(self, other: Self) -> LockPair {
        LockPair { first: self, second: other }
    }
}

impl LockPair {
    /// Acquires both locks, waiting indefinitely.
    ///
    /// # Errors
    ///
    /// Same as [`Lock::acquire`], for either lock. Also fails if both are the same lock.
    ///
    /// # Cancel safety
    ///
    /// Same as [`Lock::acquire`], for both locks.
    pub async fn acquire(&self) -> Result<LeasePair> {
        self.acquire_with(Wait::Forever).await
    }

    /// Acquires both locks, waiting up to `wait` in total.
    ///
    /// # Errors
    ///
    /// Same as [`Lock::acquire_within`], for either lock. Also fails if both are the same lock. Neither is
    /// held after an error.
    ///
    /// # Cancel safety
    ///
    /// Same as [`Lock::acquire`], for both locks.
    pub async fn acquire_within(&self, wait: Duration) -> Result<LeasePair> {
        self.acquire_with(Wait::Within(wait)).await
    }

    /// Acquires both locks if both are free, and otherwise returns an error that identifies the holder.
    ///
    /// # Errors
    ///
    /// Same as [`Lock::attempt`], for either lock. Also fails if both are the same lock. Neither is held
    /// after an error.
    ///
    /// # Cancel safety
    ///
    /// Same as [`Lock::acquire`], for both locks.
    pub async fn attempt(&self) -> Result<LeasePair> {
        self.acquire_with(Wait::Try { identify_holder: true }).await
    }

    /// Acquires both locks if both are free, and returns `None` otherwise.
    ///
    /// # Errors
    ///
    /// Same as [`attempt`](Self::attempt), except for [`Error::Busy`].
    ///
    /// # Cancel safety
    ///
    /// Same as [`Lock::acquire`], for both locks.
    pub async fn try_acquire(&self) -> Result<Option<LeasePair>> {
        match self.acquire_with(Wait::Try { identify_holder: false }).await {
            Ok(pair) => Ok(Some(pair)),
            Err(Error::Busy(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Like [`Lock::run`], but holds both locks.
    ///
    /// # Errors
    ///
    /// Same as [`acquire`](Self::acquire), plus [`Error::Lost`] if either lease was lost before `work`
    /// finished.
    ///
    /// # Cancel safety
    ///
    /// Same as [`Lock::run`].
    pub async fn run<T>(&self, work: impl AsyncFnOnce(&LeasePair) -> T) -> Result<T> {
        run::run_under(self.acquire().await?, work).await
    }

    /// Like [`Lock::run_within`], but holds both locks.
    ///
    /// # Errors
    ///
    /// Same as [`acquire_within`](Self::acquire_within), plus [`Error::Lost`] if either lease was lost before
    /// `work` finished.
    ///
    /// # Cancel safety
    ///
    /// Same as [`Lock::run`].
    pub async fn run_within<T>(&self, wait: Duration, work: impl AsyncFnOnce(&LeasePair) -> T) -> Result<T> {
        run::run_under(self.acquire_within(wait).await?, work).await
    }

    /// Like [`Lock::try_run`], but holds both locks.
    ///
    /// # Errors
    ///
    /// Same as [`try_acquire`](Self::try_acquire), plus [`Error::Lost`] if either lease was lost before
    /// `work` finished.
    ///
    /// # Cancel safety
    ///
    /// Same as [`Lock::run`].
    pub async fn try_run<T>(&self, work: impl AsyncFnOnce(&LeasePair) -> T) -> Result<Outcome<T>> {
        match self.attempt().await {
            Ok(pair) => run::run_under(pair, work).await.map(Outcome::Ran),
            Err(Error::Busy(busy)) => Ok(Outcome::Skipped(busy)),
            Err(error) => Err(error),
        }
    }

    async fn acquire_with(&self, wait: Wait) -> Result<LeasePair> {
        let clock = self.first.client().clock();
        let started = clock.now();
        let swapped = self.swapped()?;
        let (one, other) = if swapped { (&self.second, &self.first) } else { (&self.first, &self.second) };
        let left = || match wait {
            Wait::Within(limit) => Wait::Within(limit.saturating_sub(clock.now().since(started))),
            other => other,
        };
        let with_total_wait = |error| match error {
            Error::TimedOut { busy, .. } => Error::TimedOut { waited: clock.now().since(started), busy },
            error => error,
        };
        loop {
            let held = Partial(Some(acquire_one(one, left()).await.map_err(with_total_wait)?));
            let acquired = {
                let lost = pin!(held.lost());
                let acquiring = pin!(acquire_one(other, left()));
                match select(lost, acquiring).await {
                    // The first lease was lost while waiting for the second. Start over with the same
                    // deadline.
                    Either::Left(_) => continue,
                    Either::Right((acquired, _)) => acquired,
                }
            };
            let acquired = acquired.map(|lease| Partial(Some(lease)));
            if let (Partial(Some(one)), Ok(Partial(Some(other)))) = (&held, &acquired)
                && revalidate(&[one, other]).await.is_err()
            {
                continue;
            }
            let (Some(held), Some(acquired)) =
                (held.into_inner(), acquired.map(Partial::into_inner).transpose())
            else {
                continue;
            };
            match acquired {
                Ok(acquired) if swapped => return Ok(LeasePair { first: acquired, second: held }),
                Ok(acquired) => return Ok(LeasePair { first: held, second: acquired }),
                Err(error) => {
                    if fault!("failed_pair_keeps_lock") {
                        held.keep();
                    } else if matches!(error, Error::Store(_))
                        && one.client().shares_store_with(other.client())
                    {
                        // Waiting for the release would cost a second timeout.
                        drop(held.unused());
                    } else if let Err(error) = held.unused().release().await {
                        tracing::debug!(
                            target: "leasehold::migrate",
                            %error, "could not release the first lock of a pair"
                        );
                    }
                    return Err(with_total_wait(error));
                }
            }
        }
    }

    /// Returns whether `second` must be acquired before `first`.
    fn swapped(&self) -> Result<bool> {
        let first = self.first.full_name()?;
        let second = self.second.full_name()?;
        let one = self.first.client();
        let other = self.second.client();
        if first == second && one.shares_store_with(other) {
            let message = format!(
                "{first} in {} is the same lock twice: the pair would wait for itself",
                one.store_name()
            );
            return Err(ConfigError::new(message).help("acquire it as a single lock").into());
        }
        // Layouts of one server have the same name, and so can in-process stores, where the client address breaks ties.
        let here = (one.limiting_option().is_some(), Arc::as_ptr(one).addr());
        let there = (other.limiting_option().is_some(), Arc::as_ptr(other).addr());
        Ok((other.store_name(), second, there) < (one.store_name(), first, here))
    }
}

/// The first lease of an incomplete pair. If the acquire is cancelled, it is released without a cooldown.
struct Partial(Option<Lease>);

impl Partial {
    async fn lost(&self) {
        if let Some(lease) = &self.0 {
            lease.lost().await;
        }
    }

    fn into_inner(mut self) -> Option<Lease> {
        self.0.take()
    }
}

impl Drop for Partial {
    fn drop(&mut self) {
        drop(self.0.take().map(Lease::unused));
    }
}

async fn acquire_one(lock: &Lock, wait: Wait) -> Result<Lease> {
    match wait {
        Wait::Try { identify_holder: true } => lock.attempt().await,
        Wait::Try { identify_holder: false } => lock.attempt_without_holder().await,
        Wait::Within(wait) => lock.acquire_within(wait).await,
        Wait::Forever => lock.acquire().await,
    }
}

impl LeasePair {
    /// Returns the lease of the lock on which `and` was called.
    pub fn first(&self) -> &Lease {
        &self.first
    }

    /// Returns the lease of the lock that was passed to `and`.
    pub fn second(&self) -> &Lease {
        &self.second
    }

    /// Returns both fencing tokens if both leases are still valid. See [`Lease::check`].
    ///
    /// # Errors
    ///
    /// Returns [`Lost`] if either lease is lost. A loss is permanent.
    pub fn check(&self) -> Result<(Token, Token), Lost> {
        Ok((self.first.check()?, self.second.check()?))
    }

    /// Ensures that both leases are valid for at least `min_validity`. See [`Lease::ensure`].
    ///
    /// # Errors
    ///
    /// Same as [`Lease::ensure`], for either lease.
    ///
    /// # Cancel safety
    ///
    /// Renewals that have started continue in the background.
    pub async fn ensure(&self, min_validity: Duration) -> Result<()> {
        self.first.ensure(min_validity).await?;
        self.second.ensure(min_validity).await?;
        self.check()?;
        Ok(())
    }

    /// Returns the time until the first of the two leases expires if no further renewal succeeds.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.first.remaining().min(self.second.remaining())
    }

    /// Returns the worse of the two leases' states.
    #[must_use]
    pub fn state(&self) -> LeaseState {
        match (self.first.state(), self.second.state()) {
            (LeaseState::Lost, _) | (_, LeaseState::Lost) => LeaseState::Lost,
            (LeaseState::Endangered, _) | (_, LeaseState::Endangered) => LeaseState::Endangered,
            (LeaseState::Held, LeaseState::Held) => LeaseState::Held,
        }
    }

    /// Waits until either lease is lost and returns the reason. Suitable for `select!`.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn lost(&self) -> Lost {
        run::first_lost(&[&self.first, &self.second]).await
    }

    /// Releases both leases.
    ///
    /// # Errors
    ///
    /// Returns the first error from [`Lease::release`]. The other lease is still released.
    ///
    /// # Cancel safety
    ///
    /// Same as [`Lease::release`], for both leases.
    pub async fn release(self) -> Result<()> {
        let Self { first, second } = self;
        let (first, second) = futures_util::future::join(first.release(), second.release()).await;
        first.and(second)
    }
}
