//! The rules for locks inside work with `db`, as a state machine without I/O. Every language calls it.
//!
//! A payment locks an account and debits it. If the end of that block released the lock, the next holder would read the old
//! balance. So the transaction *keeps* the lease, and lends it to later blocks. A lease is released once its blocks and the
//! transactions that keep it have all ended.
//!
//! A *block* is one use of a lock, such as a `with` statement. It goes through these calls:
//!
//! 1. [`enter`](KeptLocks::enter), again after each [`Answer::TakeTurns`].
//! 2. [`acquired`](KeptLocks::acquired), if it had to ask the store and got a lease.
//! 3. [`keep`](KeptLocks::keep), if a transaction must keep its leases.
//! 4. [`leave`](KeptLocks::leave), also after a failure.
//!
//! The language owns the leases. The machine knows each by the id of the block that has acquired it. After every call but
//! `enter`, the language wakes the blocks that are taking turns.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use leasehold_core::{Code, ConfigError, Error};

/// The wait with which the store reports a timeout at once, and names the holder.
const LAST_ATTEMPT: Duration = Duration::from_millis(1);

/// One use of a lock, and the lease that it acquires. The language chooses the number, and never reuses it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct BlockId(pub u64);

/// A database transaction. The language chooses the number, and never reuses it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TransactionId(pub u64);

/// How long the program has asked to wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wait {
    /// The program has set no limit.
    Unset,
    /// The program has set no limit, and the lock joins a transaction that is open already.
    Joined,
    /// Up to this long. A try has zero.
    Within(Duration),
}

impl Wait {
    /// Returns the wait of a lock with this limit, which may join a transaction that is open already.
    pub fn of(limit: Option<Duration>, is_joined: bool) -> Self {
        match limit {
            Some(limit) => Self::Within(limit),
            None if is_joined => Self::Joined,
            None => Self::Unset,
        }
    }

    /// Returns whether the program has set no limit, so that any limit is the machine's.
    pub fn is_default(self) -> bool {
        matches!(self, Self::Unset | Self::Joined)
    }
}

/// What a block asks for. The other numbers are the language's own, and are only compared.
#[derive(Debug, Clone)]
pub struct Request {
    /// The block.
    pub block: BlockId,
    /// The open transactions that the caller is in.
    pub around: Vec<TransactionId>,
    /// Those of them whose work is this very caller, and not one that it has started. They cannot end before it goes on.
    pub own: Vec<TransactionId>,
    /// The thread or task, or `None` if the language cannot tell its callers apart.
    pub caller: Option<u64>,
    /// The client. Two clients may have different locks of one name.
    pub client: u64,
    /// The names by which the block may borrow. The bindings pass none for a semaphore.
    pub names: Vec<String>,
    /// False for a read lock or a semaphore.
    pub is_exclusive: bool,
    /// The scope of a reentrant lock.
    pub scope: Option<u64>,
    /// The connection of a lock with `db`.
    pub connection: Option<u64>,
    /// The program's wait.
    pub wait: Wait,
    /// The lock's TTL.
    pub ttl: Duration,
}

/// What a block does next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// The block is inside, with [leases](KeptLocks::leases_of) that other blocks have acquired.
    Borrow,
    /// The block asks the store for these names. It has borrowed any others.
    Acquire {
        /// The names.
        names: Vec<String>,
        /// The limit of that wait.
        wait: Option<Duration>,
        /// Whether the request is made in the lock's scope. If not, the scope must not get a lease that another block is using.
        in_scope: bool,
    },
    /// Another block has the lock. This one waits until it is woken, or for this long, and enters again.
    TakeTurns(Option<Duration>),
    /// The block would wait for its own caller. The error is [`other_connection`].
    Refuse,
}

/// What a block does after a change, while it is waiting in the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Review {
    /// The block goes on waiting.
    GoOn,
    /// Another block has got one of its names, which the transaction may keep. The block cancels its wait, leaves, and enters
    /// again.
    EnterAgain,
}

/// The number of a client, and the name of one of its locks.
type Key = (u64, String);

/// A lease, with the blocks and the transactions that need it.
#[derive(Debug, Default)]
struct Lease {
    keys: Vec<Key>,
    /// False while its first block is asking the store.
    is_acquired: bool,
    /// The machine's count of grants when the wait began, and later at this lease's own grant.
    grants: u64,
    blocks: BTreeSet<BlockId>,
    keepers: BTreeSet<TransactionId>,
    /// The last is that of the innermost transaction. There are several only if they are on different databases.
    fences: Vec<Fence>,
}

/// The open transaction that has passed a lease's fence, and so has locked the fence's row.
#[derive(Debug, Clone, Copy)]
struct Fence {
    transaction: TransactionId,
    connection: u64,
    caller: Option<u64>,
}

/// A block that has entered.
#[derive(Debug)]
struct Block {
    request: Request,
    leases: Vec<BlockId>,
}

/// The leases of one piece of work with `db`, and of all the work inside it.
#[derive(Debug, Default)]
pub struct KeptLocks {
    blocks: BTreeMap<BlockId, Block>,
    leases: BTreeMap<BlockId, Lease>,
    /// The exclusive leases, which later blocks can borrow.
    by_key: BTreeMap<Key, BlockId>,
    by_keeper: BTreeMap<TransactionId, BTreeSet<BlockId>>,
    ended: BTreeSet<TransactionId>,
    /// The number of leases that have been acquired.
    grants: u64,
}

impl KeptLocks {
    /// Decides how a block gets its locks. `waited` is the time for which it has taken turns so far.
    pub fn enter(&mut self, request: &Request, waited: Duration) -> Answer {
        let limit = self.wait_limit(&request.around, request.wait, request.ttl);
        let wait = limit.map(|limit| time_left(limit, waited));
        let found = self.find(request);
        let leases = || found.iter().map(|id| &self.leases[id]);

        if leases().any(|lease| is_behind_own_fence(lease, request)) {
            if request.scope.is_none() && limit != Some(Duration::ZERO) {
                return Answer::Refuse;
            }
            return self.ask_for_all(request, wait, true);
        }
        let rivals: Vec<_> = leases().flat_map(|lease| self.rivals(lease, request)).collect();
        if rivals.iter().any(|rival| is_same(rival.caller, request.caller)) {
            // That turn would never come. The engine lets a scope in again, or explains that a lock is not reentrant.
            return self.ask_for_all(request, wait, true);
        }
        if rivals.is_empty() && leases().all(|lease| may_borrow(lease, request)) {
            return self.borrow(request, found, wait);
        }
        match limit {
            Some(limit) if waited >= limit => self.ask_for_all(request, wait, false),
            Some(_) | None => Answer::TakeTurns(wait),
        }
    }

    /// Returns the limit of an acquire by a caller inside these transactions.
    ///
    /// A transaction may have a row or a lease that the lock's holder is waiting for, and neither the store nor the database can
    /// see that. So inside an open transaction, a wait without a limit ends after two TTLs.
    pub fn wait_limit(&self, around: &[TransactionId], wait: Wait, ttl: Duration) -> Option<Duration> {
        match wait {
            Wait::Within(limit) => Some(limit),
            Wait::Joined => Some(default_limit(ttl)),
            Wait::Unset if around.iter().any(|transaction| !self.ended.contains(transaction)) => {
                Some(default_limit(ttl))
            }
            Wait::Unset => None,
        }
    }

    /// Decides whether the wait that [`Answer::Acquire`] has begun must change, after other blocks have got their leases.
    pub fn review(&self, request: &Request) -> Review {
        let Some(own) = self.leases.get(&request.block).filter(|own| !own.is_acquired) else {
            return Review::GoOn;
        };
        let mut others = own.keys.iter().filter_map(|key| self.by_key.get(key)).map(|id| &self.leases[id]);
        if others.any(|other| other.is_acquired && other.grants > own.grants) {
            return Review::EnterAgain;
        }
        Review::GoOn
    }

    /// Notes that the store has granted what [`Answer::Acquire`] named.
    pub fn acquired(&mut self, block: BlockId) {
        let (Some(entered), Some(lease)) = (self.blocks.get(&block), self.leases.get_mut(&block)) else {
            return;
        };
        self.grants += 1;
        lease.is_acquired = true;
        lease.grants = self.grants;
        if !entered.request.is_exclusive {
            return;
        }
        for key in lease.keys.clone() {
            // A try can get a name that a block has only reserved, while that block waits for another of its names.
            if !self.by_key.get(&key).is_some_and(|other| self.leases[other].is_acquired) {
                self.by_key.insert(key, block);
            }
        }
    }

    /// Enters a block that has its lease already, in place of [`enter`](Self::enter) and [`acquired`](Self::acquired).
    pub fn adopt(&mut self, request: &Request) {
        self.ask_for_all(request, None, true);
        self.acquired(request.block);
    }

    /// Returns the leases of a block: those that it has borrowed, and then its own.
    pub fn leases_of(&self, block: BlockId) -> Vec<BlockId> {
        let Some(entered) = self.blocks.get(&block) else { return Vec::new() };
        entered.leases.iter().copied().filter(|id| self.leases[id].is_acquired).collect()
    }

    /// Makes a transaction keep the leases of an exclusive block. A block with `db` has passed their fences in it.
    ///
    /// Returns false if nothing is kept, because the block is not exclusive or the transaction has ended.
    pub fn keep(&mut self, block: BlockId, transaction: TransactionId) -> bool {
        let Some(Block { request, .. }) = self.blocks.get(&block) else { return false };
        if !request.is_exclusive || self.ended.contains(&transaction) {
            return false;
        }
        let caller = request.caller;
        let fence = request.connection.map(|connection| Fence { transaction, connection, caller });
        for id in self.leases_of(block) {
            if let Some(lease) = self.leases.get_mut(&id) {
                lease.keepers.insert(transaction);
                if let Some(fence) = fence {
                    lease.fences.retain(|earlier| earlier.transaction != transaction);
                    lease.fences.push(fence);
                }
            }
            self.by_keeper.entry(transaction).or_default().insert(id);
        }
        true
    }

    /// Notes that the program has released a lease by itself, so that no transaction keeps it.
    pub fn forget(&mut self, id: BlockId) {
        let Some(lease) = self.leases.get_mut(&id) else { return };
        lease.fences.clear();
        for keeper in std::mem::take(&mut lease.keepers) {
            if let Some(kept) = self.by_keeper.get_mut(&keeper) {
                kept.remove(&id);
            }
        }
        self.remove_unused([id]);
    }

    /// Ends a block, and returns the leases to release. A block that has not entered has none.
    pub fn leave(&mut self, block: BlockId) -> Vec<BlockId> {
        let Some(entered) = self.blocks.remove(&block) else { return Vec::new() };
        for id in &entered.leases {
            if let Some(lease) = self.leases.get_mut(id) {
                lease.blocks.remove(&block);
            }
        }
        self.remove_unused(entered.leases)
    }

    /// Ends a transaction, and returns the leases to release. A block that outlives it gets its lease from `leave`.
    pub fn end(&mut self, transaction: TransactionId) -> Vec<BlockId> {
        self.ended.insert(transaction);
        let kept = self.by_keeper.remove(&transaction).unwrap_or_default();
        for id in &kept {
            if let Some(lease) = self.leases.get_mut(id) {
                lease.keepers.remove(&transaction);
                lease.fences.retain(|fence| fence.transaction != transaction);
            }
        }
        self.remove_unused(kept)
    }

    /// Returns the lease of this lock, if one of these transactions keeps it.
    pub fn kept_lease(&self, around: &[TransactionId], client: u64, name: &str) -> Option<BlockId> {
        let id = self.by_key.get(&(client, name.to_owned()))?;
        let is_kept = around.iter().any(|transaction| self.leases[id].keepers.contains(transaction));
        is_kept.then_some(*id)
    }

    /// Returns whether a block's caller has passed the same fence on another connection, as a scope allows. Only the
    /// database knows whether both connections need the same row, so the block makes one attempt at it. If that finds the row
    /// locked, the error is [`other_connection`].
    pub fn is_behind_own_fence(&self, block: BlockId) -> bool {
        let Some(Block { request, .. }) = self.blocks.get(&block) else { return false };
        self.find(request).iter().any(|id| is_behind_own_fence(&self.leases[id], request))
    }

    /// Returns the open transactions that have passed the fence of one of a block's leases. A language that can compare the
    /// databases of two connections needs no attempt: another of these on the same database means [`other_connection`].
    pub fn fenced_in(&self, block: BlockId) -> BTreeSet<TransactionId> {
        let fences = self.leases_of(block).into_iter().flat_map(|id| &self.leases[&id].fences);
        fences.map(|fence| fence.transaction).collect()
    }

    /// Returns the leases that have one of a request's names.
    fn find(&self, request: &Request) -> BTreeSet<BlockId> {
        keys_of(request).filter_map(|key| self.by_key.get(&key).copied()).collect()
    }

    /// Returns the blocks that are using a lease, and that must not overlap this one.
    fn rivals<'a>(&'a self, lease: &'a Lease, request: &'a Request) -> impl Iterator<Item = &'a Request> {
        let users = lease.blocks.iter().map(|id| &self.blocks[id].request);
        users.filter(move |user| !may_overlap(user, request))
    }

    /// Lends the leases that were found, and reserves the other names, so that later blocks wait for this one.
    fn borrow(&mut self, request: &Request, found: BTreeSet<BlockId>, wait: Option<Duration>) -> Answer {
        let missing: Vec<Key> = keys_of(request).filter(|key| !self.by_key.contains_key(key)).collect();
        for id in &found {
            if let Some(lease) = self.leases.get_mut(id) {
                lease.blocks.insert(request.block);
            }
        }
        let has_all = missing.is_empty() && !found.is_empty();
        self.blocks.insert(request.block, Block { request: request.clone(), leases: Vec::from_iter(found) });
        if has_all {
            return Answer::Borrow;
        }
        if request.is_exclusive {
            self.by_key.extend(missing.iter().map(|key| (key.clone(), request.block)));
        }
        let names = self.add_own_lease(request.block, missing);
        Answer::Acquire { names, wait, in_scope: true }
    }

    /// Sends a block to the store although one of its names is taken here, so that its error is the usual one.
    fn ask_for_all(&mut self, request: &Request, wait: Option<Duration>, in_scope: bool) -> Answer {
        self.blocks.insert(request.block, Block { request: request.clone(), leases: Vec::new() });
        let names = self.add_own_lease(request.block, keys_of(request).collect());
        Answer::Acquire { names, wait, in_scope }
    }

    /// Adds the lease that a block is about to acquire, and returns its names.
    fn add_own_lease(&mut self, block: BlockId, keys: Vec<Key>) -> Vec<String> {
        let names = keys.iter().map(|(_, name)| name.clone()).collect();
        let lease = Lease { keys, grants: self.grants, blocks: [block].into(), ..Lease::default() };
        self.leases.insert(block, lease);
        if let Some(entered) = self.blocks.get_mut(&block) {
            entered.leases.push(block);
        }
        names
    }

    /// Removes those of these leases that nobody needs, and returns the ones that were acquired.
    fn remove_unused(&mut self, candidates: impl IntoIterator<Item = BlockId>) -> Vec<BlockId> {
        let mut due = Vec::new();
        for id in candidates {
            let lease = &self.leases[&id];
            if !lease.blocks.is_empty() || !lease.keepers.is_empty() {
                continue;
            }
            for key in &lease.keys {
                if self.by_key.get(key) == Some(&id) {
                    self.by_key.remove(key);
                }
            }
            if lease.is_acquired {
                due.push(id);
            }
            self.leases.remove(&id);
        }
        due
    }
}

/// Returns the limit of a wait inside a transaction, if the program has set none.
pub(crate) fn default_limit(ttl: Duration) -> Duration {
    ttl.saturating_mul(2)
}

/// Returns the error for a lock whose fence the caller holds in another transaction.
pub fn other_connection(name: &str) -> ConfigError {
    ConfigError::new(format!(
        "the caller holds the lock {name} in a transaction on another connection, and would wait for itself"
    ))
    .code(Code::DATABASE)
    .help(
        "give both locks the same db and let the inner work join that transaction, or do it after the commit",
    )
}

/// Adds the time for which a block has taken turns to the store's timeout, so that the error names the whole wait.
///
/// If the program has set no wait, the limit `is_default`, and the error says how to wait longer.
pub fn with_whole_wait(mut error: Error, turns: Duration, is_default: bool) -> Error {
    if let Error::TimedOut { waited, busy } = &mut error {
        *waited += turns;
        busy.is_default_limit = is_default;
    }
    error
}

/// A wait of zero stays a single attempt, and any other ends in a timeout.
fn time_left(limit: Duration, waited: Duration) -> Duration {
    limit.saturating_sub(waited).max(LAST_ATTEMPT.min(limit))
}

fn keys_of(request: &Request) -> impl Iterator<Item = Key> {
    let names: BTreeSet<_> = request.names.iter().collect();
    names.into_iter().map(|name| (request.client, name.clone()))
}

/// Returns whether both have the same caller, scope or connection. Two that have none are different.
fn is_same(first: Option<u64>, second: Option<u64>) -> bool {
    first.is_some() && first == second
}

fn may_overlap(first: &Request, second: &Request) -> bool {
    let are_readers = !first.is_exclusive && !second.is_exclusive;
    // Blocks on one connection take turns at that, so one that is still open is the caller of the other.
    let are_nested = is_same(first.connection, second.connection);
    let share_a_name = first.names.iter().any(|name| second.names.contains(name));
    are_readers || are_nested || is_same(first.scope, second.scope) || !share_a_name
}

fn may_borrow(lease: &Lease, request: &Request) -> bool {
    // A transaction beside the caller's has yet to commit what it did under the lock.
    let is_kept_around = lease.keepers.iter().all(|keeper| request.around.contains(keeper));
    lease.is_acquired && is_kept_around && other_fence(lease, request).is_none()
}

/// Returns the fence of a lease, if a block with `db` would have to wait for it.
fn other_fence(lease: &Lease, request: &Request) -> Option<Fence> {
    let connection = request.connection?;
    lease.fences.last().copied().filter(|fence| fence.connection != connection)
}

/// Returns whether the transaction that has passed the fence cannot end before this caller goes on.
fn is_behind_own_fence(lease: &Lease, request: &Request) -> bool {
    let Some(fence) = other_fence(lease, request) else { return false };
    let has_passed_it = is_same(fence.caller, request.caller) && request.around.contains(&fence.transaction);
    has_passed_it || request.own.contains(&fence.transaction)
}
