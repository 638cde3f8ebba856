//! Observing the leader of an election.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use leasehold_core::{Error, Holder, LockMode, LockName, NameError, Op, Result, Snapshot};
use tokio::sync::watch;

use crate::client::Client;
use crate::engine::options;
use crate::engine::release;
use crate::engine::retry;
use crate::engine::{Command, Engine};

/// Poll interval in the absence of notifications. A local handoff between two tasks of one process changes
/// the leader without contacting the store.
const LOOK_AGAIN: Duration = Duration::from_secs(30);

/// Observes the leader of an election. Created by [`Election::watch`](crate::Election::watch).
#[derive(Debug, Clone)]
pub struct LeaderWatch {
    seen: watch::Receiver<Seen>,
    /// The client whose engine thread runs the watch.
    client: Arc<Client>,
}

/// The most recent observation.
#[derive(Debug, Clone, Default)]
struct Seen {
    leader: Option<Holder>,
    trouble: Option<Error>,
}

impl LeaderWatch {
    /// Starts the watch on the engine thread. The first [`changed`](Self::changed) reports a failure to
    /// start.
    pub(crate) fn start(client: Arc<Client>, name: Result<LockName, NameError>) -> Self {
        let (tell, seen) = watch::channel(Seen::default());
        let told = tell.clone();
        let started = name.map_err(Error::from).and_then(|name| {
            let follow = |engine: Rc<Engine>| follow(engine, name, told).boxed_local();
            client.send(Command::Run(Box::new(follow)))
        });
        if let Err(error) = started {
            tell.send_replace(Seen { leader: None, trouble: Some(error) });
        }
        Self { seen, client }
    }

    pub(crate) fn client(&self) -> &Arc<Client> {
        &self.client
    }

    /// Returns the last observed leader, or `None` if there is no leader or none has been observed yet. Ages
    /// in the result are as of that observation.
    #[must_use]
    pub fn latest(&self) -> Option<Holder> {
        self.seen.borrow().leader.clone()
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
        let more = self.seen.changed().await;
        let Seen { leader, trouble } = self.seen.borrow_and_update().clone();
        match (more, trouble) {
            (_, Some(trouble)) => Err(trouble),
            (Ok(()), None) => Ok(leader),
            (Err(_), None) => Err(release::ended()),
        }
    }
}

/// Publishes leader changes until all receivers are dropped.
async fn follow(engine: Rc<Engine>, name: LockName, tell: watch::Sender<Seen>) {
    let follows = async {
        let (mut told, mut failing, mut troubled, mut backoff) = (None, None, false, options::STORE_BACKOFF);
        loop {
            let look = engine.store.inspect(&name);
            let watched = match engine.call(Op::Inspect, Some(&name), engine.settings.timeout, look).await {
                Ok(snapshot) => {
                    failing = None;
                    let leader = leader(&engine, &snapshot);
                    let now = Some(leader.as_ref().map(|leader| (leader.id.clone(), leader.token)));
                    if told != now || troubled {
                        (told, troubled) = (now, false);
                        tell.send_replace(Seen { leader, trouble: None });
                    }
                    retry::watch(&engine, &name, &snapshot.cursor, options::jitter(LOOK_AGAIN)).await
                }
                Err(error) => Err(error),
            };
            let Err(error) = watched else {
                backoff.reset();
                continue;
            };
            let now = engine.clock.now();
            let silent = now.since(*failing.get_or_insert(now)) >= engine.settings.timeout;
            let hopeless = !error.is_retryable() && !error.outcome_unknown();
            if (silent || hopeless) && !troubled {
                troubled = true;
                tell.send_modify(|seen| seen.trouble = Some(error));
            }

            engine.clock.sleep_until(engine.clock.now().after(backoff.next_delay())).await;
        }
    };
    tokio::select! {
        () = tell.closed() => {}
        () = follows => {}
    }
}

fn leader(engine: &Engine, snapshot: &Snapshot) -> Option<Holder> {
    let mut holders = snapshot.holders.iter().filter(|entry| entry.share == LockMode::EXCLUSIVE);
    holders.find_map(|entry| Holder::of(entry, &engine.settings.owner))
}
