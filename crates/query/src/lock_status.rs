//! The JSON form of a lock, as `status` and `list` print it. It omits claim ids, which are secret.

use std::time::Duration;

use leasehold::{Clock, Entry, Leasehold, LockMode, Reach, Snapshot};
use schemars::JsonSchema;
use serde::Serialize;

use crate::deadlines::Deadline;
use crate::format::{micros, millis};
use crate::json::{FencingToken, Time, V1, Version};
use crate::ledger::LedgerState;
use crate::leftovers::{self, LeftoverProcesses};
use crate::view::{self, Scope, State};
use leasehold::jobs::OnceSettings;

/// The status of one lock. Every key is always present, and unknown values are null.
#[derive(Debug, Serialize, JsonSchema)]
pub struct LockStatus {
    v: Version,
    /// The lock name, without its namespace.
    name: String,
    /// The kind of lock, inferred from the first holder or waiter. Null if there is neither.
    kind: Option<LockKind>,
    /// The limit of a semaphore that is in force: the lowest among its holders and waiters. Null for other locks.
    limit: Option<u32>,
    state: State,
    /// Whether the holder is a `run --also` that is still waiting for another lock. Its command has not
    /// started.
    reserved: bool,
    /// The fencing token of the first holder.
    token: Option<FencingToken>,
    /// The holders, oldest first.
    holders: Vec<HolderStatus>,
    /// The waiters, in queue order.
    waiters: Vec<WaiterStatus>,
    once: Option<OnceStatus>,
    last_ok: Option<LastSuccess>,
    /// The number of skipped runs since the last successful one.
    skips_since_ok: Option<u64>,
    scope: Scope,
    /// The store URL, without secrets.
    store: String,
}

#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum LockKind {
    Mutex,
    Rwlock,
    Semaphore,
}

/// A holder and its lease.
#[derive(Debug, Serialize, JsonSchema)]
struct HolderStatus {
    /// The holder, as `host/pid/tag`.
    id: String,
    host: String,
    user: String,
    /// The process id. Null for a third-party client and for a client of the HTTP service.
    pid: Option<u32>,
    /// The file name of the program.
    command: String,
    /// The holder's fencing token. Null for a third-party client.
    token: Option<FencingToken>,
    /// The holder's note.
    note: Option<String>,
    /// When the lease was acquired.
    acquired_at: Option<Time>,
    /// When the lease was last renewed.
    renewed_at: Option<Time>,
    /// When the lease expires unless it is renewed. Null if it never expires.
    expires_at: Option<Time>,
    /// The TTL of the lease.
    ttl_ms: Option<u64>,
    /// The time left on the lease. Null if it never expires.
    left_ms: Option<u64>,
    /// Whether more than half of the TTL has passed without a renewal.
    late: bool,
    /// The number of renewals, if the store counts them.
    renewals: Option<u32>,
    /// When `--at-most` stops the command. Null without that limit, and in the command's first second.
    at_most_at: Option<Time>,
    /// Set once the command has been over for a second, and only the processes that it left behind keep the lock.
    leftovers: Option<LeftoverProcesses>,
}

/// A client in the queue.
#[derive(Debug, Serialize, JsonSchema)]
struct WaiterStatus {
    /// The waiter, as `host/pid/tag`.
    id: String,
    host: String,
    /// When it began to wait.
    since: Option<Time>,
    /// Its position in the queue; 1 is next.
    #[schemars(range(min = 1))]
    position: usize,
    /// When the wait of a `run --wait` times out. Null for other waiters, and in the wait's first second.
    gives_up_at: Option<Time>,
}

/// The current slot of the lock's `--once` period.
#[derive(Debug, Serialize, JsonSchema)]
struct OnceStatus {
    period: String,
    slot: String,
    /// Whether a marker shows that the slot is done.
    done: bool,
}

/// The last successful run.
#[derive(Debug, Serialize, JsonSchema)]
struct LastSuccess {
    /// When the run ended.
    ended_at: Option<Time>,
    host: String,
    /// How long the run took.
    ms: u64,
    exit_code: u8,
}

impl LockStatus {
    pub fn new(
        client: &Leasehold,
        snapshot: &Snapshot,
        ledger_state: &LedgerState,
        once: Option<&OnceSettings>,
        reserved: bool,
    ) -> Self {
        let now =
            Now(snapshot.server_time.map_or_else(|| Clock::system().wall_micros(), |time| time.as_micros()));
        let waiters = snapshot.waiters.iter().zip(1..);
        Self {
            v: V1,
            name: view::short_name(client, snapshot.name.as_str()).to_owned(),
            kind: LockKind::of(snapshot),
            limit: snapshot.limit(),
            state: State::with(snapshot, ledger_state),
            reserved,
            token: snapshot.holders.first().and_then(|holder| holder.token).map(FencingToken::from),
            holders: snapshot
                .holders
                .iter()
                .map(|entry| HolderStatus::new(entry, ledger_state, now))
                .collect(),
            waiters: waiters
                .map(|(entry, position)| WaiterStatus::new(entry, position, ledger_state, now))
                .collect(),
            once: view::slot(ledger_state, once).map(|slot| OnceStatus {
                period: slot.period,
                slot: slot.slot,
                done: slot.done.is_some(),
            }),
            last_ok: ledger_state.history.ok.as_ref().map(|run| LastSuccess {
                ended_at: now.minus(run.ago),
                host: run.host.clone(),
                ms: run.ms,
                exit_code: 0,
            }),
            skips_since_ok: ledger_state.history.first_ago.map(|_| ledger_state.history.skips),
            scope: view::scope(client.capabilities().reach),
            store: client.store().to_owned(),
        }
    }

    /// Names this store instead of the client's.
    pub fn in_store(self, store: &str, reach: Reach) -> Self {
        Self { scope: view::scope(reach), store: store.to_owned(), ..self }
    }
}

impl LockKind {
    fn of(snapshot: &Snapshot) -> Option<Self> {
        Some(match snapshot.holders.first().or(snapshot.waiters.first())?.lock_mode {
            LockMode::EXCLUSIVE => Self::Mutex,
            LockMode::SHARED | LockMode::UPGRADEABLE => Self::Rwlock,
            _ => Self::Semaphore,
        })
    }
}

impl HolderStatus {
    fn new(entry: &Entry, ledger_state: &LedgerState, now: Now) -> Self {
        let expires = !entry.never_ends();
        let ours = !view::is_foreign(entry);
        let owner = &entry.owner;
        let expires_at = if entry.has_expired() {
            now.minus(entry.renewed.saturating_sub(entry.ttl))
        } else {
            now.plus(entry.left)
        };
        Self {
            id: owner.id(),
            host: owner.host.clone(),
            user: owner.user.clone(),
            pid: (ours && owner.pid != 0).then_some(owner.pid),
            command: owner.program.clone(),
            token: entry.token.map(FencingToken::from),
            note: entry.note.text().map(str::to_owned),
            acquired_at: now.minus(entry.age).filter(|_| ours),
            renewed_at: now.minus(entry.renewed).filter(|_| ours),
            expires_at: expires_at.filter(|_| expires),
            ttl_ms: (expires && ours).then(|| millis(entry.ttl)),
            left_ms: expires.then(|| millis(entry.left)),
            late: entry.is_late(),
            renewals: ours.then_some(entry.renewals),
            at_most_at: Deadline::AtMost.left(&ledger_state.deadlines, entry).and_then(|left| now.plus(left)),
            leftovers: leftovers::of(&ledger_state.deadlines, &owner.id()).map(Into::into),
        }
    }
}

impl WaiterStatus {
    fn new(entry: &Entry, position: usize, ledger_state: &LedgerState, now: Now) -> Self {
        let id = entry.owner.id();
        let host = entry.owner.host.clone();
        let gives_up_at = Deadline::Wait.left(&ledger_state.deadlines, entry).and_then(|left| now.plus(left));
        Self { id, host, since: now.minus(entry.age), position, gives_up_at }
    }
}

/// The time of a snapshot in microseconds, by the store's clock if the snapshot has it.
#[derive(Clone, Copy)]
struct Now(u64);

impl Now {
    fn minus(self, age: Duration) -> Option<Time> {
        Time::from_micros(self.0.saturating_sub(micros(age)))
    }

    fn plus(self, left: Duration) -> Option<Time> {
        Time::from_micros(self.0.saturating_add(micros(left)))
    }
}
