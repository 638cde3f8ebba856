//! Closes a client, at once or after its work.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use leasehold_core::{Error, Op, Result, StoreErrorKind};
use tokio::sync::oneshot;

use crate::client::Leasehold;
use crate::engine::thread::shutdown;
use crate::engine::{Command, Engine, errors, panics};

/// How often a closed client looks whether its work has ended.
const INTERVAL: Duration = Duration::from_millis(100);
/// How long it waits for jobs to be recorded once no lease is left. The caller may never end a run that lost its lease.
const MAX_RECORD_WAIT: Duration = Duration::from_secs(30);

impl Leasehold {
    /// Closes the store and stops the background thread.
    ///
    /// Waits first for pending releases, and for the records of runs that have ended, for up to the client's timeout (at
    /// least 1 s). Every wait and every later acquire fails, and leaders and [schedules](crate::Job::schedule) are told to
    /// stop.
    ///
    /// A lease that is still held is renewed until it is released or dropped, or until the program exits. The store is then
    /// closed in the background, so await a schedule before the program exits.
    ///
    /// # Errors
    ///
    /// Returns an error if the store cannot be closed. A release that an unreachable store has not
    /// acknowledged is logged as a warning; [`close_within`](Self::close_within) returns it as an error.
    ///
    /// # Cancel safety
    ///
    /// Closing continues in the background.
    pub async fn close(self) -> Result<()> {
        if self.client.handle.get().is_some() {
            let client = self.clone();
            if self.client.on_engine(|engine| wait_for_leases(engine, client).boxed_local()).await? {
                return Ok(());
            }
        }
        self.close_now().await
    }

    async fn close_now(self) -> Result<()> {
        let timeout = self.client.shared.timeout;
        match self.close_within(timeout).await {
            Err(Error::Store(error))
                if error.op == Op::Close && error.kind == StoreErrorKind::Unavailable =>
            {
                panics::contain(|| tracing::warn!(%error, "closed before the store responded"));
                Ok(())
            }
            closed => closed,
        }
    }

    /// Like [`close`](Self::close), for a program that is about to exit. It waits up to `within` for pending releases, and
    /// at least 1 s, so that a slow server still receives them.
    ///
    /// Leases that are still held are not renewed any more: they become endangered at once, and are lost when they expire.
    /// Only a scheduled run keeps its lease, until it has ended or its [grace](crate::Job::stop_grace) is over.
    ///
    /// # Errors
    ///
    /// Returns an error if the store has not acknowledged a release, or the withdrawal of a claim that it may
    /// have granted. The message names the lock that "may remain" and for how long. Also fails if the store
    /// cannot be closed.
    ///
    /// # Cancel safety
    ///
    /// Closing continues in the background.
    pub async fn close_within(self, within: Duration) -> Result<()> {
        if self.client.handle.get().is_none() {
            return self.client.store.close().await;
        }
        if self.client.schedulers.may_have_runs() {
            let client = self.clone();
            if self.client.on_engine(|engine| wait_for_schedules(engine, client).boxed_local()).await? {
                return Ok(());
            }
        }
        let (reply, response) = oneshot::channel();
        self.client.send(Command::Close { within, reply })?;
        response.await.map_err(|_| errors::client_closed())?
    }
}

/// Leaves the close to the background if a lease is held, and returns whether one is.
async fn wait_for_leases(engine: Rc<Engine>, client: Leasehold) -> bool {
    engine.empty_inbox();
    if !engine.watchdog.unfinished().iter().any(|lease| lease.is_received()) {
        return false;
    }
    shutdown::stop_acquiring(&engine).await;
    engine.spawn(close_later(engine.clone(), client));
    shutdown::flush(&engine).await;
    true
}

/// Leaves the close to the background if a scheduled run has a lease, and returns whether one has.
async fn wait_for_schedules(engine: Rc<Engine>, client: Leasehold) -> bool {
    let schedulers = &client.client.schedulers;
    engine.empty_inbox();
    if !engine.watchdog.unfinished().iter().any(|lease| schedulers.is_of_run(lease)) {
        return false;
    }
    shutdown::stop_acquiring(&engine).await;
    for lease in engine.watchdog.unfinished().iter().filter(|lease| !schedulers.is_of_run(lease)) {
        shutdown::let_expire(&engine, lease);
    }
    engine.spawn(close_later(engine.clone(), client));
    shutdown::flush(&engine).await;
    true
}

/// Closes the client once it has no lease and no run.
pub(crate) async fn close_later(engine: Rc<Engine>, client: Leasehold) {
    let clock = &engine.clock;
    let mut last_held = engine.clock.now();
    loop {
        clock.sleep_until(clock.now().after(INTERVAL)).await;
        if !engine.watchdog.unfinished().is_empty() {
            last_held = clock.now();
        } else if !has_runs(&client) || clock.now().since(last_held) >= MAX_RECORD_WAIT {
            // No caller is left to hear of a failure, and each failed release has been logged.
            drop(client.close_now().await);
            return;
        }
    }
}

pub(crate) fn has_runs(client: &Leasehold) -> bool {
    Arc::strong_count(&client.client.runs) > 1
}
