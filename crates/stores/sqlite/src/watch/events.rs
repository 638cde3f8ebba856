//! Wake-up sources other than notifications: the death of a blocking client and, for observers, writes to the
//! WAL.

use std::collections::HashMap;
use std::future::poll_fn;
use std::path::Path;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use crate::conn::run_dir::{RunDir, status};
use crate::sys::{HangUp, Probe, Status, Writes};

/// The delays between an observer's polls after a WAL write. A commit becomes visible slightly later through
/// shared memory, with no second event, so the first poll may miss it. The writer may even be stopped at that
/// point, so the last delay repeats forever.
const POLL_DELAYS: [Duration; 4] =
    [Duration::from_millis(1), Duration::from_millis(20), Duration::from_millis(200), Duration::from_secs(1)];
/// Where the system reports no writes, the delay between polls doubles from the first of these to the second.
const FIRST_POLL: Duration = Duration::from_millis(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// When many waiters overload the machine, each pauses for a multiple of its last poll's duration, up to a limit.
const PAUSE_FACTOR: u32 = 10;
const MAX_PAUSE: Duration = Duration::from_millis(250);
/// How often a liveness file is checked where the system reports no deaths.
const PROBE_INTERVAL: Duration = Duration::from_millis(25);

/// How a waiter learns of one client's death.
#[derive(Debug)]
enum Death {
    Reported(HangUp),
    Polled(Probe),
    /// The waiter knows already. A dead waiter can stay in the queue for a while.
    Known,
}

/// The clients that a waiter watches.
#[derive(Debug, Default)]
pub(crate) struct DeathWatch(HashMap<Arc<str>, Death>);

impl DeathWatch {
    /// Replaces the watched set with `clients`. Returns whether a newly watched client is already dead, which
    /// can happen if it exited after the poll that listed it.
    pub(crate) fn watch(&mut self, dir: &RunDir, clients: &[Arc<str>]) -> bool {
        self.0.retain(|life, _| clients.contains(life));
        if leasehold_core::fault!("sqlite_ignores_dead_holder") {
            return false;
        }
        let mut any_dead = false;
        for life in clients {
            if self.0.contains_key(life) {
                continue;
            }
            // Fall back on the waiter's timer, which fires when the lease expires.
            let Some(probe) = dir.probe(life) else { continue };
            let death = if status(&probe) == Status::Dead {
                any_dead = true;
                Some(Death::Known)
            } else {
                HangUp::new(probe).map(Death::Reported).or_else(|| dir.probe(life).map(Death::Polled))
            };
            self.0.extend(death.map(|death| (life.clone(), death)));
        }
        any_dead
    }

    /// Waits until a watched client dies.
    pub(crate) async fn any(&mut self) {
        loop {
            let must_poll = self.0.values().any(|death| matches!(death, Death::Polled(_)));
            let hang_up = poll_fn(|context| {
                let any = self.forget(|death| match death {
                    Death::Reported(hang_up) => hang_up.poll(context).is_ready(),
                    Death::Polled(_) | Death::Known => false,
                });
                if any { Poll::Ready(()) } else { Poll::Pending }
            });
            if !must_poll {
                return hang_up.await;
            }
            if tokio::time::timeout(PROBE_INTERVAL, hang_up).await.is_ok()
                || self
                    .forget(|death| matches!(death, Death::Polled(probe) if status(probe) != Status::Alive))
            {
                return;
            }
        }
    }

    /// Stops watching the clients that are gone, so that each wakes the waiter once. Returns whether there were any.
    fn forget(&mut self, mut is_gone: impl FnMut(&mut Death) -> bool) -> bool {
        self.0.extract_if(|_, death| is_gone(death)).count() > 0
    }
}

/// Reports commits to a waiter that gets no notifications: an observer, which is not in a queue, or a client without
/// a socket.
#[derive(Debug)]
pub(crate) struct CommitWatch {
    writes: Option<Writes>,
    /// The number of polls since the last event.
    polls: u8,
}

impl CommitWatch {
    pub(crate) fn watch(file: &Path) -> Self {
        Self { writes: Writes::watch(file), polls: 0 }
    }

    /// Waits for a commit or for the next poll time. `took` is the duration of the last poll.
    pub(crate) async fn next(&mut self, took: Duration) {
        if let Some(writes) = &self.writes {
            let delay = POLL_DELAYS[usize::from(self.polls).min(POLL_DELAYS.len() - 1)];
            if tokio::time::timeout(delay, writes.next()).await.is_ok() {
                self.polls = 0;
                return;
            }
        } else {
            let delay = FIRST_POLL.saturating_mul(2_u32.saturating_pow(self.polls.into()));
            let pause = took.saturating_mul(PAUSE_FACTOR).min(MAX_PAUSE);
            tokio::time::sleep(delay.min(POLL_INTERVAL).max(pause)).await;
        }
        self.polls = self.polls.saturating_add(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_death_wakes_the_waiter_once() {
        let home = tempfile::tempdir().unwrap();
        let dir = RunDir::open(&home.path().join("db"), None).unwrap();
        let client = dir.register().unwrap();
        let mut deaths = DeathWatch::default();
        let clients = [client.id.clone()];
        assert!(!deaths.watch(&dir, &clients));
        assert!(tokio::time::timeout(PROBE_INTERVAL * 2, deaths.any()).await.is_err(), "it is alive");
        drop(client);
        tokio::time::timeout(Duration::from_secs(20), deaths.any()).await.expect("it is dead");
        assert!(deaths.watch(&dir, &clients));
        assert!(!deaths.watch(&dir, &clients));
        assert!(
            tokio::time::timeout(PROBE_INTERVAL * 2, deaths.any()).await.is_err(),
            "the waiter would spin"
        );
    }
}
