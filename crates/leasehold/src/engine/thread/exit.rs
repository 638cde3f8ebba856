//! Briefly delays process exit until the store has acknowledged the releases.
//!
//! An exit has two stages. The first runs among the program's own exit handlers, which may still work under a lease, so it
//! only finishes the releases that were requested. The second runs after them, and also releases what is [held].

mod held;

use std::rc::Rc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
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

/// The longest delay of an exit, for all stages and clients together.
const MAX_DELAY: Duration = Duration::from_secs(2);
// Other threads work until the process is gone, which must be before the next holder starts.
const _: () = assert!(MAX_DELAY.as_secs() < held::COOLDOWN.as_secs());
/// How many times the registry's lock is tried, a millisecond apart.
const LOCK_ATTEMPTS: u32 = 100;

static ENGINES: Mutex<Vec<Arc<Flush>>> = Mutex::new(Vec::new());
/// How much of [`MAX_DELAY`] the exit has used.
static DELAYED_MS: AtomicU64 = AtomicU64::new(0);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The program's own code may still run.
    Exiting,
    /// Nothing follows but the end of the process.
    Last,
}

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
    fn request(self: &Arc<Self>, stage: Stage) {
        let Some(commands) = self.commands.upgrade() else { return };
        let flush = self.clone();
        let work = move |engine: Rc<Engine>| {
            async move {
                if stage == Stage::Last {
                    engine.empty_inbox();
                    held::release_all(&engine);
                }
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
        // First, or the next stage could find the engine and wait for it in vain.
        if let Some(mut engines) = engines() {
            engines.retain(|flush| !Arc::ptr_eq(flush, &self.0));
        }
        self.0.finish();
    }
}

pub(super) fn register(handle: &Handle) -> Option<Registration> {
    static HOOKED: AtomicBool = AtomicBool::new(false);
    if !HOOKED.swap(true, Ordering::SeqCst) {
        sys::after_exit_handlers(after_exit_handlers);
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

extern "C" fn after_exit_handlers() {
    panics::contain(release_before_exit);
}

/// Waits briefly for the releases that are under way, for a process that is about to end without running its exit
/// handlers. On Windows, a binding must call this or [`release_before_exit`], because a DLL has no usable exit handler.
pub fn flush_before_exit() {
    run(Stage::Exiting);
}

/// Like [`flush_before_exit`], and releases the exclusive leases that are still held, with a short cooldown. The process
/// must end as soon as this returns, so none of the program's shutdown hooks may run beside it or after it.
pub fn release_before_exit() {
    run(Stage::Last);
}

fn run(stage: Stage) {
    let mut flushes = engines().map(|engines| engines.clone()).unwrap_or_default();
    flushes.retain(|flush| flush.process.is_this());
    for flush in &flushes {
        flush.request(stage);
    }
    let clock = Clock::system();
    let began = clock.now();
    let delayed = Duration::from_millis(DELAYED_MS.load(Ordering::SeqCst));
    let deadline = began.after(MAX_DELAY.saturating_sub(delayed));
    for flush in flushes {
        let waited =
            flush.changed.wait_timeout_while(flush.done(), deadline.since(clock.now()), |done| !*done);
        // The next stage waits again.
        *waited.ignore_poison().0 = false;
    }
    let waited = clock.now().since(began).min(MAX_DELAY);
    DELAYED_MS.fetch_add(u64::try_from(waited.as_millis()).unwrap_or_default(), Ordering::SeqCst);
}
