//! The requests that other threads send to the engine.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use leasehold_core::{ReleaseMode, Result};
use tokio::sync::{mpsc, oneshot};

use crate::engine::context::Engine;
use crate::engine::ops::{first, release};
use crate::engine::panics;
use crate::engine::shared::waiter::Admitted;
use crate::engine::state::LeaseInner;

pub(crate) enum Command {
    /// Starts the acquire of a waiter that its local queue has admitted at once.
    Acquire(Admitted),
    /// Disposes of a lease that no caller has received.
    Undelivered(Arc<LeaseInner>),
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
    Run(Work),
    /// Finishes pending work, closes the store and shuts down.
    Close {
        /// How long to wait for releases to be acknowledged.
        within: Duration,
        reply: oneshot::Sender<Result<()>>,
    },
}

pub(crate) type Call = Box<dyn FnOnce(&Rc<Engine>) + Send>;
pub(crate) type Work = Box<dyn FnOnce(Rc<Engine>) -> LocalBoxFuture<'static, ()> + Send>;

/// The channel for sending commands to the engine.
pub(crate) type Handle = mpsc::UnboundedSender<Command>;

impl Command {
    /// Executes the command. A panic stops the client.
    pub(super) fn execute(self, engine: &Rc<Engine>) {
        let execute = || {
            // The command may concern a lease that is still in the inbox.
            if !matches!(self, Self::Acquire(_)) {
                engine.empty_inbox();
            }
            match self {
                Self::Acquire(waiter) => first::start(engine, waiter),
                Self::Undelivered(lease) => release::undelivered(engine, lease),
                Self::Release { lease, mode, reply } => release::lease(engine, lease, mode, reply),
                Self::Keep { lease } => release::keep(engine, &lease),
                Self::Recheck(leases) => engine.watchdog.recheck(&leases),
                Self::Ensure { lease, reply } => engine.watchdog.ensure(&lease, reply),
                Self::Call(call) => call(engine),
                Self::Run(work) => drop(tokio::task::spawn_local(work(engine.clone()))),
                Self::Close { reply, .. } => drop(reply.send(Ok(()))),
            }
        };
        if panics::contain(execute).is_none() {
            engine.stop();
        }
    }
}
