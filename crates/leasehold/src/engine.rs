//! The engine: the client's background thread. It runs all I/O, timers, renewals and releases, so that none
//! of them depends on which async runtime the user's program has, if any.

mod acquire;
pub(crate) mod acquire_all;
pub(crate) mod convert;
pub(crate) mod deadlock;
mod dispatch;
mod exit;
mod expiry;
pub(crate) mod idle;
mod latency;
pub(crate) mod options;
pub(crate) mod panics;
pub(crate) mod release;
pub(crate) mod renew;
pub(crate) mod retry;
mod shutdown;
pub(crate) mod state;
mod tasks;
pub(crate) mod wait_queue;
mod wake_batch;

use std::cell::Cell;
use std::future::Future;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use leasehold_core::{
    BootTime, Busy, Clock, ConfigError, Error, LockName, LostReason, Op, Owner, ReleaseMode, Result,
    ServerTime, Store, StoreError, StoreErrorKind, Token,
};
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use self::deadlock::Knots;
use self::dispatch::Dispatcher;
use self::expiry::ExpiryTimer;
use self::idle::Rests;
use self::latency::Latency;
use self::release::Janitor;
use self::release::local;
use self::renew::Watchdog;
use self::state::Hold;
use self::wait_queue::registry::Lines;
use self::wait_queue::{Late, Party, Stage, Waiter};
use self::wake_batch::Bell;
use crate::telemetry::event::{Event, Observer};
pub(crate) use tasks::stopped;

/// How long a claim may be in flight, by the store's clock, before the store rejects it.
pub(crate) const CLAIM_UNDER_WAY: Duration = Duration::from_secs(5);

/// A request to the engine from another thread or task.
pub(crate) enum Command {
    /// A waiter has joined this local queue and needs the engine.
    Attend(Arc<Party>),
    /// Delivers an event to the observers.
    Tell(Event),
    Release {
        hold: Arc<Hold>,
        leave: ReleaseMode,
        reply: Option<oneshot::Sender<Result<()>>>,
    },
    /// Stops renewing a lease without releasing it.
    Keep {
        hold: Arc<Hold>,
    },
    /// Rechecks these leases now, because their state has changed.
    Look(Vec<u64>),
    /// Renews a lease now, and replies with the result.
    Ensure {
        hold: Arc<Hold>,
        reply: oneshot::Sender<Result<()>>,
    },
    /// Runs any other work on the engine's thread.
    Run(Box<dyn FnOnce(Rc<Engine>) -> LocalBoxFuture<'static, ()> + Send>),
    /// Finishes pending work, closes the store and shuts down.
    Close {
        /// How long to wait for releases to be acknowledged.
        within: Duration,
        reply: oneshot::Sender<Result<()>>,
    },
}

/// The channel for sending commands to the engine.
pub(crate) type Handle = mpsc::UnboundedSender<Command>;

/// The engine's configuration.
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    pub(crate) clock: Clock,
    pub(crate) owner: Arc<Owner>,
    pub(crate) timeout: Duration,
    pub(crate) observers: Vec<Arc<dyn Observer>>,
    /// The local wait queues.
    pub(crate) lines: Arc<Lines>,
    pub(crate) expiry: Arc<ExpiryTimer>,
    /// Whether the engine runs as a task on the current thread instead of on a thread of its own.
    pub(crate) here: bool,
    /// Notified when the thread goes idle, which a simulation waits for.
    pub(crate) rests: Option<Rests>,
}

/// Opens the store. Runs on the engine's thread, because opening may block.
pub(crate) type Opener = Box<dyn FnOnce() -> Result<Arc<dyn Store>> + Send>;

/// Receives the store once it is open.
pub(crate) type Opening = oneshot::Receiver<Result<Arc<dyn Store>>>;

/// Starts the engine's thread or task.
pub(crate) fn start(settings: Settings, open: Opener) -> Result<(Handle, Opening)> {
    let (handle, commands) = mpsc::unbounded_channel();
    let (opened, opening) = oneshot::channel();
    if settings.here {
        let store = open()?;
        drop(opened.send(Ok(store.clone())));
        tokio::task::spawn_local(live(settings, store, commands, None));
        return Ok((handle, opening));
    }
    // No exit hook for a simulation, whose clock stands still at exit.
    let at_exit = settings.rests.is_none().then(|| exit::register(&handle)).flatten();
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
    if let Some(rests) = &settings.rests {
        runtime.on_thread_park(rests.bell());
    }
    let runtime = match runtime.enable_all().build() {
        Ok(runtime) => runtime,
        // For example, out of file descriptors. Dropping the commands fails each of them.
        Err(error) => return tracing::error!(%error, "the client's runtime could not be started"),
    };
    tokio::task::LocalSet::new().block_on(&runtime, live(settings, store, commands, at_exit));
}

/// Runs the engine, from the first command until the last lease ends.
async fn live(
    settings: Settings,
    store: Arc<dyn Store>,
    mut commands: mpsc::UnboundedReceiver<Command>,
    mut at_exit: Option<exit::Registration>,
) {
    let engine = Rc::new_cyclic(|me| Engine::new(settings, store, me.clone()));
    let watch = engine.spawn(renew::watch(engine.clone()));
    let doubts = engine.spawn(renew::doubts(engine.clone()));
    let knots = engine.spawn(deadlock::watch(engine.clone()));
    let (mut closing, mut bound) = (None, engine.settings.timeout);
    while let Some(command) = commands.recv().await {
        if let Command::Close { within, reply } = command {
            (closing, bound) = (Some(reply), within);
            // The caller decides how long to wait for this close.
            drop(at_exit.take());
            break;
        }
        engine.clone().obey(command);
    }
    // Later commands fail with "the client was closed" when their reply senders are dropped.
    commands.close();
    while let Ok(command) = commands.try_recv() {
        engine.clone().obey(command);
    }
    let closed = shutdown::close(&engine, bound).await;
    watch.abort();
    doubts.abort();
    knots.abort();
    engine.dispatcher.flush();
    drop(at_exit);
    if let Some(reply) = closing {
        panics::contain(|| drop(reply.send(closed)));
    }
    shutdown::run_out(&engine).await;
}

/// The client state that lives on the engine's thread.
#[derive(Debug)]
pub(crate) struct Engine {
    /// A reference to this engine, for the tasks that it spawns.
    pub(crate) me: Weak<Engine>,
    pub(crate) store: Arc<dyn Store>,
    /// The store's name for errors.
    pub(crate) store_name: String,
    pub(crate) clock: Clock,
    pub(crate) settings: Settings,
    pub(crate) watchdog: Watchdog,
    pub(crate) janitor: Janitor,
    pub(crate) bell: Rc<Bell>,
    /// Cancelled when the client starts closing, so that tasks stop waiting for the store.
    pub(crate) closing: CancellationToken,
    pub(crate) knots: Knots,
    pub(crate) latency: Latency,
    dispatcher: Dispatcher,
    /// The highest token seen. Sent with claims, so that tokens keep increasing after the store loses its
    /// data.
    pub(crate) seen: Cell<Option<Token>>,
    /// The store's time in its last response, and when that response arrived.
    server: Cell<Option<(ServerTime, BootTime)>>,
}

impl Engine {
    fn new(settings: Settings, store: Arc<dyn Store>, me: Weak<Self>) -> Self {
        Self {
            me,
            store_name: store.to_string(),
            store,
            clock: settings.clock.clone(),
            watchdog: Watchdog::new(settings.clock.clone()),
            janitor: Janitor::default(),
            bell: Bell::new(),
            closing: CancellationToken::new(),
            knots: Knots::default(),
            latency: Latency::new(settings.timeout),
            dispatcher: Dispatcher::new(&settings.observers, settings.here || settings.rests.is_some()),
            seen: Cell::default(),
            server: Cell::default(),
            settings,
        }
    }

    fn obey(self: Rc<Self>, command: Command) {
        if panics::contain(|| self.clone().execute(command)).is_none() {
            self.stop();
        }
    }

    fn execute(self: Rc<Self>, command: Command) {
        match command {
            Command::Attend(party) => self.attend(&party),
            Command::Tell(event) => self.emit(&event),
            Command::Release { hold, leave, reply } => local::release(&self, &hold, leave, reply),
            Command::Keep { hold } => local::keep(&self, &hold),
            Command::Look(leases) => self.watchdog.look_at(&leases),
            Command::Ensure { hold, reply } => self.watchdog.ensure(&hold, reply),
            Command::Run(work) => drop(tokio::task::spawn_local(work(self))),
            Command::Close { reply, .. } => drop(reply.send(Ok(()))),
        }
    }

    /// Starts the background work that a local queue needs: deadlock detection, timeouts and the acquire
    /// loop.
    pub(crate) fn attend(self: &Rc<Self>, party: &Arc<Party>) {
        self.settings.lines.is_watched(true);
        self.knots.somebody_waits();
        if party.is_untimed() {
            // From now on it is timed, whatever happens until the task runs.
            let next = party.next_deadline(self.first_attempt());
            let timekeeper = self.spawn(keep_time(self.clone(), party.clone(), next));
            party.is_timed_by(timekeeper.abort_handle());
        }
        if party.stage() == Stage::Idle {
            self.go_on(party);
        }
    }

    /// How long a wait is extended for its first attempt, including the time that a slow link needs to connect.
    fn first_attempt(&self) -> Duration {
        self.latency.first_attempt().saturating_add(self.store.extra_time())
    }

    /// Starts the acquire loop if the local queue still has waiters, and otherwise removes the queue.
    pub(crate) fn go_on(self: &Rc<Self>, party: &Arc<Party>) {
        if self.settings.lines.goes_on(party) {
            self.spawn(acquire::pursue(self.clone(), party.clone()));
        }
    }

    /// Fails all waiters, and waits until every acquire loop has started to release its claim. An abandoned
    /// queue entry would block other clients until it expired.
    pub(crate) async fn turn_all_away(&self) {
        let parties = self.settings.lines.close();
        for party in &parties {
            self.fail(party, &release::ended());
        }
        for party in parties {
            party.pursued().await;
        }
    }

    /// Fails a waiter that has timed out and left its queue, naming the holder if possible.
    async fn time_out(&self, late: Late) {
        let answer = tokio::select! {
            biased;
            answer = self.timeout_error(&late) => answer,
            () = self.closing.cancelled() => release::ended(),
        };
        // The waiter's future may have been dropped in the meantime.
        if late.waiter.ticket.fail(&answer) {
            self.not_acquired(&late.waiter, answer);
        }
    }

    /// Returns the error for a wait that timed out: "busy" only with evidence, otherwise a store error.
    async fn timeout_error(&self, late: &Late) -> Error {
        let Late { waiter, ahead, trouble, unheard, held_here } = late;
        if let Some(error) = trouble {
            return error.clone();
        }
        let name = &waiter.terms.name;
        let unanswered = unheard.then(|| self.clock.now().since(waiter.asked));
        let (busy, silence) = match self.look(name, *ahead).await {
            Ok(busy) if busy.holder.is_some() || busy.closed.is_some() => (busy, None),
            Ok(busy) => (busy, unanswered),
            Err(_) => {
                let silence = self.latency.silence(self.clock.now()).filter(|_| !held_here);
                (Busy::unknown(name.clone(), *ahead), unanswered.or(silence))
            }
        };
        match silence {
            Some(silence) => self.no_answer(Op::Claim, Some(name), silence),
            None => Error::TimedOut { waited: waiter.wait.unwrap_or_default(), busy: Box::new(busy) },
        }
    }

    /// Fails every waiter in a local queue with this error.
    pub(crate) fn fail(&self, party: &Party, error: &Error) {
        for waiter in party.fail(error) {
            self.not_acquired(&waiter, error.clone());
        }
    }

    fn not_acquired(&self, waiter: &Waiter, error: Error) {
        let (name, waited) = (waiter.terms.name.clone(), self.clock.now().since(waiter.asked));
        self.emit(&Event::NotAcquired { name, waited, error });
    }

    /// Looks up who holds a lock, with a short timeout.
    pub(crate) async fn busy(&self, name: &LockName, ahead: Option<u32>) -> Busy {
        self.look(name, ahead).await.unwrap_or_else(|_| Busy::unknown(name.clone(), ahead))
    }

    async fn look(&self, name: &LockName, ahead: Option<u32>) -> Result<Busy> {
        let snapshot =
            self.call(Op::Inspect, Some(name), self.latency.lookup(), self.store.inspect(name)).await?;
        Ok(Busy::from_snapshot(&snapshot, ahead, &self.settings.owner))
    }

    /// Awaits a store request for at most `deadline`, plus the store's extra time on a slow link. A request
    /// that times out has an unknown outcome.
    pub(crate) async fn call<T>(
        &self,
        op: Op,
        name: Option<&LockName>,
        deadline: Duration,
        ask: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let sent = self.clock.now();
        let mut ask = std::pin::pin!(self.guarded(op, name, ask));
        let mut answer = self.clock.within(deadline, ask.as_mut()).await;
        if answer.is_none() && !self.store.extra_time().is_zero() {
            answer = self.clock.within(self.store.extra_time(), ask).await;
        }
        let answer = answer.unwrap_or_else(|| Err(self.no_answer(op, name, deadline)));
        if answer.is_ok() {
            self.latency.record(sent, self.clock.now());
        }
        self.asked(op, name, sent, answer.as_ref().err());
        answer
    }

    pub(crate) fn no_answer(&self, op: Op, name: Option<&LockName>, deadline: Duration) -> Error {
        let error = StoreError::new(StoreErrorKind::Unavailable, op, &self.store_name)
            .saying(format!("no response in {deadline:.1?}"))
            .unknown();
        name.map_or(error.clone(), |name| error.about(name)).into()
    }

    /// Returns whether an observer or trace-level subscriber wants high-volume events.
    pub(crate) fn is_followed(&self) -> bool {
        !self.settings.observers.is_empty()
            || panics::contain(|| tracing::enabled!(tracing::Level::TRACE)).unwrap_or(false)
    }

    pub(crate) fn asked(&self, op: Op, name: Option<&LockName>, sent: BootTime, error: Option<&Error>) {
        if !self.is_followed() {
            return;
        }
        let took = self.clock.now().since(sent);
        self.emit(&Event::Asked { op, name: name.cloned(), took, error: error.cloned() });
    }

    pub(crate) fn emit(&self, event: &Event) {
        self.dispatcher.emit(event);
    }

    /// Updates the highest token seen.
    pub(crate) fn saw(&self, token: Token) {
        self.seen.set(self.seen.get().max(Some(token)));
    }

    /// Records the store's time. `None` clears it, after an error that may mean that the store's clock
    /// stepped.
    pub(crate) fn tick(&self, server: Option<ServerTime>) {
        self.server.set(server.map(|server| (server, self.clock.now())));
    }

    /// Returns the deadline, by the store's clock, for executing a claim that is sent now.
    pub(crate) fn not_after(&self) -> Option<ServerTime> {
        let (server, then) = self.server.get()?;
        Some(server.after(self.clock.now().since(then)).after(CLAIM_UNDER_WAY))
    }
}

impl Drop for Engine {
    /// Fails the remaining waiters, which would otherwise wait forever.
    fn drop(&mut self) {
        for party in self.settings.lines.close() {
            party.fail(&release::ended());
        }
        // No task is left to renew these leases or to report their expiry.
        for hold in self.watchdog.unfinished() {
            hold.end(LostReason::Expired);
        }
        self.settings.expiry.stop();
    }
}

/// Times out the waiters of a local queue, for as long as any of them has a deadline.
async fn keep_time(engine: Rc<Engine>, party: Arc<Party>, mut next: Option<BootTime>) {
    while let Some(deadline) = next {
        tokio::select! {
            () = engine.clock.sleep_until(deadline) => {}
            () = party.hurried() => {}
        }
        let first_attempt = engine.first_attempt();
        for late in party.late(engine.clock.now(), first_attempt) {
            let shared = engine.clone();
            engine.spawn(async move { shared.janitor.sees_to(shared.time_out(late)).await });
        }
        next = party.next_deadline(first_attempt);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;
    use crate::Leasehold;

    /// A leftover queue would leak memory in a program that acquires locks repeatedly.
    #[tokio::test]
    async fn nothing_is_remembered_of_who_had_a_lease() {
        let client = Leasehold::memory();
        for lock in [client.lock("x"), client.rwlock("x").read(), client.semaphore("y", 2)] {
            lock.acquire().await.unwrap().release().await.unwrap();
            lock.try_acquire().await.unwrap().expect("it is free").release().await.unwrap();
        }
        let known = |engine: Rc<Engine>| async move { engine.settings.lines.all().len() }.boxed_local();
        assert_eq!(client.client.on_engine(known).await.unwrap(), 0, "idle queues must be removed");
    }
}
