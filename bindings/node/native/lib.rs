//! The operations of `leasehold-native`, as the TypeScript in `../src` uses them.
//!
//! Nothing here waits, and no engine thread runs JavaScript. A wake-up only asks the event loop to poll.

use std::cell::Cell;
use std::fmt;
use std::sync::{Arc, Mutex};

use leasehold_native::IgnorePoison as _;
use leasehold_native::message::Status;
use leasehold_native::operation::{self, Operation};
use leasehold_native::worker::Worker;
use leasehold_native::{
    call, client, db, election, idempotent, job, kept, lease, log, lookup, mistakes, parse, password,
    schedule, scope, sql, teardown,
};
use napi::bindgen_prelude::{BufferSlice, Either, Function};
use napi::threadsafe_function::ThreadsafeFunctionCallMode;
use napi::{CleanupEnvHook, Env};
use napi_derive::napi;

const OWN_HOLDER_HINT: &str = "this process holds it; plain locks are not reentrant, so pass the lease to nested code, use client.scope(), or else wait longer";

/// `native.ts` has the same names.
const OPERATIONS: &[(&str, Operation)] = &[
    ("checkUrl", parse::url),
    ("parseDuration", parse::duration),
    ("nameWeekdays", parse::named_weekdays),
    ("connect", client::connect),
    ("namespace", client::namespace),
    ("close", client::close),
    ("forgetClient", client::forget),
    ("clientStopped", client::stopped),
    ("flushBeforeExit", client::flush_before_exit),
    ("newPasswordSource", password::new_source),
    ("answerPassword", password::answer),
    ("inspect", client::inspect),
    ("reset", client::reset),
    ("readCounters", client::read_counters),
    ("newScope", scope::new),
    ("forgetScope", scope::forget),
    ("acquire", lease::acquire),
    ("check", lease::check),
    ("confirmLease", lease::confirm),
    ("lost", lease::lost),
    ("release", lease::release),
    ("releaseAfterWork", lease::release_after_work),
    ("discard", lease::discard),
    ("beginJob", job::begin),
    ("beginJobIn", job::begin_in),
    ("beginJobAfter", job::begin_after),
    ("setFailureReason", job::set_failure_reason),
    ("endJob", job::end),
    ("hurryJobEnd", job::hurry_end),
    ("forgetJob", job::forget),
    ("newSchedule", schedule::new),
    ("checkSchedule", schedule::check),
    ("afterGrace", schedule::after_grace),
    ("nextRun", schedule::next_run),
    ("stopSchedule", schedule::stop),
    ("beginIdempotent", idempotent::begin),
    ("endIdempotent", idempotent::end),
    ("forgetIdempotent", idempotent::forget),
    ("campaign", election::campaign),
    ("leader", election::leader),
    ("checkTerm", election::check),
    ("termEnding", election::ending),
    ("watchStalls", election::watch_stalls),
    ("resign", election::resign),
    ("poll", call::poll),
    ("cancel", call::cancel),
    ("takeWoken", call::take_woken),
    ("setLogLevel", log::set_level),
    ("listenToLog", log::listen),
    ("stopListeningToLog", log::stop_listening),
    ("takeLogRecords", log::take_records),
    ("newTransaction", db::new),
    ("nestTransaction", db::nest),
    ("newSweep", db::new_sweep),
    ("startPhase", db::start),
    ("resumePhase", db::resume),
    ("awaitPhase", db::wait),
    ("endTransaction", db::end),
    ("databaseSql", db::sql),
    ("beginIdempotentIn", idempotent::begin_in),
    ("continueLookup", lookup::go_on),
    ("endLookup", lookup::end),
    ("newLookupTransaction", db::new_lookup),
    ("newForget", db::new_forget),
    ("setSchema", db::set_schema),
    ("hasSnapshot", db::has_snapshot),
    ("connectionWait", db::connection_wait),
    ("refuseConnection", db::refuse_connection),
    ("newKeptLocks", kept::new),
    ("freeKeptLocks", kept::free),
    ("enterBlock", kept::enter),
    ("waitLimit", kept::wait_limit),
    ("blockAcquired", kept::acquired),
    ("adoptLease", kept::adopt),
    ("leasesOfBlock", kept::leases_of),
    ("keepBlock", kept::keep),
    ("leaveBlock", kept::leave),
    ("endKeeping", kept::end),
    ("isBehindOwnFence", kept::is_behind_own_fence),
    ("refuseOtherConnection", kept::refuse_other_connection),
    ("sqlEffects", sql::effects),
    ("savepointSql", sql::savepoint),
    ("isForever", parse::is_forever),
    ("connectionWaitWithoutLease", db::connection_wait_without_lease),
    ("report", mistakes::report),
    ("checkKey", mistakes::check_key),
    ("checkFingerprint", mistakes::check_fingerprint),
];

/// Returns the version, which must be that of the TypeScript.
#[napi]
pub fn version() -> &'static str {
    env!("CARGO_PKG_VERSION")
}

/// Returns the names of the operations, by index.
#[napi]
pub fn operations() -> Vec<&'static str> {
    OPERATIONS.iter().map(|(name, _)| *name).collect()
}

/// What asks the event loop to poll, while the binding listens.
type WakeSlot = Arc<Mutex<Option<Box<dyn Fn() + Send>>>>;

/// One thread's connection to the engine.
#[napi]
pub struct NativeWorker {
    worker: Arc<Worker>,
    wake: WakeSlot,
    /// Empties `wake` if the thread ends while the binding listens.
    hook: Cell<Option<CleanupEnvHook<()>>>,
}

impl fmt::Debug for NativeWorker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NativeWorker").finish_non_exhaustive()
    }
}

#[napi]
impl NativeWorker {
    /// Creates a worker that does not listen yet.
    #[napi(constructor)]
    pub fn new(env: &Env) -> napi::Result<Self> {
        let wake = WakeSlot::default();
        let notified = wake.clone();
        let worker = Worker::new(move || notified.lock().ignore_poison().iter().for_each(|wake| wake()));
        env.add_env_cleanup_hook(worker.clone(), |worker| teardown::end_worker(&worker))?;
        Ok(Self { worker, wake, hook: Cell::new(None) })
    }

    /// Makes the event loop call `on_wake` when there are handles to poll. That does not keep the loop alive.
    #[napi]
    pub fn listen(&self, env: &Env, on_wake: Function<'_, (), ()>) -> napi::Result<()> {
        self.stop_listening(env)?;
        // Creating this also keeps the library loaded after the last worker, whose engine threads may still be ending.
        let function = on_wake.build_threadsafe_function::<()>().weak::<true>().build()?;
        let slot = self.wake.clone();
        // Hooks run in reverse order, so this one takes the function from the engine's threads before Node.js frees it.
        let hook = env.add_env_cleanup_hook((), move |()| drop(slot.lock().ignore_poison().take()))?;
        self.hook.set(Some(hook));
        let mut wake = self.wake.lock().ignore_poison();
        let wake = wake.insert(Box::new(move || {
            function.call((), ThreadsafeFunctionCallMode::NonBlocking);
        }));
        // Only the first of the woken handles notifies, and nobody may have heard that.
        wake();
        Ok(())
    }

    /// Frees the function of [`listen`](Self::listen), and with it all that it refers to.
    #[napi]
    pub fn stop_listening(&self, env: &Env) -> napi::Result<()> {
        drop(self.wake.lock().ignore_poison().take());
        self.hook.take().map_or(Ok(()), |hook| env.remove_env_cleanup_hook(hook))
    }

    /// Runs the operation with this index. Writes the reply to `pool` at `offset` and returns its length, which is 0 for a
    /// call that has no result yet. A new buffer costs more than most operations, so only a reply that does not fit gets one.
    #[napi]
    pub fn invoke<'env>(
        &self,
        env: &'env Env,
        index: u32,
        handle: i64,
        request: &[u8],
        mut pool: BufferSlice<'_>,
        offset: u32,
    ) -> napi::Result<Either<u32, BufferSlice<'env>>> {
        let Some((_, operation)) = OPERATIONS.get(index as usize) else {
            return Err(napi::Error::from_reason("there is no such operation; this is a bug in Leasehold"));
        };
        let reply = self.worker.enter(|| operation::run(*operation, handle, request, OWN_HOLDER_HINT));
        let bytes = reply.bytes();
        if bytes == [Status::Pending as u8] {
            return Ok(Either::A(0));
        }
        let room = pool.get_mut(offset as usize..).and_then(|free| free.get_mut(..bytes.len()));
        match room.zip(u32::try_from(bytes.len()).ok()) {
            Some((room, length)) => {
                room.copy_from_slice(bytes);
                Ok(Either::A(length))
            }
            None => BufferSlice::copy_from(env, bytes).map(Either::B),
        }
    }
}
