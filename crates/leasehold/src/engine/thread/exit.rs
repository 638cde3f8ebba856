//! Briefly delays process exit until the releases that were already requested are acknowledged.
//!
//! Leases that are still held are left alone: another thread may be using them until the process ends.

use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, TryLockError};
use std::time::Duration;

use futures_util::FutureExt;
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{Clock, Process};
use tokio::sync::mpsc::WeakUnboundedSender;

use crate::engine::context::Engine;
use crate::engine::ops::sweep;
use crate::engine::panics;
use crate::engine::thread::command::{Command, Handle};
use crate::sys;

/// The longest delay of an exit, for all clients together.
const MAX_DELAY: Duration = Duration::from_secs(2);
/// How many times the registry's lock is tried, a millisecond apart.
const LOCK_ATTEMPTS: u32 = 100;

static ENGINES: Mutex<Vec<Arc<Flush>>> = Mutex::new(Vec::new());

#[derive(Debug)]
struct Flush {
    /// A forked child inherits the entry, but not the engine's thread.
    process: Process,
    commands: WeakUnboundedSender<Command>,
    done: Mutex<bool>,
    changed: Condvar,
}

impl Flush {
    fn done(&self) -> MutexGuard<'_, bool> {
        self.done.lock().ignore_poison()
    }

    fn finish(&self) {
        *self.done() = true;
        self.changed.notify_all();
    }

    /// Asks the engine to report when its releases are acknowledged. One that takes no more commands is closing, and
    /// reports that by dropping its [`Registration`].
    fn request(self: &Arc<Self>) {
        let Some(commands) = self.commands.upgrade() else { return };
        let flush = self.clone();
        let work = move |engine: Rc<Engine>| {
            async move {
                // An acquire that was just dropped withdraws its claim first.
                tokio::task::yield_now().await;
                engine.cleanup.releases_done().await;
                sweep::finish(&engine).await;
                engine.shared.events.flush();
                flush.finish();
            }
            .boxed_local()
        };
        drop(commands.send(Command::Run(Box::new(work))));
    }
}

/// Makes process exit wait for the engine until this is dropped.
#[derive(Debug)]
pub(super) struct Registration(Arc<Flush>);

impl Drop for Registration {
    fn drop(&mut self) {
        self.0.finish();
        if let Some(mut engines) = engines() {
            engines.retain(|flush| !Arc::ptr_eq(flush, &self.0));
        }
    }
}

pub(super) fn register(handle: &Handle) -> Option<Registration> {
    static HOOKED: AtomicBool = AtomicBool::new(false);
    if !HOOKED.swap(true, Ordering::SeqCst) {
        sys::at_exit(at_exit);
    }
    let flush = Arc::new(Flush {
        process: Process::this(),
        commands: handle.downgrade(),
        done: Mutex::new(false),
        changed: Condvar::new(),
    });
    engines()?.push(flush.clone());
    Some(Registration(flush))
}

/// Makes process exit leave the existing engines alone.
pub(super) fn forget_engines() {
    std::mem::forget(engines().map(|mut engines| std::mem::take(&mut *engines)));
}

/// Locks the registry, or gives up: in a forked child, the lock may belong to a thread that does not exist there.
fn engines() -> Option<MutexGuard<'static, Vec<Arc<Flush>>>> {
    for _ in 0..LOCK_ATTEMPTS {
        match ENGINES.try_lock() {
            Ok(engines) => return Some(engines),
            Err(TryLockError::Poisoned(poisoned)) => return Some(poisoned.into_inner()),
            Err(TryLockError::WouldBlock) => std::thread::sleep(Duration::from_millis(1)),
        }
    }
    None
}

extern "C" fn at_exit() {
    panics::contain(flush_before_exit);
}

/// Does what a normal exit does, for a process that is about to end without running its exit handlers. On Windows,
/// a binding must always call this, because a DLL has no usable exit handler.
pub fn flush_before_exit() {
    let mut flushes = engines().map(|engines| engines.clone()).unwrap_or_default();
    flushes.retain(|flush| flush.process.is_this());
    flushes.iter().for_each(Flush::request);
    let clock = Clock::system();
    let deadline = clock.now().after(MAX_DELAY);
    for flush in flushes {
        let waited =
            flush.changed.wait_timeout_while(flush.done(), deadline.since(clock.now()), |done| !*done);
        // The exit handlers may run after all.
        *waited.ignore_poison().0 = false;
    }
}
