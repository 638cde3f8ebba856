//! Pauses all workers while the process forks.
//!
//! A child might otherwise find a mutex of SQLite or of the VFS locked forever. Where SQLite's own VFS is used, the child
//! would also believe that it holds the file locks of an inherited connection, even on a connection of its own, so there a
//! paused worker closes its connection.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc;
use std::sync::{Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard, Weak};
use std::thread::JoinHandle;

use leasehold_core::poison::IgnorePoison as _;

use crate::conn::liveness;
use crate::sys::vfs;

static GENERATION: AtomicU32 = AtomicU32::new(0);
/// Read-locked while a database is being opened, and write-locked during a fork.
static OPENING: RwLock<()> = RwLock::new(());
/// The workers of this process. It is used only under `OPENING`.
static WORKERS: Mutex<Vec<Registered>> = Mutex::new(Vec::new());

/// Asks a worker to drop `paused`, and wait until the sender of `resume` is dropped.
pub(crate) struct Pause {
    pub(crate) paused: mpsc::Sender<()>,
    pub(crate) resume: mpsc::Receiver<()>,
}

/// The channel to a worker.
pub(crate) trait Pausable: Send + Sync {
    fn pause(&self, pause: Pause);
}

#[derive(Debug)]
pub(crate) struct Registered {
    /// Dead once the worker has been told to exit.
    pub(crate) worker: Weak<dyn Pausable>,
    pub(crate) thread: JoinHandle<()>,
}

/// Holds off a fork, until the database is open and its worker is registered.
pub(crate) fn opening() -> RwLockReadGuard<'static, ()> {
    vfs::close_in_forked_children();
    OPENING.read().ignore_poison()
}

/// Returns how often the stores have been forgotten.
pub(crate) fn generation() -> u32 {
    GENERATION.load(Ordering::SeqCst)
}

pub(crate) fn workers() -> MutexGuard<'static, Vec<Registered>> {
    let mut workers = WORKERS.lock().ignore_poison();
    workers.retain(|registered| !registered.thread.is_finished());
    workers
}

/// While this lives, no store of this process is inside SQLite. Drop it in the parent after the fork.
#[derive(Debug)]
pub struct ForkPause {
    resume: Vec<mpsc::Sender<()>>,
    _opening: RwLockWriteGuard<'static, ()>,
}

impl ForkPause {
    /// Waits until each worker has finished its transaction.
    #[must_use]
    pub fn begin() -> Self {
        let opening = OPENING.write().ignore_poison();
        let mut workers = workers();
        let mut resume = Vec::new();
        let (paused, all_paused) = mpsc::channel();
        for registered in std::mem::take(&mut *workers) {
            let Some(worker) = registered.worker.upgrade() else {
                drop(registered.thread.join());
                continue;
            };
            let (sender, receiver) = mpsc::channel();
            worker.pause(Pause { paused: paused.clone(), resume: receiver });
            resume.push(sender);
            workers.push(registered);
        }
        drop(paused);
        _ = all_paused.recv();
        Self { resume, _opening: opening }
    }

    /// Forgets the parent's workers, whose threads do not exist in the child.
    pub fn end_in_child(self) {
        let inherited = std::mem::take(&mut *WORKERS.lock().ignore_poison());
        std::mem::forget((self.resume, inherited));
    }

    /// Forgets the workers and descriptors of this process, after the program has closed the descriptors itself.
    pub fn forget_stores() {
        GENERATION.fetch_add(1, Ordering::SeqCst);
        std::mem::forget(std::mem::take(&mut *WORKERS.lock().ignore_poison()));
        liveness::forget_descriptors();
        vfs::forget_descriptors();
    }
}
