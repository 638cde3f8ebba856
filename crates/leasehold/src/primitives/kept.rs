//! Keeps the lock of a block inside `db` work until that work's transaction has ended.
//!
//! The [`machine`] has the rules. This module finds the transaction of a Rust future, and holds its leases.

pub(crate) mod borrower;
#[doc(hidden)]
pub(crate) mod machine;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{ConfigError, LockMode, LockName, Lost};
use tokio::sync::Notify;

use self::machine::{BlockId, KeptLocks, TransactionId};
use crate::client::Client;
use crate::lease::{Lease, check_all};
use crate::mistakes::{CommitVeto, Mistake, Moment, Situation};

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
#[derive(Debug)]
pub(crate) struct Kept {
    id: TransactionId,
    /// The transactions on other connections inside whose work this one runs.
    outer: Vec<TransactionId>,
    shared: Arc<Shared>,
    /// Views of the leases whose loss rolls the transaction back, by their address.
    watched: Mutex<BTreeMap<usize, Lease>>,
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

    /// Fails if one of the leases is lost.
    pub(crate) fn check(&self) -> Result<(), Lost> {
        check_all(self.watched.lock().ignore_poison().values())
    }

    /// Fails if a mistake in the transaction's work is an error. Neither the transaction nor an outer one can then commit.
    pub(crate) fn refuse(
        &self,
        lease: &Lease,
        mistake: Mistake,
        details: &[(&str, &str)],
    ) -> Result<(), ConfigError> {
        let vetoes: Vec<_> = self.vetoes().map(Arc::as_ref).collect();
        let is_strict = lease.client().shared.is_strict;
        mistake.refuse(Situation { moment: Moment::During, is_strict, vetoes: &vetoes }, details)
    }

    /// Reports that the transaction keeps a lock without `db`.
    pub(crate) fn report_kept(&self, lease: &Lease) {
        self.report(lease, Mistake::KeptWithoutDb, &[]);
    }

    /// Makes the commit fail for the mistake of an inner lock, or else warns of it once for each client.
    fn report(&self, lease: &Lease, mistake: Mistake, details: &[(&str, &str)]) {
        if self.refuse(lease, mistake, details).is_ok()
            && let Some(text) = mistake.warning(Some(lease.client().warned.place("anywhere")), details)
        {
            tracing::warn!(target: "leasehold::db", name = %lease.name(), "{text}");
        }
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

/// Reports that the transaction whose work is being polled keeps a lock without `db`.
pub(crate) fn warn_of_kept(lease: &Lease) {
    if let Some(kept) = current() {
        kept.report_kept(lease);
    }
}

/// Reports a block inside `db` work whose exclusive lock the transaction cannot keep.
pub(crate) fn warn_unless_kept(leases: &[&Lease]) {
    let Some(kept) = current() else { return };
    for lease in leases {
        if !lease.is_lent() && lease.shared().mode() == LockMode::EXCLUSIVE {
            let advice = "take it outside the work, or use a plain lock with the same db";
            kept.report(lease, Mistake::ReleasedBeforeCommit, &[("advice", advice)]);
        }
    }
}
