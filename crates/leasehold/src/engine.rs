//! The engine: the client's background thread. It runs all I/O, timers, renewals and releases, so that none
//! of them depends on which async runtime the user's program has, if any.
//!
//! An acquire makes its [first attempt](acquire::first) in a batch. If the lock is contended, it joins a local
//! [`wait_queue`], whose first waiter drives the [`acquire`] loop. The granted lease's [`state`] is shared with its
//! holder. The watchdog in [`renew`] keeps it alive until [`release`].

pub(crate) mod acquire;
pub(crate) mod acquire_all;
pub(crate) mod claims;
pub(crate) mod convert;
pub(crate) mod deadlock;
pub(crate) mod detached;
mod dispatch;
pub(crate) mod early;
mod exit;
mod expiry;
pub(crate) mod idle;
pub(crate) mod inbox;
mod latency;
pub(crate) mod options;
mod outbox;
pub(crate) mod panics;
pub(crate) mod release;
pub(crate) mod renew;
mod request;
pub(crate) mod retry;
mod shutdown;
pub(crate) mod state;
mod tasks;
pub(crate) mod trial;
pub(crate) mod wait_queue;
mod wake_batch;

use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use leasehold_core::{
    BootTime, Busy, Claim, Clock, ConfigError, Error, LockName, LostReason, Op, Owner, ReleaseMode, Result,
    Store,
};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use self::acquire::first::{self, LoneWaiter};
use self::claims::ClaimFactory;
use self::deadlock::DeadlockDetector;
use self::dispatch::Dispatcher;
use self::early::{EarlyClaim, EarlyGate};
use self::expiry::ExpiryTimer;
use self::idle::IdleCounter;
use self::inbox::Inbox;
use self::latency::Latency;
use self::outbox::Outbox;
use self::release::{CleanupTracker, PendingRelease, local};
use self::renew::Watchdog;
use self::state::LeaseInner;
use self::wait_queue::registry::QueueRegistry;
use self::wait_queue::{TimedOutWaiter, WaitQueue, Waiter};
use self::wake_batch::WakeBatch;
use crate::telemetry::event::{Event, Observer};
pub(crate) use tasks::{call_panicked, stopped};

/// A request to the engine from another thread or task.
pub(crate) enum Command {
    /// Starts the acquire of a waiter that no other task of this client is ahead of.
    Acquire(LoneWaiter),
    /// The same, for a waiter whose claim has been written already.
    AcquireEarly(Box<(LoneWaiter, EarlyClaim)>),
    /// A waiter has joined this local queue and needs the engine.
    ServiceQueue(Arc<WaitQueue>),
    /// Delivers an event to the observers.
    Emit(Event),
    Release {
        lease: Arc<LeaseInner>,
        mode: ReleaseMode,
        reply: Option<oneshot::Sender<Result<()>>>,
    },
    /// Stops renewing a lease without releasing it.
    Keep {
        lease: Arc<LeaseInner>,
    },
    /// Rechecks these leases now, because their state has changed.
    Recheck(Vec<Arc<LeaseInner>>),
    /// Renews a lease now, and replies with the result.
    Ensure {
        lease: Arc<LeaseInner>,
        reply: oneshot::Sender<Result<()>>,
    },
    /// Calls a function on the engine's thread, in order with the other commands.
    Call(Call),
    /// Runs any other work as a task on the engine's thread.
    Run(Box<dyn FnOnce(Rc<Engine>) -> LocalBoxFuture<'static, ()> + Send>),
    /// Finishes pending work, closes the store and shuts down.
    Close {
        /// How long to wait for releases to be acknowledged.
        within: Duration,
        reply: oneshot::Sender<Result<()>>,
    },
}

pub(crate) type Call = Box<dyn FnOnce(&Rc<Engine>) + Send>;

/// The channel for sending commands to the engine.
pub(crate) type Handle = mpsc::UnboundedSender<Command>;

/// The engine's configuration.
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    pub(crate) clock: Clock,
    pub(crate) owner: Arc<Owner>,
    pub(crate) timeout: Duration,
    pub(crate) observers: Vec<Arc<dyn Observer>>,
    pub(crate) claims: Arc<ClaimFactory>,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) early: Arc<EarlyGate>,
    /// The local wait queues.
    pub(crate) queues: Arc<QueueRegistry>,
    pub(crate) expiry: Arc<ExpiryTimer>,
    /// Whether the engine runs as a task on the current thread instead of on a thread of its own.
    pub(crate) on_local_set: bool,
    /// Notified when the thread goes idle, which a simulation waits for.
    pub(crate) idle: Option<IdleCounter>,
}

impl Settings {
    /// Returns whether an observer or trace-level subscriber wants high-volume events.
    pub(crate) fn is_observed(&self) -> bool {
        !self.observers.is_empty()
            || panics::contain(|| tracing::enabled!(tracing::Level::TRACE)).unwrap_or(false)
    }
}

/// Opens the store. Runs on the engine's thread, because opening may block.
pub(crate) type Opener = Box<dyn FnOnce() -> Result<Arc<dyn Store>> + Send>;

/// Receives the store once it is open.
pub(crate) type Opening = oneshot::Receiver<Result<Arc<dyn Store>>>;

/// Starts the engine's thread or task.
pub(crate) fn start(settings: Settings, open: Opener) -> Result<(Handle, Opening)> {
    let (handle, commands) = mpsc::unbounded_channel();
    let (opened, opening) = oneshot::channel();
    if settings.on_local_set {
        let store = open()?;
        drop(opened.send(Ok(store.clone())));
        tokio::task::spawn_local(run(settings, store, commands, None));
        return Ok((handle, opening));
    }
    // No exit hook for a simulation, whose clock stands still at exit.
    let at_exit = settings.idle.is_none().then(|| exit::register(&handle)).flatten();
    let body = move || match open() {
        Ok(store) => {
            // The caller may have gone away, in which case no commands follow either.
            drop(opened.send(Ok(store.clone())));
            serve(settings, store, commands, at_exit);
        }
        Err(error) => drop(opened.send(Err(error))),
    };
    match std::thread::Builder::new().name("leasehold".to_owned()).spawn(body) {
        Ok(_) => Ok((handle, opening)),
        Err(error) => Err(ConfigError::new(format!("cannot start the client's thread: {error}")).into()),
    }
}

fn serve(
    settings: Settings,
    store: Arc<dyn Store>,
    commands: mpsc::UnboundedReceiver<Command>,
    at_exit: Option<exit::Registration>,
) {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    if let Some(idle) = &settings.idle {
        runtime.on_thread_park(idle.park_hook());
    }
    let runtime = match runtime.enable_all().build() {
        Ok(runtime) => runtime,
        // For example, out of file descriptors. Dropping the commands fails each of them.
        Err(error) => return tracing::error!(%error, "the client's runtime could not be started"),
    };
    tokio::task::LocalSet::new().block_on(&runtime, run(settings, store, commands, at_exit));
}

/// Runs the engine, from the first command until the last lease ends.
async fn run(
    settings: Settings,
    store: Arc<dyn Store>,
    mut commands: mpsc::UnboundedReceiver<Command>,
    mut at_exit: Option<exit::Registration>,
) {
    let engine = Rc::new_cyclic(|this| Engine::new(settings, store, this.clone()));
    let tasks = [
        engine.spawn(engine.first_attempts.clone().run(engine.clone(), first::send)),
        engine.spawn(engine.settled_releases.clone().run(engine.clone(), release::send_settled)),
        engine.spawn(renew::run(engine.clone())),
        engine.spawn(renew::watch_data_loss(engine.clone())),
        engine.spawn(deadlock::run(engine.clone())),
    ];
    let (mut closing, mut timeout) = (None, engine.settings.timeout);
    while let Some(command) = commands.recv().await {
        if let Command::Close { within, reply } = command {
            (closing, timeout) = (Some(reply), within);
            // The caller decides how long to wait for this close.
            drop(at_exit.take());
            break;
        }
        engine.handle(command);
    }
    engine.settings.early.close();
    // Later commands fail with "the client was closed" when their reply senders are dropped.
    commands.close();
    while let Ok(command) = commands.try_recv() {
        engine.handle(command);
    }
    let closed = shutdown::close(&engine, timeout).await;
    tasks.iter().for_each(JoinHandle::abort);
    engine.dispatcher.flush();
    drop(at_exit);
    if let Some(reply) = closing {
        panics::contain(|| drop(reply.send(closed)));
    }
    shutdown::expire_remaining(&engine).await;
}

/// The client state that lives on the engine's thread.
#[derive(Debug)]
pub(crate) struct Engine {
    /// A reference to this engine, for the tasks that it spawns.
    pub(crate) this: Weak<Engine>,
    pub(crate) store: Arc<dyn Store>,
    /// The store's name for errors.
    pub(crate) store_name: String,
    pub(crate) clock: Clock,
    pub(crate) settings: Settings,
    pub(crate) claims: Arc<ClaimFactory>,
    first_attempts: Rc<Outbox<LoneWaiter>>,
    settled_releases: Rc<Outbox<PendingRelease>>,
    pub(crate) watchdog: Watchdog,
    pub(crate) cleanup: CleanupTracker,
    pub(crate) wakeups: Rc<WakeBatch>,
    /// Cancelled when the client starts closing, so that tasks stop waiting for the store.
    pub(crate) closing: CancellationToken,
    pub(crate) deadlocks: DeadlockDetector,
    pub(crate) latency: Latency,
    dispatcher: Dispatcher,
}

impl Engine {
    fn new(settings: Settings, store: Arc<dyn Store>, this: Weak<Self>) -> Self {
        Self {
            this,
            store_name: store.to_string(),
            store,
            clock: settings.clock.clone(),
            claims: settings.claims.clone(),
            first_attempts: Outbox::new(),
            settled_releases: Outbox::new(),
            watchdog: Watchdog::new(settings.clock.clone()),
            cleanup: CleanupTracker::default(),
            wakeups: WakeBatch::new(),
            closing: CancellationToken::new(),
            deadlocks: DeadlockDetector::default(),
            latency: Latency::new(settings.timeout),
            dispatcher: Dispatcher::new(
                &settings.observers,
                settings.on_local_set || settings.idle.is_some(),
            ),
            settings,
        }
    }

    fn handle(self: &Rc<Self>, command: Command) {
        if panics::contain(|| self.execute(command)).is_none() {
            self.stop();
        }
    }

    fn execute(self: &Rc<Self>, command: Command) {
        // The command may concern a lease that is still in the inbox.
        if !matches!(command, Command::Acquire(_) | Command::AcquireEarly(_) | Command::ServiceQueue(_)) {
            self.empty_inbox();
        }
        match command {
            Command::Acquire(waiter) => first::start(self, waiter),
            Command::AcquireEarly(early) => {
                self.first_attempts.spawn(self, first::finish_early(self.clone(), *early))
            }
            Command::ServiceQueue(queue) => self.service_queue(&queue),
            Command::Emit(event) => self.emit(&event),
            Command::Release { lease, mode, reply } => local::release(self, lease, mode, reply),
            Command::Keep { lease } => local::keep(self, &lease),
            Command::Recheck(leases) => self.watchdog.recheck(&leases),
            Command::Ensure { lease, reply } => self.watchdog.ensure(&lease, reply),
            Command::Call(call) => call(self),
            Command::Run(work) => drop(tokio::task::spawn_local(work(self.clone()))),
            Command::Close { reply, .. } => drop(reply.send(Ok(()))),
        }
    }

    /// Starts the background work that a local queue needs: deadlock detection and timeouts.
    pub(crate) fn service_queue(self: &Rc<Self>, queue: &Arc<WaitQueue>) {
        self.settings.queues.set_detector_running(true);
        self.deadlocks.wake();
        if queue.needs_timeout_task() {
            // From now on it is timed, whatever happens until the task runs.
            let next = queue.next_deadline(self.first_attempt());
            let timeout_task = self.spawn(time_out_waiters(self.clone(), queue.clone(), next));
            queue.set_timeout_task(timeout_task.abort_handle());
        }
    }

    /// How long a wait is extended for its first attempt, including the time that a slow link needs to connect.
    fn first_attempt(&self) -> Duration {
        self.latency.first_attempt().saturating_add(self.store.extra_time())
    }

    /// Starts the acquire loop if the local queue still has waiters, and otherwise removes the queue.
    pub(crate) fn resume_queue(self: &Rc<Self>, queue: &Arc<WaitQueue>) {
        if self.settings.queues.resume(queue) {
            self.spawn(acquire::run(self.clone(), queue.clone(), None));
        }
    }

    /// Lets the next local waiter for a lock proceed, if there is one.
    pub(crate) fn vacate(self: &Rc<Self>, name: &LockName) {
        if let Some(queue) = self.settings.queues.vacate(name) {
            self.resume_queue(&queue);
        }
    }

    /// Fails all waiters, and waits until every acquire loop has started to release its claim. An abandoned
    /// queue entry would block other clients until it expired.
    pub(crate) async fn fail_all_waiters(&self) {
        let queues = self.settings.queues.close();
        for queue in &queues {
            self.fail(queue, &release::client_closed());
        }
        for queue in queues {
            queue.acquire_loop_ended().await;
        }
    }

    /// Fails a waiter that has timed out and left its queue, naming the holder if possible.
    fn time_out(self: &Rc<Self>, timed_out: TimedOutWaiter) {
        let engine = self.clone();
        self.spawn(async move { engine.cleanup.track(engine.report_timeout(timed_out)).await });
    }

    async fn report_timeout(&self, timed_out: TimedOutWaiter) {
        let error = tokio::select! {
            biased;
            error = self.timeout_error(&timed_out) => error,
            () = self.closing.cancelled() => release::client_closed(),
        };
        // The waiter's future may have been dropped in the meantime.
        if timed_out.waiter.reply.fail(&error) {
            self.not_acquired(&timed_out.waiter, error);
        }
    }

    /// Returns the error for a wait that timed out: "busy" only with evidence, otherwise a store error.
    async fn timeout_error(&self, timed_out: &TimedOutWaiter) -> Error {
        let TimedOutWaiter { waiter, ahead, last_error, store_silent, held_here } = timed_out;
        if let Some(error) = last_error {
            return error.clone();
        }
        let name = &waiter.options.name;
        let unanswered = store_silent.then(|| self.clock.now().since(waiter.requested_at));
        let (busy, silence) = match self.look_up_holder(name, *ahead).await {
            Ok(busy) if busy.holder.is_some() || busy.closed.is_some() => (busy, None),
            Ok(busy) => (busy, unanswered),
            Err(_) => {
                let silence = self.latency.silence(self.clock.now()).filter(|_| !held_here);
                (Busy::unknown(name.clone(), *ahead), unanswered.or(silence))
            }
        };
        match silence {
            Some(silence) => self.no_response(Op::Claim, Some(name), silence),
            None => Error::TimedOut { waited: waiter.wait.unwrap_or_default(), busy: Box::new(busy) },
        }
    }

    /// Fails every waiter in a local queue with this error.
    pub(crate) fn fail(&self, queue: &WaitQueue, error: &Error) {
        for waiter in queue.fail(error) {
            self.not_acquired(&waiter, error.clone());
        }
    }

    fn not_acquired(&self, waiter: &Waiter, error: Error) {
        let (name, waited) = (waiter.options.name.clone(), self.clock.now().since(waiter.requested_at));
        self.emit(&Event::NotAcquired { name, waited, error });
    }

    /// Looks up who holds a lock, with a short timeout.
    pub(crate) async fn busy(&self, name: &LockName, ahead: Option<u32>) -> Busy {
        self.look_up_holder(name, ahead).await.unwrap_or_else(|_| Busy::unknown(name.clone(), ahead))
    }

    async fn look_up_holder(&self, name: &LockName, ahead: Option<u32>) -> Result<Busy> {
        let snapshot =
            self.call(Op::Inspect, Some(name), self.latency.lookup(), self.store.inspect(name)).await?;
        Ok(Busy::from_snapshot(&snapshot, ahead, &self.settings.owner))
    }

    /// Checks that the store supports the claim.
    pub(crate) fn check(&self, claim: &Claim) -> Result<()> {
        let capabilities = self.store.capabilities();
        capabilities.check(claim).map_err(|error| match (error, self.store.limiting_option()) {
            // No option limits the range of TTLs.
            (Error::Unsupported(error), Some(option)) if capabilities.ttl.contains(&claim.ttl) => {
                error.with_option(option).into()
            }
            (error, _) => error,
        })
    }

    pub(crate) fn emit(&self, event: &Event) {
        self.dispatcher.emit(event);
    }
}

impl Drop for Engine {
    /// Fails the remaining waiters, which would otherwise wait forever.
    fn drop(&mut self) {
        for queue in self.settings.queues.close() {
            queue.fail(&release::client_closed());
        }
        self.close_inbox();
        // No task is left to renew these leases or to report their expiry.
        for lease in self.watchdog.unfinished() {
            lease.end(LostReason::Expired);
        }
        self.settings.expiry.stop();
    }
}

/// Times out the waiters of a local queue, for as long as any of them has a deadline.
async fn time_out_waiters(engine: Rc<Engine>, queue: Arc<WaitQueue>, mut next: Option<BootTime>) {
    while let Some(deadline) = next {
        tokio::select! {
            () = engine.clock.sleep_until(deadline) => {}
            () = queue.deadline_moved() => {}
        }
        let first_attempt = engine.first_attempt();
        for timed_out in queue.take_timed_out(engine.clock.now(), first_attempt) {
            engine.time_out(timed_out);
        }
        next = queue.next_deadline(first_attempt);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;
    use crate::Leasehold;

    /// A leftover queue would leak memory in a program that acquires locks repeatedly.
    #[tokio::test]
    async fn idle_queues_are_removed() {
        let client = Leasehold::memory();
        for lock in [client.lock("x"), client.rwlock("x").read(), client.semaphore("y", 2)] {
            // An anchored acquire always has a queue.
            lock.clone().anchored().acquire().await.unwrap().release().await.unwrap();
            lock.acquire().await.unwrap().release().await.unwrap();
            lock.try_acquire().await.unwrap().expect("it is free").release().await.unwrap();
        }
        let known = |engine: Rc<Engine>| async move { engine.settings.queues.all().len() }.boxed_local();
        assert_eq!(client.client.on_engine(known).await.unwrap(), 0, "idle queues must be removed");
    }
}
