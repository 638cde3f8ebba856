//! The client's own thread: it owns all I/O, timers, renewals and releases, so that nothing depends on the
//! runtime, or the lack of one, in the user's program.

use std::cell::Cell;
use std::future::Future;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use leasehold_core::{
    BootTime, Busy, Clock, ConfigError, Error, Leave, LockName, Op, Owner, Result, ServerTime, Store,
    StoreError, StoreErrorKind, Token,
};
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use crate::bell::Bell;
use crate::closing;
use crate::event::{self, Event, Observer};
use crate::hold::Hold;
use crate::janitor::Janitor;
use crate::knots::{self, Knots};
use crate::lines::Lines;
use crate::local;
use crate::party::{Late, Party, Stage, Waiter};
use crate::pursuit;
use crate::sim::Rests;
use crate::watchdog::{self, Watchdog};

/// How long a "no" may take to find out who has it.
pub(crate) const BUSY_DEADLINE: Duration = Duration::from_millis(250);
/// How long a claim may be under way, by the store's clock, before it is no longer executed.
pub(crate) const CLAIM_UNDER_WAY: Duration = Duration::from_secs(5);

/// What the engine is asked from outside.
pub(crate) enum Command {
    /// Somebody has joined it who needs this thread.
    Attend(Arc<Party>),
    /// Tell those who listen.
    Tell(Event),
    Release {
        hold: Arc<Hold>,
        leave: Leave,
        reply: Option<oneshot::Sender<Result<()>>>,
    },
    /// Watch it no longer, and give nothing back.
    Keep {
        hold: Arc<Hold>,
    },
    /// Look at these leases now, since something about them has changed.
    Look(Vec<u64>),
    /// Renew now, and say when it was answered.
    Ensure {
        hold: Arc<Hold>,
        reply: oneshot::Sender<Result<()>>,
    },
    /// Anything else: runs on the engine's thread.
    Run(Box<dyn FnOnce(Rc<Engine>) -> LocalBoxFuture<'static, ()> + Send>),
    /// Finish what is under way, close the store, end.
    Close {
        reply: oneshot::Sender<Result<()>>,
    },
}

/// How commands reach the engine.
pub(crate) type Handle = mpsc::UnboundedSender<Command>;

/// What an engine needs to start.
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    pub(crate) clock: Clock,
    pub(crate) owner: Arc<Owner>,
    pub(crate) timeout: Duration,
    pub(crate) observers: Vec<Arc<dyn Observer>>,
    /// Who waits for what.
    pub(crate) lines: Arc<Lines>,
    /// Whether it runs among the caller's tasks, rather than on a thread of its own.
    pub(crate) here: bool,
    /// Told when the thread has nothing more to do: a simulation waits for that.
    pub(crate) rests: Option<Rests>,
}

/// Gives the store, on the engine's thread: opening may block.
pub(crate) type Opener = Box<dyn FnOnce() -> Result<Arc<dyn Store>> + Send>;

/// Tells when the store is open.
pub(crate) type Opening = oneshot::Receiver<Result<Arc<dyn Store>>>;

/// Starts the thread, or the task; the receiver tells when the store is open.
pub(crate) fn start(settings: Settings, open: Opener) -> Result<(Handle, Opening)> {
    let (handle, commands) = mpsc::unbounded_channel();
    let (opened, opening) = oneshot::channel();
    if settings.here {
        let store = open()?;
        drop(opened.send(Ok(store.clone())));
        tokio::task::spawn_local(live(settings, store, commands));
        return Ok((handle, opening));
    }
    let body = move || match open() {
        Ok(store) => {
            // Whoever asked for the store may have gone meanwhile; then no command follows either.
            drop(opened.send(Ok(store.clone())));
            serve(settings, store, commands);
        }
        Err(error) => drop(opened.send(Err(error))),
    };
    match std::thread::Builder::new().name("leasehold".to_owned()).spawn(body) {
        Ok(_) => Ok((handle, opening)),
        Err(error) => {
            Err(ConfigError::new(format!("no thread could be started for the client: {error}")).into())
        }
    }
}

fn serve(settings: Settings, store: Arc<dyn Store>, commands: mpsc::UnboundedReceiver<Command>) {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    if let Some(rests) = &settings.rests {
        runtime.on_thread_park(rests.bell());
    }
    let runtime = match runtime.enable_all().build() {
        Ok(runtime) => runtime,
        // No file descriptors left, say. Dropping the commands answers each with an error.
        Err(error) => return tracing::error!(%error, "the client's runtime could not be started"),
    };
    tokio::task::LocalSet::new().block_on(&runtime, live(settings, store, commands));
}

/// The life of a client, from its first command to the end of its last lease.
async fn live(settings: Settings, store: Arc<dyn Store>, mut commands: mpsc::UnboundedReceiver<Command>) {
    let engine = Rc::new_cyclic(|me| Engine::new(settings, store, me.clone()));
    let watch = tokio::task::spawn_local(engine.clone().watch());
    let doubts = tokio::task::spawn_local(watchdog::doubts(engine.clone()));
    let knots = tokio::task::spawn_local(knots::watch(engine.clone()));
    let mut closing = None;
    while let Some(command) = commands.recv().await {
        if let Command::Close { reply } = command {
            closing = Some(reply);
            break;
        }
        engine.clone().obey(command);
    }
    // What comes after the close hears that the client is closed, when its sender is dropped.
    commands.close();
    while let Ok(command) = commands.try_recv() {
        engine.clone().obey(command);
    }
    engine.closing.cancel();
    engine.turn_all_away().await;
    engine.janitor.idle(&engine.clock, engine.settings.timeout).await;
    let closed = engine.store.close().await;
    watch.abort();
    doubts.abort();
    knots.abort();
    if let Some(reply) = closing {
        drop(reply.send(closed));
    }
    closing::run_out(&engine).await;
}

/// The state of a client, on its own thread.
#[derive(Debug)]
pub(crate) struct Engine {
    /// Itself, for what it starts.
    pub(crate) me: Weak<Engine>,
    pub(crate) store: Arc<dyn Store>,
    /// The store's name for errors.
    pub(crate) store_name: String,
    pub(crate) clock: Clock,
    pub(crate) settings: Settings,
    pub(crate) watchdog: Watchdog,
    pub(crate) janitor: Janitor,
    pub(crate) bell: Rc<Bell>,
    /// Cancelled when the client is being closed: whoever waits for a store gives up.
    pub(crate) closing: CancellationToken,
    pub(crate) knots: Knots,
    /// The highest token that came by: tokens rise above it even over a store that forgot.
    pub(crate) seen: Cell<Option<Token>>,
    /// The store's clock when it last answered.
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
            seen: Cell::default(),
            server: Cell::default(),
            settings,
        }
    }

    async fn watch(self: Rc<Self>) {
        watchdog::watch(self).await;
    }

    fn obey(self: Rc<Self>, command: Command) {
        match command {
            Command::Attend(party) => self.attend(&party),
            Command::Tell(event) => self.emit(&event),
            Command::Release { hold, leave, reply } => local::release(&self, &hold, leave, reply),
            Command::Keep { hold } => local::keep(&self, &hold),
            Command::Look(leases) => self.watchdog.look_at(&leases),
            Command::Ensure { hold, reply } => self.watchdog.ensure(&hold, reply),
            Command::Run(work) => drop(tokio::task::spawn_local(work(self))),
            Command::Close { reply } => drop(reply.send(Ok(()))),
        }
    }

    /// Does for a party what its tasks cannot do themselves.
    pub(crate) fn attend(self: &Rc<Self>, party: &Arc<Party>) {
        self.settings.lines.is_watched(true);
        self.knots.somebody_waits();
        if party.is_untimed() {
            // From now on it is timed, whatever happens until the task runs.
            let next = party.next_deadline();
            let timekeeper = tokio::task::spawn_local(keep_time(self.clone(), party.clone(), next));
            party.is_timed_by(timekeeper.abort_handle());
        }
        if party.stage() == Stage::Idle {
            self.go_on(party);
        }
    }

    /// Pursues the name for whoever of the party still waits, or forgets the party.
    pub(crate) fn go_on(self: &Rc<Self>, party: &Arc<Party>) {
        if self.settings.lines.goes_on(party) {
            tokio::task::spawn_local(pursuit::pursue(self.clone(), party.clone()));
        }
    }

    /// Ends every pursuit, and returns once each has handed what it stated to the janitor: a place that nobody
    /// waits in would hold others up for as long as it lives.
    async fn turn_all_away(&self) {
        for party in self.settings.lines.close() {
            self.fail(&party, &crate::janitor::ended());
            party.pursued().await;
        }
    }

    /// Tells a waiter who has left the line that his time is up, and who has it.
    async fn time_out(&self, late: Late) {
        let Late { waiter, ahead, trouble, unheard } = late;
        let (name, waited) = (&waiter.terms.name, waiter.wait.unwrap_or_default());
        let answer = match trouble {
            // The store did not answer when last asked: "busy" would be a guess.
            Some(error) => error,
            None => match self.look(name, ahead).await {
                // Nor has it ever, and not now either.
                Err(_) if unheard => self.no_answer(Op::Claim, Some(name), waited),
                busy => {
                    let busy = busy.unwrap_or_else(|_| Busy::unknown(name.clone(), ahead));
                    Error::TimedOut { waited, busy: Box::new(busy) }
                }
            },
        };
        // His future may have been dropped meanwhile.
        if waiter.ticket.fail(&answer) {
            self.not_acquired(&waiter, answer);
        }
    }

    /// Answers all of a party with this error.
    pub(crate) fn fail(&self, party: &Party, error: &Error) {
        for waiter in party.fail(error) {
            self.not_acquired(&waiter, error.clone());
        }
    }

    fn not_acquired(&self, waiter: &Waiter, error: Error) {
        let (name, waited) = (waiter.terms.name.clone(), self.clock.now().since(waiter.asked));
        self.emit(&Event::NotAcquired { name, waited, error });
    }

    /// Who has a name, as far as can be found out quickly.
    pub(crate) async fn busy(&self, name: &LockName, ahead: Option<u32>) -> Busy {
        self.look(name, ahead).await.unwrap_or_else(|_| Busy::unknown(name.clone(), ahead))
    }

    async fn look(&self, name: &LockName, ahead: Option<u32>) -> Result<Busy> {
        let snapshot = self.call(Op::Inspect, Some(name), BUSY_DEADLINE, self.store.inspect(name)).await?;
        Ok(Busy::from_snapshot(&snapshot, ahead, &self.settings.owner))
    }

    /// Asks the store, for at most `deadline`. What is not answered by then has an unknown outcome.
    pub(crate) async fn call<T>(
        &self,
        op: Op,
        name: Option<&LockName>,
        deadline: Duration,
        ask: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let sent = self.clock.now();
        let answer = self.clock.within(deadline, ask).await;
        let answer = answer.unwrap_or_else(|| Err(self.no_answer(op, name, deadline)));
        self.asked(op, name, sent, answer.as_ref().err());
        answer
    }

    pub(crate) fn no_answer(&self, op: Op, name: Option<&LockName>, deadline: Duration) -> Error {
        let error = StoreError::new(StoreErrorKind::Unavailable, op, &self.store_name)
            .saying(format!("no answer in {deadline:.1?}"))
            .unknown();
        name.map_or(error.clone(), |name| error.about(name)).into()
    }

    /// Whether anybody listens to what happens all the time.
    pub(crate) fn is_followed(&self) -> bool {
        !self.settings.observers.is_empty() || tracing::enabled!(tracing::Level::TRACE)
    }

    pub(crate) fn asked(&self, op: Op, name: Option<&LockName>, sent: BootTime, error: Option<&Error>) {
        if !self.is_followed() {
            return;
        }
        let took = self.clock.now().since(sent);
        self.emit(&Event::Asked { op, name: name.cloned(), took, error: error.cloned() });
    }

    pub(crate) fn emit(&self, event: &Event) {
        event::trace(event);
        for observer in &self.settings.observers {
            observer.on(event);
        }
    }

    /// Remembers a token that came by.
    pub(crate) fn saw(&self, token: Token) {
        self.seen.set(self.seen.get().max(Some(token)));
    }

    /// Remembers the store's clock; `None` forgets it, after an answer that may mean that it stepped.
    pub(crate) fn tick(&self, server: Option<ServerTime>) {
        self.server.set(server.map(|server| (server, self.clock.now())));
    }

    /// Until when, by the store's clock, a claim that is sent now may be executed.
    pub(crate) fn not_after(&self) -> Option<ServerTime> {
        let (server, then) = self.server.get()?;
        Some(server.after(self.clock.now().since(then)).after(CLAIM_UNDER_WAY))
    }
}

impl Drop for Engine {
    /// Whoever still waits would wait for ever.
    fn drop(&mut self) {
        for party in self.settings.lines.close() {
            party.fail(&crate::janitor::ended());
        }
    }
}

/// Turns those away whose time is up, for as long as somebody of the party waits for a bounded time.
async fn keep_time(engine: Rc<Engine>, party: Arc<Party>, mut next: Option<BootTime>) {
    while let Some(deadline) = next {
        tokio::select! {
            () = engine.clock.sleep_until(deadline) => {}
            () = party.hurried() => {}
        }
        for late in party.late(engine.clock.now()) {
            let engine = engine.clone();
            tokio::task::spawn_local(async move { engine.time_out(late).await });
        }
        next = party.next_deadline();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;
    use crate::Leasehold;

    /// Each would cost a program that tries again and again a little memory for ever.
    #[tokio::test]
    async fn nothing_is_remembered_of_who_had_a_lease() {
        let client = Leasehold::memory();
        for lock in [client.lock("x"), client.rwlock("x").read(), client.semaphore("y", 2)] {
            lock.acquire().await.unwrap().release().await.unwrap();
            lock.try_acquire().await.unwrap().expect("it is free").release().await.unwrap();
        }
        let known = |engine: Rc<Engine>| async move { engine.settings.lines.all().len() }.boxed_local();
        assert_eq!(client.client.on_engine(known).await.unwrap(), 0);
    }
}
