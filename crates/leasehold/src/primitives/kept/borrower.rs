//! Takes an acquire inside `db` work through the steps of the [machine](super::machine).

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures_util::future::{Either, select};
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{Error, LockMode, QueuePolicy, Result};

use super::machine::{self, Answer, BlockId, Request, Wait};
use super::{Kept, Purpose, Shared, current, next_id};
use crate::client::Client;
use crate::engine::options::AcquireOptions;
use crate::engine::state::caller::Caller;
use crate::lease::{Lease, check_all};
use crate::mistakes::Mistake;

/// Rust cannot tell whether two connections have the same fence, so all count as one, and the database decides.
const ANY_CONNECTION: u64 = 1;

/// A block in the machine, which it leaves on drop. Each lease that the block is lent has a reference to it.
#[derive(Debug)]
struct Block {
    id: BlockId,
    shared: Arc<Shared>,
}

impl Drop for Block {
    fn drop(&mut self) {
        drop(self.shared.end(|machine| machine.leave(self.id)));
    }
}

/// What a block must ask the store for.
#[derive(Debug)]
pub(crate) struct Missing {
    pub(crate) locks: Vec<Arc<AcquireOptions>>,
    pub(crate) wait: Option<Duration>,
    pub(crate) in_scope: bool,
}

/// An acquire inside a transaction's work. It borrows the leases that the transaction has, and acquires the others.
#[derive(Debug)]
pub(crate) struct Borrower {
    kept: Arc<Kept>,
    client: Arc<Client>,
    locks: Vec<Arc<AcquireOptions>>,
    purpose: Purpose,
    request: Request,
    block: Arc<Block>,
    /// The time for which the block has taken turns.
    waited: Duration,
    /// The lease of the open block around a reentrant lock. That block outlasts this one, which therefore needs no turn.
    reentered: Option<BlockId>,
}

impl Borrower {
    /// Returns `None` unless the acquire is inside `db` work. `scope` is the id of a reentrant lock's scope.
    pub(crate) fn of(
        client: &Arc<Client>,
        locks: &[Arc<AcquireOptions>],
        purpose: Purpose,
        wait: Option<Duration>,
        scope: Option<usize>,
    ) -> Option<Box<Self>> {
        let kept = current()?;
        let first = locks.first().filter(|lock| !lock.is_job)?;
        let wait = if first.policy == QueuePolicy::Now { Some(Duration::ZERO) } else { wait };
        let request = Request {
            block: BlockId(next_id()),
            around: kept.around(),
            own: Vec::new(),
            caller: None,
            client: client.id() as u64,
            // Rust also lends a kept lease to a semaphore of its name.
            names: locks.iter().map(|lock| lock.name.to_string()).collect(),
            is_exclusive: first.mode == LockMode::EXCLUSIVE,
            scope: scope.map(|id| id as u64),
            connection: (purpose == Purpose::Joined).then_some(ANY_CONNECTION),
            wait: Wait::of(wait, purpose == Purpose::Joined),
            ttl: first.ttl,
        };
        let block = Arc::new(Block { id: request.block, shared: kept.shared.clone() });
        Some(Box::new(Self {
            kept,
            client: client.clone(),
            locks: locks.to_vec(),
            purpose,
            request,
            block,
            waited: Duration::ZERO,
            reentered: None,
        }))
    }

    /// Waits for the block's turn, and returns what it must ask the store for.
    pub(crate) async fn enter(&mut self) -> Result<Option<Missing>> {
        let is_inside_own_block = self.is_inside_own_block().await;
        let shared = &self.kept.shared;
        let started = self.client.clock().now();
        loop {
            let changed = pin!(shared.changed.notified());
            let answer = shared.state.lock().ignore_poison().machine.enter(&self.request, self.waited);
            match answer {
                Answer::Borrow => return Ok(None),
                Answer::Acquire { names, wait, in_scope } => {
                    self.check_snapshot(&names)?;
                    let mut locks = self.locks.clone();
                    locks.retain(|lock| names.iter().any(|name| name == lock.name.as_str()));
                    // A try makes one attempt in any case, and must fail as busy and not as a timeout.
                    let wait = if self.locks[0].policy == QueuePolicy::Now { None } else { wait };
                    return Ok(Some(Missing { locks, wait, in_scope }));
                }
                Answer::TakeTurns(_) if is_inside_own_block => {
                    self.reentered = self.lease_to_reenter();
                    if self.reentered.is_some() {
                        return Ok(None);
                    }
                    // The turn would never come. The engine explains that a lock is not reentrant.
                    self.request.wait = Wait::Within(Duration::ZERO);
                }
                Answer::TakeTurns(None) => changed.await,
                Answer::TakeTurns(Some(limit)) => {
                    let sleep = pin!(self.client.sleep_while_open(limit));
                    if let Either::Right((slept, _)) = select(changed, sleep).await {
                        slept?;
                    }
                }
                Answer::Refuse => {
                    return Err(machine::other_connection(&self.request.names.join(", ")).into());
                }
            }
            self.waited = self.client.clock().now().since(started);
        }
    }

    fn is_unfenced(&self) -> bool {
        self.purpose == Purpose::Plain && self.request.is_exclusive
    }

    /// Refuses a lock without `db` whose work could read data from before it. A lock with `db` asks its fence instead.
    fn check_snapshot(&self, names: &[String]) -> Result<()> {
        if !self.is_unfenced() || !self.kept.has_snapshot() {
            return Ok(());
        }
        let advice = "for an effect outside the database, add without_db(); otherwise use run_in with the work's db, or \
                      READ COMMITTED";
        Err(Mistake::OldSnapshot.refusal(&[("name", &names.join(", ")), ("advice", advice)]).into())
    }

    /// Returns whether the future that is being polled is the work of an open block of one of the locks.
    async fn is_inside_own_block(&self) -> bool {
        poll_fn(|context| {
            Poll::Ready(self.locks.iter().any(|lock| {
                let (_, waits_for_itself) =
                    Caller::now(context.waker(), self.client.id(), &lock.name, lock.mode, None);
                waits_for_itself
            }))
        })
        .await
    }

    /// Returns the lease that a scope's lock shares with the block around it. The outermost lock's lease is not shared.
    fn lease_to_reenter(&self) -> Option<BlockId> {
        let Request { around, client, names, scope, .. } = &self.request;
        if scope.is_none() {
            return None;
        }
        let state = self.kept.shared.state.lock().ignore_poison();
        let id = state.machine.kept_lease(around, *client, names.first()?)?;
        let is_outermost = state.leases.get(&id)?.iter().any(Lease::is_lent);
        if is_outermost { None } else { Some(id) }
    }

    /// Adds the time that the block has taken turns to the store's timeout.
    pub(crate) fn with_whole_wait(&self, error: Error) -> Error {
        machine::with_whole_wait(error, self.waited, self.request.wait.is_default())
    }

    /// Leaves the `acquired` leases of a block to the transaction, and returns one lease for each lock, in the order of their
    /// names.
    pub(crate) fn lend(&self, mut acquired: Vec<Lease>) -> Result<Vec<Lease>> {
        let id = self.block.id;
        if self.is_unfenced() {
            acquired.iter().for_each(|lease| self.kept.watch_unfenced(lease));
        }
        let mut state = self.kept.shared.state.lock().ignore_poison();
        if self.request.is_exclusive && self.purpose != Purpose::OwnTransaction {
            if !acquired.is_empty() {
                state.machine.acquired(id);
                state.leases.insert(id, acquired.drain(..).map(Lease::for_lending).collect());
            }
            state.machine.keep(id, self.kept.id);
        }
        let mut ids = state.machine.leases_of(id);
        ids.extend(self.reentered);
        let kept = ids.iter().filter_map(|id| state.leases.get(id)).flatten();
        let wanted = kept.filter(|lease| self.locks.iter().any(|lock| lock.name == *lease.name()));
        let mut leases: Vec<_> = wanted.map(|lease| lease.lend(self.block.clone())).collect();
        drop(state);
        self.kept.shared.changed.notify_waiters();
        check_all(&leases)?;
        leases.iter().for_each(|lease| self.kept.watch(lease));
        leases.append(&mut acquired);
        leases.sort_by(|one, other| one.name().cmp(other.name()));
        Ok(leases)
    }
}

impl Kept {
    /// Lets the work borrow the leases of the lock that has begun this transaction, until the result is dropped. That lock
    /// releases them.
    pub(crate) fn offer_own(&self, leases: &[&Lease], scope: Option<usize>) -> Option<impl Sized + use<>> {
        // The machine has a lease already that an outer transaction has lent.
        let own: Vec<_> = leases.iter().filter(|lease| !lease.is_lent()).collect();
        let first = own.first()?;
        let request = Request {
            block: BlockId(next_id()),
            around: self.outer.clone(),
            own: Vec::new(),
            caller: None,
            client: first.client().id() as u64,
            names: own.iter().map(|lease| lease.name().to_string()).collect(),
            is_exclusive: true,
            scope: scope.map(|id| id as u64),
            connection: Some(ANY_CONNECTION),
            wait: Wait::Within(Duration::ZERO),
            ttl: first.shared().ttl(),
        };
        let block = Block { id: request.block, shared: self.shared.clone() };
        let mut state = self.shared.state.lock().ignore_poison();
        state.machine.adopt(&request);
        state.machine.keep(block.id, self.id);
        state.leases.insert(block.id, own.iter().map(|lease| lease.lend(Arc::new(()))).collect());
        drop(state);
        Some(block)
    }
}
