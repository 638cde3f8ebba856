//! Starts the engine's thread and its tasks, and runs it until the client closes.

pub(super) mod command;
pub(crate) mod descriptors;
mod early_timer;
pub(crate) mod exit;
pub(crate) mod shutdown;

use std::rc::Rc;
use std::sync::Arc;

use futures_util::FutureExt as _;
use leasehold_core::{ConfigError, Result, Store};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

use self::command::{Command, Handle};
use self::early_timer::EarlyTimer;
use crate::engine::context::Engine;
use crate::engine::context::outbox::Outbox;
use crate::engine::ops::{deadlock, first, release, renew, sweep};
use crate::engine::panics;
use crate::engine::shared::Shared;

/// Opens the store. Runs on the engine's thread, because opening may block.
pub(crate) type Opener = Box<dyn FnOnce() -> Result<Arc<dyn Store>> + Send>;

/// Receives the store once it is open.
pub(crate) type Opening = oneshot::Receiver<Result<Arc<dyn Store>>>;

/// Starts the engine's thread or task.
pub(crate) fn start(shared: Arc<Shared>, open: Opener) -> Result<(Handle, Opening)> {
    let (handle, commands) = mpsc::unbounded_channel();
    let (opened, opening) = oneshot::channel();
    if shared.on_local_set {
        let store = open()?;
        drop(opened.send(Ok(store.clone())));
        tokio::task::spawn_local(run(shared, store, commands, None, false));
        return Ok((handle, opening));
    }
    // No exit hook for a simulation, whose clock stands still at exit.
    let at_exit = shared.idle.is_none().then(|| exit::register(&handle)).flatten();
    let body = move || match open() {
        Ok(store) => serve(shared, store, opened, commands, at_exit),
        Err(error) => drop(opened.send(Err(error))),
    };
    match std::thread::Builder::new().name("leasehold".to_owned()).spawn(body) {
        Ok(_) => Ok((handle, opening)),
        Err(error) => Err(ConfigError::new(format!("cannot start the client's thread: {error}")).into()),
    }
}

fn serve(
    shared: Arc<Shared>,
    store: Arc<dyn Store>,
    opened: oneshot::Sender<Result<Arc<dyn Store>>>,
    commands: mpsc::UnboundedReceiver<Command>,
    at_exit: Option<exit::Registration>,
) {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let epoch = descriptors::Epoch::watched();
    let check = move || epoch.into_iter().for_each(descriptors::Epoch::halt_without_descriptors);
    // Also before waiting and before the runtime closes its descriptors: a caller that this thread has just woken may
    // have run first, and closed them.
    runtime.on_thread_park(check).on_thread_unpark(check);
    if let Some(idle) = &shared.idle {
        runtime.on_thread_park(idle.park_hook());
    }
    let built = match epoch.and_then(|epoch| epoch.taken_number) {
        Some(number) => Err(std::io::Error::other(format!(
            "the program has closed and reused its descriptor {number}; connect before opening that many files"
        ))),
        None => runtime.enable_all().build(),
    };
    let runtime = match built {
        Ok(runtime) => runtime,
        // For example, out of file descriptors.
        Err(error) => {
            tracing::error!(%error, "the client's runtime could not be started");
            let error = ConfigError::new(format!("cannot start the client's runtime: {error}"));
            // A client that is made from an existing store does not wait for the opening.
            shared.queues.close(error.clone().into());
            drop(opened.send(Err(error.into())));
            return;
        }
    };
    // The caller may have gone away, in which case no commands follow either.
    drop(opened.send(Ok(store.clone())));
    // A program that is watched may close all descriptors as soon as `close` returns, so ours must be gone by then.
    let run = run(shared, store, commands, at_exit, epoch.is_some());
    let reply = tokio::task::LocalSet::new().block_on(&runtime, run);
    check();
    if let Some(reply) = reply {
        runtime.shutdown_background();
        reply();
    }
}

/// Runs the engine, from the first command until the last lease ends. With `defers_reply`, it returns the reply to a close
/// that leaves no lease behind.
async fn run(
    shared: Arc<Shared>,
    store: Arc<dyn Store>,
    mut commands: mpsc::UnboundedReceiver<Command>,
    mut at_exit: Option<exit::Registration>,
    defers_reply: bool,
) -> Option<impl FnOnce()> {
    let engine = Rc::new(Engine::new(shared, store));
    let tasks = [
        engine.spawn(send_batches(engine.clone(), |engine| &engine.first_attempts, first::send)),
        engine.spawn(send_batches(engine.clone(), |engine| &engine.settled_releases, release::send_settled)),
        engine.spawn(first::serve_queues(engine.clone())),
        engine.spawn(renew::run(engine.clone())),
        engine.spawn(renew::watch_data_loss(engine.clone())),
        engine.spawn(deadlock::run(engine.clone())),
        engine.spawn(sweep::run(engine.clone())),
    ];
    let mut closing = None;
    let mut timeout = engine.shared.timeout;
    // A simulation would see the timer, and so would the owner of a `LocalSet`.
    let uses_early_timer = engine.clock.is_system() && !engine.shared.on_local_set;
    let mut early_timer = EarlyTimer::default();
    while let Some(command) = commands.recv().await {
        if let Command::Close { within, reply } = command {
            closing = Some(reply);
            timeout = within;
            // The caller decides how long to wait for this close.
            drop(at_exit.take());
            break;
        }
        if uses_early_timer {
            early_timer.note_command(engine.clock.now());
        }
        command.execute(&engine);
    }
    let timeout = shutdown::finish_background_work(&engine, &mut commands, timeout).await;
    // Later commands fail with "the client was closed" when their reply senders are dropped.
    commands.close();
    while let Ok(command) = commands.try_recv() {
        command.execute(&engine);
    }
    let closed = shutdown::close(&engine, timeout).await;
    tasks.iter().for_each(JoinHandle::abort);
    engine.shared.events.flush();
    drop(at_exit);
    let reply = closing.map(|reply| move || _ = panics::contain(|| drop(reply.send(closed))));
    let mut remaining = std::pin::pin!(shutdown::expire_remaining(&engine));
    if defers_reply && remaining.as_mut().now_or_never().is_some() {
        return reply;
    }
    reply.into_iter().for_each(|reply| reply());
    remaining.await;
    None
}

/// Passes each batch of an outbox to `send`, which runs as a task. Never returns.
async fn send_batches<T: 'static, F: Future<Output = ()> + 'static>(
    engine: Rc<Engine>,
    outbox: fn(&Engine) -> &Outbox<T>,
    send: fn(Rc<Engine>, Vec<T>) -> F,
) {
    loop {
        let batch = outbox(&engine).next(&engine.clock).await;
        let owned = engine.clone();
        engine.spawn(send(engine.clone(), batch).map(move |()| outbox(&owned).done()));
    }
}
