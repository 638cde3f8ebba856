//! Client liveness: each client keeps a file open and locked for as long as it runs, and the kernel unlocks it
//! however the client exits.

use std::cell::RefCell;
use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, LivenessHandle, LockDelay, Queue, QueueEntry};

use crate::conn::run_dir::{Registration, RunDir, status};
use crate::error::{Failure, Result};
use crate::sys::{self, Probe, Socket, Status};

/// How far each sweep extends an expired anchored lease whose client is still alive.
pub(crate) const ANCHOR_EXTENSION: Duration = Duration::from_secs(2);
/// Maximum number of other clients' liveness files to keep open. Checking an uncached one costs three more system
/// calls.
const MAX_CACHED_PROBES: usize = 64;

/// This client's liveness handle, and cached state about other clients.
#[derive(Debug)]
pub(crate) struct Liveness {
    dir: Arc<RunDir>,
    mine: Option<Registration>,
    open: RefCell<HashMap<Arc<str>, Probe>>,
    dead: RefCell<HashSet<Arc<str>>>,
}

impl Liveness {
    pub(crate) fn new(dir: Arc<RunDir>) -> Self {
        Self { dir, mine: None, open: RefCell::default(), dead: RefCell::default() }
    }

    pub(crate) fn dir(&self) -> &Arc<RunDir> {
        &self.dir
    }

    /// Returns this client's liveness id, creating the liveness file on first use. Read-only clients need none.
    pub(crate) fn register(&mut self) -> Result<Arc<str>> {
        let life = match self.mine.take() {
            Some(life) => life,
            None => self.dir.register()?,
        };
        Ok(self.mine.insert(life).id.clone())
    }

    /// Returns this client's liveness id, if it has one.
    pub(crate) fn id(&self) -> Option<Arc<str>> {
        self.mine.as_ref().map(|life| life.id.clone())
    }

    /// Switches to the run directory of a replacement database. Keeps the current liveness file only if that directory
    /// has it.
    pub(crate) fn move_to(&mut self, dir: Arc<RunDir>, now: BootTime) {
        self.clear_cache();
        let same = self.mine.as_ref().is_none_or(|mine| dir.is_alive(&mine.id));
        if !same {
            // Keep the old liveness file locked. Nothing was released, so users of the old file must not consider us
            // dead.
            self.unregister(Some(BootTime::from_nanos(u64::MAX)), now);
        }
        self.dir = dir;
    }

    /// Returns this client's notification socket, if it has one.
    pub(crate) fn socket(&self) -> Option<&Socket> {
        self.mine.as_ref()?.socket.as_ref()
    }

    pub(crate) fn is_mine(&self, life: &str) -> bool {
        self.mine.as_ref().is_some_and(|mine| &*mine.id == life)
    }

    /// Returns whether the client is known to be dead.
    pub(crate) fn is_dead(&self, life: &Arc<str>) -> bool {
        self.status(life) == Status::Dead
    }

    /// Checks a client's liveness. A missing liveness file does not mean dead, because it may have been deleted by
    /// mistake. The TTL still ends that client's leases.
    fn status(&self, life: &Arc<str>) -> Status {
        if self.is_mine(life) {
            return Status::Alive;
        }
        let mut open = self.open.borrow_mut();
        let found = match open.get(life) {
            Some(probe) => status(probe),
            None => {
                let Some(probe) = self.dir.probe(life) else { return Status::Unknown };
                if open.len() >= MAX_CACHED_PROBES {
                    open.clear();
                }
                status(open.entry(life.clone()).or_insert(probe))
            }
        };
        if found != Status::Dead {
            return found;
        }
        open.remove(life);
        self.dead.borrow_mut().insert(life.clone());
        Status::Dead
    }

    /// Removes expired entries and those of dead clients from a queue. An expired anchored lease is extended
    /// while its client is known to be alive.
    ///
    /// Checks only the entries whose death could unblock a waiter: the holders, and the waiters up to the
    /// first live one. The rest expire on their own. Checking them all would cost two system calls per waiter
    /// on every operation.
    ///
    /// Returns whether a death started a cooldown. Such a cooldown counts from when it is stored.
    pub(crate) fn sweep(&self, queue: &mut Queue, now: BootTime) -> bool {
        let mut found_live_waiter = false;
        let mut dead = Vec::new();
        for entry in &mut queue.members {
            let holds = entry.held.is_some();
            let expired = entry.until <= now;
            let anchored = holds && entry.anchored;
            if (expired && !anchored) || (!holds && found_live_waiter) {
                continue;
            }
            match entry.liveness_id.as_ref().map_or(Status::Unknown, |life| self.status(life)) {
                Status::Dead => dead.push(entry.id),
                // Check again when the client dies or this extension ends.
                Status::Alive if expired => entry.until = now.after(ANCHOR_EXTENSION),
                // The anchor may have been alive until now, so treat the lease as ending now.
                Status::Unknown if expired => dead.push(entry.id),
                Status::Alive | Status::Unknown => found_live_waiter |= !holds,
            }
        }
        let starts_cooldown = |entry: &QueueEntry| {
            let early = entry.until > now || entry.anchored;
            early && entry.held.is_some() && entry.lock_delay != LockDelay::NONE && dead.contains(&entry.id)
        };
        let starts_cooldown = queue.members.iter().any(starts_cooldown);
        queue.sweep(now, |entry| dead.contains(&entry.id));
        starts_cooldown
    }

    /// Returns a duplicate of the liveness descriptor, creating the liveness file if needed.
    pub(crate) fn liveness_handle(&mut self) -> Result<LivenessHandle> {
        let life = match self.mine.take() {
            Some(life) => life,
            None => self.dir.register()?,
        };
        let copy = sys::duplicate(&life.lock);
        self.mine = Some(life);
        copy.map_err(|error| Failure::io("cannot duplicate this process's liveness descriptor", error))
    }

    /// Drains the clients found dead since the last call.
    pub(crate) fn take_dead(&self) -> Vec<Arc<str>> {
        self.dead.borrow_mut().drain().collect()
    }

    /// Scans for all dead clients, including those that no queue refers to.
    pub(crate) fn find_dead(&self) {
        self.dead.borrow_mut().extend(self.dir.dead_clients());
    }

    /// Closes the cached descriptors of other clients' liveness files.
    pub(crate) fn clear_cache(&self) {
        self.open.borrow_mut().clear();
    }

    /// Ends this client's liveness. If `holds` gives the expiry of a lease that is still held, the liveness file stays
    /// locked until at least then, or until the process exits. Closing a store releases nothing, and the
    /// protected work may still be running.
    pub(crate) fn unregister(&mut self, holds: Option<BootTime>, now: BootTime) {
        let Some(Registration { id, lock, socket }) = self.mine.take() else { return };
        drop(socket);
        let mut kept = KEPT_OPEN.lock().ignore_poison();
        kept.retain(|(_, until)| *until > now);
        match holds {
            Some(until) => {
                kept.push((lock, until));
                self.dir.remove_socket(&id);
            }
            None => self.dir.remove_client(&id),
        }
    }
}

/// The liveness descriptors of closed stores that still hold leases.
static KEPT_OPEN: Mutex<Vec<(LivenessHandle, BootTime)>> = Mutex::new(Vec::new());

/// Forgets the descriptors of closed stores, which the program has closed.
pub(crate) fn forget_descriptors() {
    std::mem::forget(std::mem::take(&mut *KEPT_OPEN.lock().ignore_poison()));
}
