//! Gives Python the rules for locks inside work with `db`, and holds the leases that they keep.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use leasehold::bindings::IgnorePoison as _;
use leasehold::bindings::kept::{self, Answer, BlockId, Request, TransactionId};
use leasehold::bindings::lock::Wait;
use pyo3::IntoPyObjectExt as _;
use pyo3::prelude::*;

use crate::convert::to_exception;
use crate::lease::Lease;
use crate::lock::{Acquire, Lock};

static NEXT_BLOCK: AtomicU64 = AtomicU64::new(1);

type Leases = Vec<Py<Lease>>;

#[derive(Debug, Default)]
struct State {
    machine: kept::KeptLocks,
    /// A lease refers to no Python object, so these are in no reference cycle.
    leases: BTreeMap<BlockId, Py<Lease>>,
}

impl State {
    fn copy(&self, py: Python<'_>, ids: &[BlockId]) -> Leases {
        ids.iter().filter_map(|id| self.leases.get(id)).map(|lease| lease.clone_ref(py)).collect()
    }

    fn remove(&mut self, ids: &[BlockId]) -> Leases {
        ids.iter().filter_map(|id| self.leases.remove(id)).collect()
    }
}

/// The leases of one piece of work with `db`, and of all the work inside it.
#[pyclass(frozen, module = "leasehold._native")]
#[derive(Debug, Default)]
pub(crate) struct KeptLocks(Mutex<State>);

impl KeptLocks {
    /// Only threads that hold the GIL lock the mutex, so it is never locked at a fork. Do not create or free a Python
    /// object under it: a finalizer could switch threads, or end a block.
    fn state(&self, _gil: Python<'_>) -> MutexGuard<'_, State> {
        self.0.lock().ignore_poison()
    }
}

#[pymethods]
impl KeptLocks {
    #[new]
    fn new() -> Self {
        Self::default()
    }

    /// Returns whether a transaction keeps one of a lock's names.
    fn is_kept(&self, py: Python<'_>, transaction: u64, lock: &Lock) -> bool {
        let around = [TransactionId(transaction)];
        let machine = &self.state(py).machine;
        let names = lock.description.kept_names();
        names.iter().any(|name| machine.kept_lease(&around, address(&lock.client), name).is_some())
    }

    /// Ends a transaction, and returns the leases to release.
    fn end(&self, py: Python<'_>, transaction: u64) -> Leases {
        let mut state = self.state(py);
        let due = state.machine.end(TransactionId(transaction));
        state.remove(&due)
    }
}

/// The answer for a block that must wait for another one, and then enter again.
#[pyclass(frozen, module = "leasehold._native")]
#[derive(Debug)]
pub(crate) struct TakeTurns {
    #[pyo3(get)]
    timeout: Option<f64>,
}

/// One `with` block of a lock, inside work with `db` or with `db` itself.
#[pyclass(frozen, module = "leasehold._native")]
#[derive(Debug)]
pub(crate) struct Block {
    locks: Py<KeptLocks>,
    lock: Py<Lock>,
    request: Request,
    is_try: bool,
    fails_open: bool,
}

#[pymethods]
impl Block {
    /// `manner` is `wait`, `try` or `fail_open`. The lock's client must have connected, because it may set the TTL.
    /// `around` has each transaction, and whether the caller itself does its work.
    #[new]
    #[pyo3(signature = (locks, lock, manner, *, around, caller, connection, is_joined))]
    fn new(
        locks: Py<KeptLocks>,
        lock: Bound<'_, Lock>,
        manner: &str,
        around: Vec<(u64, bool)>,
        caller: i64,
        connection: Option<u64>,
        is_joined: bool,
    ) -> Self {
        let Lock { client, scope, description, wait } = lock.get();
        let is_try = manner == "try";
        let wait = if is_try { Some(Duration::ZERO) } else { *wait };
        let request = Request {
            block: BlockId(NEXT_BLOCK.fetch_add(1, Ordering::Relaxed)),
            around: around.iter().map(|(id, _)| TransactionId(*id)).collect(),
            own: around.iter().filter(|(_, is_own)| *is_own).map(|(id, _)| TransactionId(*id)).collect(),
            caller: Some(caller.cast_unsigned()),
            client: address(client),
            names: description.kept_names(),
            is_exclusive: description.is_exclusive(),
            scope: scope.as_ref().map(address),
            connection,
            wait: kept::Wait::of(wait, is_joined),
            ttl: ttl_of(lock.py(), lock.get()),
        };
        Self { locks, lock: lock.unbind(), request, is_try, fails_open: manner == "fail_open" }
    }

    /// Returns [`TakeTurns`], the call that acquires the block's missing names, or `None` if it has borrowed them all.
    /// `waited` is the seconds for which the block has taken turns.
    fn enter(&self, py: Python<'_>, waited: f64) -> PyResult<Py<PyAny>> {
        let waited = Duration::try_from_secs_f64(waited).unwrap_or_default();
        let answer = self.locks.get().state(py).machine.enter(&self.request, waited);
        match answer {
            Answer::Borrow => Ok(py.None()),
            Answer::Acquire { names, wait, in_scope } => {
                let lock = self.lock.get();
                let mut description = lock.description.clone();
                if names.len() < self.request.names.len() {
                    description = Arc::new(description.with_names(names));
                }
                let wait = if self.is_try { Wait::Try } else { wait.map_or(Wait::Forever, Wait::Within) };
                let is_default_limit = self.request.wait.is_default();
                let fails_open = self.fails_open;
                let acquire = Acquire { description, wait, waited, is_default_limit, in_scope, fails_open };
                lock.start(py, acquire)?.into_py_any(py)
            }
            Answer::TakeTurns(limit) => {
                TakeTurns { timeout: limit.map(|limit| limit.as_secs_f64()) }.into_py_any(py)
            }
            Answer::Refuse => Err(self.other_connection(py)),
        }
    }

    /// Takes the result of the call from `enter`, if there was one, and returns a lease for all the block's names.
    fn lease(&self, py: Python<'_>, acquired: Option<Py<Lease>>) -> PyResult<Py<Lease>> {
        let block = self.request.block;
        let mut state = self.locks.get().state(py);
        if let Some(lease) = &acquired {
            state.machine.acquired(block);
            state.leases.insert(block, lease.clone_ref(py));
        }
        let leases = state.copy(py, &state.machine.leases_of(block));
        drop(state);
        match acquired {
            Some(lease) if leases.len() == 1 => Ok(lease),
            Some(_) | None => Py::new(py, Lease::view_of(py, leases, &self.request.names)?),
        }
    }

    /// Makes a transaction keep the block's leases. Returns false if the lock is not exclusive.
    fn keep(&self, py: Python<'_>, transaction: u64) -> bool {
        self.locks.get().state(py).machine.keep(self.request.block, TransactionId(transaction))
    }

    /// Ends the block. Returns the leases to release, and those that outlast it.
    fn leave(&self, py: Python<'_>) -> (Leases, Leases) {
        let mut state = self.locks.get().state(py);
        let mut held = Vec::new();
        for id in state.machine.leases_of(self.request.block) {
            if state.leases.get(&id).is_some_and(|lease| lease.get().is_given_up(py)) {
                state.machine.forget(id);
            } else {
                held.push(id);
            }
        }
        let due = state.machine.leave(self.request.block);
        (state.remove(&due), state.copy(py, &held))
    }

    /// Whether the caller has passed the same fence on another connection.
    #[getter]
    fn is_behind_own_fence(&self, py: Python<'_>) -> bool {
        self.locks.get().state(py).machine.is_behind_own_fence(self.request.block)
    }

    /// Returns the exception for a block that would wait for that fence.
    fn other_connection(&self, py: Python<'_>) -> PyErr {
        to_exception(py, &kept::other_connection(&self.request.names.join(", ")).into())
    }
}

/// Returns zero for a lock with an invalid option, which its acquire then reports.
fn ttl_of(py: Python<'_>, lock: &Lock) -> Duration {
    let connection = lock.client.get().connection(py);
    connection.opened().and_then(|client| lock.description.ttl(client).ok()).unwrap_or_default()
}

/// Returns the number by which the machine knows a client or scope.
fn address<T>(object: &Py<T>) -> u64 {
    object.as_ptr().addr() as u64
}
