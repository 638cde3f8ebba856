//! Keeps the lock of a block inside `db` work until that work's transaction has ended.
//!
//! A lock that was released at the end of its block would let the next holder read data that has yet to be committed. So the
//! transaction owns the lease, and lends it to one block at a time.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Poll;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{Either, join_all, select};
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, Busy, Error, LockMode, LockName, Lost, QueuePolicy, Result};
use tokio::sync::OwnedMutexGuard;

use crate::client::Client;
use crate::engine::options::AcquireOptions;
use crate::engine::state::caller::Caller;
use crate::lease::{Lease, check_all};

thread_local! {
    /// The innermost transaction whose work is being polled on this thread.
    static CURRENT: RefCell<Option<Arc<Kept>>> = const { RefCell::new(None) };
}

/// What an acquire is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The user releases the lease.
    Handle,
    /// The block of a lock without `db`.
    Block,
    /// The block of a lock that joins the transaction.
    Joined,
}

/// The leases that one transaction needs until it ends.
#[derive(Debug, Default)]
pub(crate) struct Kept {
    /// The transaction on another connection inside whose work this one runs.
    outer: Option<Arc<Self>>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Views of the leases whose loss rolls the transaction back, by their address.
    watched: BTreeMap<usize, Lease>,
    owned: BTreeMap<Key, Lease>,
    /// Whoever has borrowed a lease, or is acquiring it, has its turn.
    turns: BTreeMap<Key, Arc<tokio::sync::Mutex<()>>>,
}

/// The id of a client, and the name of one of its locks.
type Key = (usize, LockName);

impl Kept {
    /// Prepares the leases of a transaction that begins in the future that is being polled.
    pub(crate) fn here() -> Arc<Self> {
        Arc::new(Self { outer: current(), state: Mutex::default() })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().ignore_poison()
    }

    /// Polls the transaction's work, so that an acquire inside it finds the transaction.
    pub(crate) fn enclose<F: Future + Unpin>(
        self: Arc<Self>,
        mut work: F,
    ) -> impl Future<Output = F::Output> + Unpin {
        poll_fn(move |context| {
            let _entered = Entered::new(self.clone());
            work.poll_unpin(context)
        })
    }

    /// Makes the commit depend on a lease that somebody else releases.
    pub(crate) fn watch(&self, lease: &Lease) {
        self.state().watched.entry(Arc::as_ptr(lease.shared()).addr()).or_insert_with(|| lease.view());
    }

    /// Fails if one of the leases is lost.
    pub(crate) fn check(&self) -> Result<(), Lost> {
        check_all(self.state().watched.values())
    }

    /// Releases the leases that it owns. The transaction has ended, so a failure is only logged.
    pub(crate) async fn release(&self) {
        let owned = std::mem::take(&mut self.state().owned);
        // After a loss the store may be down, so that lease is dropped instead.
        let held = owned.into_values().filter(|lease| lease.check().is_ok());
        let release = async |lease: Lease| {
            let name = lease.name().clone();
            if let Err(error) = lease.release().await {
                tracing::warn!(target: "leasehold::db", %name, %error, "the transaction has ended, but this lease could not be released");
            }
        };
        join_all(held.map(release)).await;
    }

    /// Returns this transaction, or the enclosing one, that owns a lease of this lock.
    fn owner_of(self: &Arc<Self>, key: &Key) -> Option<Arc<Self>> {
        if self.state().owned.contains_key(key) {
            return Some(self.clone());
        }
        self.outer.as_ref()?.owner_of(key)
    }

    fn owns_any(&self) -> bool {
        !self.state().owned.is_empty() || self.outer.as_ref().is_some_and(|outer| outer.owns_any())
    }
}

/// Returns whether the transaction whose work is being polled keeps a lease of this lock, or an enclosing one does.
pub(crate) fn is_kept(client: &Client, name: &LockName) -> bool {
    current().is_some_and(|kept| kept.owner_of(&(client.id(), name.clone())).is_some())
}

fn current() -> Option<Arc<Kept>> {
    // Thread-locals are unavailable while a thread exits.
    CURRENT.try_with(|current| current.borrow().clone()).ok().flatten()
}

/// Restores the previous value of `CURRENT` on drop, including on a panic.
struct Entered(Option<Arc<Kept>>);

impl Entered {
    fn new(kept: Arc<Kept>) -> Self {
        Self(CURRENT.try_with(|current| current.replace(Some(kept))).ok().flatten())
    }
}

impl Drop for Entered {
    fn drop(&mut self) {
        drop(CURRENT.try_with(|current| current.replace(self.0.take())));
    }
}

/// An acquire inside a transaction's work. It borrows the leases that the transaction has, and acquires the others.
#[derive(Debug)]
pub(crate) struct Borrower {
    kept: Arc<Kept>,
    client: Arc<Client>,
    purpose: Purpose,
    started: BootTime,
    wait: Option<Duration>,
    borrowed: Vec<Lease>,
    turns: BTreeMap<LockName, OwnedMutexGuard<()>>,
}

impl Borrower {
    /// Returns `None` unless the acquire is inside `db` work, and is for an exclusive block or for a lock that is kept.
    pub(crate) fn of(
        client: &Arc<Client>,
        locks: &[Arc<AcquireOptions>],
        purpose: Purpose,
        wait: Option<Duration>,
    ) -> Option<Box<Self>> {
        let kept = current()?;
        let first = locks.first().filter(|lock| !lock.is_job)?;
        let purpose = if first.mode == LockMode::EXCLUSIVE { purpose } else { Purpose::Handle };
        let is_kept = |lock: &Arc<AcquireOptions>| kept.owner_of(&(client.id(), lock.name.clone())).is_some();
        if purpose == Purpose::Handle && !locks.iter().any(is_kept) {
            return None;
        }
        // Two transactions may each keep the lock that the other wants, which neither the store nor the database can see.
        let needs_limit = wait.is_none() && first.policy != QueuePolicy::Now && kept.owns_any();
        Some(Box::new(Self {
            kept,
            client: client.clone(),
            purpose,
            started: client.clock().now(),
            wait: if needs_limit { Some(first.ttl.saturating_mul(2)) } else { wait },
            borrowed: Vec::new(),
            turns: BTreeMap::new(),
        }))
    }

    /// Returns how long the acquire may still wait.
    pub(crate) fn wait_left(&self) -> Option<Duration> {
        Some(self.wait?.saturating_sub(self.client.clock().now().since(self.started)))
    }

    /// Borrows the lease of a lock, once no other block has it. Returns false if the lock must be acquired. The blocks of a
    /// lock that `is_reentrant` need not take turns.
    pub(crate) async fn borrow(&mut self, lock: &AcquireOptions, is_reentrant: bool) -> Result<bool> {
        let key = (self.client.id(), lock.name.clone());
        let owner = match self.kept.owner_of(&key) {
            Some(owner) => owner,
            None if self.purpose == Purpose::Handle => return Ok(false),
            None => self.kept.clone(),
        };
        let mut turn = None;
        if !is_reentrant {
            if self.is_inside_block_of(lock).await {
                // The acquire then fails as it does outside a transaction.
                return Ok(false);
            }
            let turns = owner.state().turns.entry(key.clone()).or_default().clone();
            turn = Some(self.take_turn(turns, lock).await?);
        }
        let lease = owner.state().owned.get(&key).map(Lease::view);
        let Some(lease) = lease else {
            self.turns.extend(turn.map(|turn| (lock.name.clone(), turn)));
            return Ok(false);
        };
        lease.check()?;
        self.kept.watch(&lease);
        self.borrowed.push(lease.lend(turn));
        Ok(true)
    }

    async fn is_inside_block_of(&self, lock: &AcquireOptions) -> bool {
        poll_fn(|context| {
            let (_, waits_for_itself) =
                Caller::now(context.waker(), self.client.id(), &lock.name, lock.mode, None);
            Poll::Ready(waits_for_itself)
        })
        .await
    }

    async fn take_turn(
        &self,
        turns: Arc<tokio::sync::Mutex<()>>,
        lock: &AcquireOptions,
    ) -> Result<OwnedMutexGuard<()>> {
        let busy = || Box::new(Busy::unknown(lock.name.clone(), None));
        if lock.policy == QueuePolicy::Now {
            return turns.try_lock_owned().map_err(|_| Error::Busy(busy()));
        }
        let Some(left) = self.wait_left() else { return Ok(turns.lock_owned().await) };
        match select(pin!(turns.lock_owned()), pin!(self.client.sleep_while_open(left))).await {
            Either::Left((turn, _)) => Ok(turn),
            Either::Right((slept, _)) => {
                slept?;
                Err(Error::TimedOut { waited: self.wait.unwrap_or_default(), busy: busy() })
            }
        }
    }

    /// Takes the leases that had to be acquired, and returns one for each lock, in the order of their names.
    pub(crate) fn finish(&mut self, acquired: Vec<Lease>) -> Vec<Lease> {
        let mut leases = std::mem::take(&mut self.borrowed);
        for lease in acquired {
            if self.purpose == Purpose::Handle {
                leases.push(lease);
                continue;
            }
            if self.purpose == Purpose::Block {
                warn_of_kept(&lease);
            }
            self.kept.watch(&lease);
            leases.push(lease.lend(self.turns.remove(lease.name())));
            // Two blocks of one reentrant scope may both have acquired it, and one reference is enough.
            let replaced = self.kept.state().owned.insert((self.client.id(), lease.name().clone()), lease);
            drop(replaced);
        }
        leases.sort_by(|one, other| one.name().cmp(other.name()));
        leases
    }
}

/// Warns, once for each client, that a lock without `db` is kept.
pub(crate) fn warn_of_kept(lease: &Lease) {
    if !lease.client().has_warned_of_kept_lock.swap(true, Ordering::Relaxed) {
        tracing::warn!(
            target: "leasehold::db",
            name = %lease.name(),
            "a lock without db is kept until the transaction around it ends, but cannot refresh that transaction's snapshot \
             or the objects that it has loaded; give the lock the same db, or take it outside the work"
        );
    }
}

/// Warns, once for each client, of a block inside `db` work whose exclusive lock the transaction cannot keep.
pub(crate) fn warn_unless_kept(leases: &[&Lease]) {
    if current().is_none() {
        return;
    }
    for lease in leases {
        let is_released_early = !lease.is_lent() && lease.shared().mode() == LockMode::EXCLUSIVE;
        if is_released_early && !lease.client().has_warned_of_early_release.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                target: "leasehold::db",
                name = %lease.name(),
                "this lock is released before the transaction around it commits, so its next holder may read old data; \
                 take it outside the work, or use a plain lock with the same db"
            );
        }
    }
}
