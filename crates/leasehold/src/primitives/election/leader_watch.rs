//! Observing the leader of an election.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use leasehold_core::{Error, Holder, LockMode, LockName, NameError, Result, Snapshot};
use tokio::sync::watch;

use crate::client::Client;
use crate::engine::errors;
use crate::engine::options;
use crate::engine::{Command, Engine};

/// Poll interval in the absence of notifications. A local handoff between two tasks of one process changes
/// the leader without contacting the store.
const POLL_INTERVAL: Duration = Duration::from_secs(30);

/// Observes the leader of an election. Created by [`Election::watch`](crate::Election::watch).
#[derive(Debug, Clone)]
pub struct LeaderWatch {
    observed: watch::Receiver<Observation>,
    /// The client whose engine thread runs the watch.
    client: Arc<Client>,
}

/// The most recent observation.
#[derive(Debug, Clone, Default)]
struct Observation {
    leader: Option<Holder>,
    last_error: Option<Error>,
}

impl LeaderWatch {
    /// Starts the watch on the engine thread. The first [`changed`](Self::changed) reports a failure to
    /// start.
    pub(crate) fn start(client: Arc<Client>, name: Result<LockName, NameError>) -> Self {
        let (sender, observed) = watch::channel(Observation::default());
        let published = sender.clone();
        let started = name.map_err(Error::from).and_then(|name| {
            let follow = |engine: Rc<Engine>| follow(engine, name, published).boxed_local();
            client.send(Command::Run(Box::new(follow)))
        });
        if let Err(error) = started {
            sender.send_replace(Observation { leader: None, last_error: Some(error) });
        }
        Self { observed, client }
    }

    pub(crate) fn client(&self) -> &Arc<Client> {
        &self.client
    }

    /// Returns the last observed leader, or `None` if there is no leader or none has been observed yet. Ages
    /// in the result are as of that observation.
    #[must_use]
    pub fn latest(&self) -> Option<Holder> {
        self.observed.borrow().leader.clone()
    }

    /// Waits for the leader to change and returns the new one. The first call returns the current leader as
    /// soon as it is known. Several changes between two calls are reported as one.
    ///
    /// # Errors
    ///
    /// Returns an error if the leader cannot be determined: the name is invalid, the client is closed, or the
    /// store denies access or has not responded within the client's timeout. A store failure is reported
    /// once, and the watch keeps retrying.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future loses no change.
    pub async fn changed(&mut self) -> Result<Option<Holder>> {
        self.client.check_fork()?;
        let changed = self.observed.changed().await;
        let Observation { leader, last_error } = self.observed.borrow_and_update().clone();
        match (changed, last_error) {
            (_, Some(last_error)) => Err(last_error),
            (Ok(()), None) => Ok(leader),
            (Err(_), None) => Err(errors::client_closed()),
        }
    }
}

/// Publishes leader changes until all receivers are dropped.
async fn follow(engine: Rc<Engine>, name: LockName, sender: watch::Sender<Observation>) {
    let follows = async {
        let mut published = None;
        let mut failing_since = None;
        let mut error_reported = false;
        let mut backoff = options::STORE_BACKOFF;
        loop {
            let watched = match engine.inspect(&name, engine.shared.timeout).await {
                Ok(snapshot) => {
                    failing_since = None;
                    let leader = leader(&engine, &snapshot);
                    let now = Some(leader.as_ref().map(|leader| (leader.id.clone(), leader.token)));
                    if published != now || error_reported {
                        published = now;
                        error_reported = false;
                        sender.send_replace(Observation { leader, last_error: None });
                    }
                    engine
                        .watch(
                            &name,
                            &snapshot.cursor,
                            engine.clock.now().after(options::jitter(POLL_INTERVAL)),
                        )
                        .await
                }
                Err(error) => Err(error),
            };
            let Err(error) = watched else {
                backoff.reset();
                continue;
            };
            let now = engine.clock.now();
            let timed_out = now.since(*failing_since.get_or_insert(now)) >= engine.shared.timeout;
            let permanent = !error.is_retryable() && !error.outcome_unknown();
            if (timed_out || permanent) && !error_reported {
                error_reported = true;
                sender.send_modify(|observed| observed.last_error = Some(error));
            }

            engine.clock.sleep_until(engine.clock.now().after(backoff.next_delay())).await;
        }
    };
    tokio::select! {
        () = sender.closed() => {}
        () = follows => {}
    }
}

fn leader(engine: &Engine, snapshot: &Snapshot) -> Option<Holder> {
    let mut holders = snapshot.holders.iter().filter(|entry| entry.lock_mode == LockMode::EXCLUSIVE);
    holders.find_map(|entry| Holder::of(entry, &engine.shared.owner))
}
