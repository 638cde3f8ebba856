//! Keeps an exclusive lock inside `db` work until that work's transaction has ended.
//!
//! The [`machine`] has the rules. This module finds the transaction of a Rust future, and holds its leases.

pub(crate) mod borrower;
#[doc(hidden)]
pub(crate) mod machine;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{ConfigError, LockName, Lost};
use tokio::sync::Notify;

use self::machine::{BlockId, KeptLocks, TransactionId};
use crate::client::Client;
use crate::lease::{Lease, check_all, confirm_all};
use crate::mistakes::{CommitVeto, Mistake, Moment, Situation};

thread_local! {
    /// The innermost transaction whose work is being polled on this thread.
    static CURRENT: RefCell<Option<Arc<Kept>>> = const { RefCell::new(None) };
}

/// What an acquire is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A lock without `db`, whether a block or the user releases its lease.
    Plain,
    /// The block of a lock that joins the transaction.
    Joined,
    /// A lock that begins a transaction on another connection, and ends with that.
    OwnTransaction,
}

/// The leases that one transaction needs until it ends.
#[derive(Debug)]
pub(crate) struct Kept {
    id: TransactionId,
    /// The transactions on other connections inside whose work this one runs.
    outer: Vec<TransactionId>,
    shared: Arc<Shared>,
    /// Views of the leases whose loss rolls the transaction back, by their address.
    watched: Mutex<BTreeMap<usize, Lease>>,
    /// Views of those that have no fence, so that only the store can tell whether they were broken.
    unfenced: Mutex<BTreeMap<usize, Lease>>,
    /// Whether the transaction goes on reading the data of its first read, whatever it locks later.
    has_snapshot: AtomicBool,
    pub(crate) veto: Arc<CommitVeto>,
    /// The vetoes of the transactions whose work this one is in.
    outer_vetoes: OnceLock<Vec<Arc<CommitVeto>>>,
}

/// What a transaction shares with those inside its work.
#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    /// Wakes the blocks that are taking turns.
    changed: Notify,
}

#[derive(Debug, Default)]
struct State {
    machine: KeptLocks,
    leases: BTreeMap<BlockId, Vec<Lease>>,
}

impl Shared {
    /// Ends a block or a transaction, and returns the leases that nobody needs any more.
    fn end(&self, end: impl FnOnce(&mut KeptLocks) -> Vec<BlockId>) -> Vec<Lease> {
        let mut state = self.state.lock().ignore_poison();
        let due = end(&mut state.machine);
        let leases = due.iter().filter_map(|id| state.leases.remove(id)).flatten().collect();
        drop(state);
        self.changed.notify_waiters();
        leases
    }
}

fn next_id() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

impl Default for Kept {
    fn default() -> Self {
        Self::new(Vec::new(), Arc::default())
    }
}

impl Kept {
    fn new(outer: Vec<TransactionId>, shared: Arc<Shared>) -> Self {
        let id = TransactionId(next_id());
        Self {
            id,
            outer,
            shared,
            watched: Mutex::default(),
            unfenced: Mutex::default(),
            has_snapshot: AtomicBool::new(false),
            veto: Arc::default(),
            outer_vetoes: OnceLock::new(),
        }
    }

    /// Prepares the leases of a transaction that begins in the future that is being polled.
    pub(crate) fn here() -> Arc<Self> {
        let Some(outer) = current() else { return Arc::default() };
        let kept = Self::new(outer.around(), outer.shared.clone());
        kept.nest_in(outer.vetoes().cloned().collect());
        Arc::new(kept)
    }

    /// Lets the mistakes of the transaction also stop the commits of the work around it. Only the first call counts.
    pub(crate) fn nest_in(&self, outer_vetoes: Vec<Arc<CommitVeto>>) {
        drop(self.outer_vetoes.set(outer_vetoes));
    }

    fn vetoes(&self) -> impl Iterator<Item = &Arc<CommitVeto>> {
        self.outer_vetoes.get().into_iter().flatten().chain([&self.veto])
    }

    /// Returns the transactions that this one's work is in.
    fn around(&self) -> Vec<TransactionId> {
        self.outer.iter().copied().chain([self.id]).collect()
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
        let mut watched = self.watched.lock().ignore_poison();
        watched.entry(Arc::as_ptr(lease.shared()).addr()).or_insert_with(|| lease.view());
    }

    /// Like [`watch`](Self::watch), for the lease of a lock without `db`.
    pub(crate) fn watch_unfenced(&self, lease: &Lease) {
        self.watch(lease);
        let mut unfenced = self.unfenced.lock().ignore_poison();
        unfenced.entry(Arc::as_ptr(lease.shared()).addr()).or_insert_with(|| lease.view());
    }

    /// Asks the store about the leases without a fence, so that [`check`](Self::check) knows of a break.
    pub(crate) async fn confirm(&self) {
        let unfenced: Vec<_> = self.unfenced.lock().ignore_poison().values().map(Lease::view).collect();
        drop(confirm_all(&unfenced).await);
    }

    pub(crate) fn note_snapshot(&self) {
        self.has_snapshot.store(true, Ordering::Relaxed);
    }

    /// Returns whether work under a lock without `db` could read data from before that lock.
    pub(crate) fn has_snapshot(&self) -> bool {
        self.has_snapshot.load(Ordering::Relaxed)
    }

    /// Fails if one of the leases is lost.
    pub(crate) fn check(&self) -> Result<(), Lost> {
        check_all(self.watched.lock().ignore_poison().values())
    }

    /// Fails if a mistake in the transaction's work is an error. The transaction then cannot commit.
    pub(crate) fn refuse(
        &self,
        lease: &Lease,
        mistake: Mistake,
        details: &[(&str, &str)],
    ) -> Result<(), ConfigError> {
        let vetoes: Vec<_> = self.vetoes().map(Arc::as_ref).collect();
        let is_strict = lease.client().shared.is_strict;
        mistake.refuse(
            Situation { moment: Moment::During, is_strict, is_in_plain_work: false, vetoes: &vetoes },
            details,
        )
    }

    /// Releases the leases that it has kept. The transaction has ended, so a failure is only logged.
    pub(crate) async fn release(&self) {
        let due = self.shared.end(|machine| machine.end(self.id));
        // After a loss the store may be down, so that lease is dropped instead.
        let held = due.into_iter().filter(|lease| !lease.is_lent() && lease.check().is_ok());
        let release = |lease: Lease| async move {
            let name = lease.name().clone();
            if let Err(error) = lease.release().await {
                tracing::warn!(target: "leasehold::db", %name, %error, "the transaction has ended, but this lease could not be released");
            }
        };
        join_all(held.map(release)).await;
    }
}

impl Drop for Kept {
    /// After a cancellation or a loss, the leases are released in the background.
    fn drop(&mut self) {
        drop(self.shared.end(|machine| machine.end(self.id)));
    }
}

/// Returns whether the transaction whose work is being polled keeps a lease of this lock, or an enclosing one does.
pub(crate) fn is_kept(client: &Client, name: &LockName) -> bool {
    current().is_some_and(|kept| {
        let state = kept.shared.state.lock().ignore_poison();
        state.machine.kept_lease(&kept.around(), client.id() as u64, name.as_str()).is_some()
    })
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

/// Returns whether the future that is being polled is part of work with `db`.
pub(crate) fn is_in_transaction() -> bool {
    current().is_some()
}
