//! Measures how fast waiters detect a third-party client's release, and how many requests they send.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use leasehold::{BootTime, Clock, Leasehold};
use tokio::task::JoinSet;

use crate::Trouble;
use crate::servers::Server;
use crate::servers::redis::{Redis, ask, ask_at, socket};

/// The guaranteed maximum time from release to acquisition.
pub const BOUND: Duration = Duration::from_secs(1);
/// The baseline's poll interval: the default of redis-py's lock.
const BLIND: Duration = Duration::from_millis(100);
/// The acquire timeout.
const PATIENCE: Duration = Duration::from_secs(60);

/// How waiters detect the release.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Manner {
    /// Leasehold with keyspace events.
    Events,
    /// Leasehold without keyspace events, so it polls.
    Looks,
    /// The baseline: repeated `SET NX`.
    Blind,
}

impl Manner {
    /// All methods.
    pub const ALL: [Self; 3] = [Self::Events, Self::Looks, Self::Blind];

    /// Returns a short label.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Events => "leasehold, events",
            Self::Looks => "leasehold, no events",
            Self::Blind => "SET NX every 100ms",
        }
    }
}

/// What was measured.
#[derive(Debug, Clone, Default)]
pub struct Measured {
    /// From each release to the first lease after it, shortest first.
    pub delays: Vec<Duration>,
    /// The total request rate of all waiters while they waited.
    pub requests_per_second: f64,
}

/// Repeatedly has `waiters` clients wait for a third-party lock, for `lasting`.
///
/// # Errors
///
/// Fails if Redis is not installed or a waiter fails to acquire the lock.
pub async fn measure(manner: Manner, waiters: usize, lasting: Duration) -> Result<Measured, Trouble> {
    let events = if manner == Manner::Events { "Kgx" } else { "" };
    let server = Redis::default().line(format!("notify-keyspace-events \"{events}\"")).start()?;
    let clock = Clock::system();
    let until = clock.now().after(lasting);
    let mut clients = Vec::new();
    if manner != Manner::Blind {
        let url = format!("redis+unix://{}", socket(&server).display());
        for _ in 0..waiters {
            clients.push(Leasehold::connect(&url).await?);
        }
    }
    let (mut measured, mut requests, mut waited) = (Measured::default(), 0, Duration::ZERO);
    while measured.delays.is_empty() || clock.now() < until {
        ask(&server, &["SET", "lock:job", "their-secret"])?;
        let round = match manner {
            Manner::Blind => Round::blind(&server, waiters),
            Manner::Events | Manner::Looks => Round::ours(&clients),
        };
        // Let all waiters start, then release at a random point between polls.
        tokio::time::sleep(Duration::from_millis(400)).await;
        let (before, from) = (requests_of(&server, manner)?, clock.now());
        tokio::time::sleep(Duration::from_millis(fastrand::u64(700..1400))).await;
        requests += requests_of(&server, manner)? - before;
        waited += clock.now().since(from);
        let released = clock.now();
        ask(&server, &["DEL", "lock:job"])?;
        measured.delays.push(round.first().await?.since(released));
    }
    for client in clients {
        client.close().await?;
    }
    measured.delays.sort();
    measured.requests_per_second = requests as f64 / waited.as_secs_f64();
    Ok(measured)
}

/// The waiters for one release. Each returns the time at which it acquired the lock.
struct Round {
    tasks: JoinSet<Result<BootTime, Trouble>>,
}

impl Round {
    fn ours(clients: &[Leasehold]) -> Self {
        let mut tasks = JoinSet::new();
        for client in clients {
            let (lock, clock) = (client.lock("job"), client.clock().clone());
            tasks.spawn(async move {
                let lease = lock.acquire_within(PATIENCE).await?;
                let at = clock.now();
                lease.release().await?;
                Ok(at)
            });
        }
        Self { tasks }
    }

    fn blind(server: &Server, waiters: usize) -> Self {
        let over = Arc::new(AtomicBool::new(false));
        let mut tasks = JoinSet::new();
        for at in 0..waiters {
            let (socket, over, clock) = (socket(server), over.clone(), Clock::system());
            tasks.spawn(async move {
                let me = at.to_string();
                // Stagger the pollers.
                tokio::time::sleep(BLIND.mul_f64(fastrand::f64())).await;
                while !over.load(Ordering::SeqCst) {
                    if ask_at(&socket, &["SET", "lock:job", &me, "NX", "PX", "60000"])?.starts_with("+OK") {
                        over.store(true, Ordering::SeqCst);
                        let had = clock.now();
                        ask_at(&socket, &["DEL", "lock:job"])?;
                        return Ok(had);
                    }
                    tokio::time::sleep(BLIND).await;
                }
                // Another waiter acquired it first.
                Ok(BootTime::from_nanos(u64::MAX))
            });
        }
        Self { tasks }
    }

    /// Waits for all waiters and returns the earliest acquisition time.
    async fn first(mut self) -> Result<BootTime, Trouble> {
        let mut first = BootTime::from_nanos(u64::MAX);
        while let Some(done) = self.tasks.join_next().await {
            first = first.min(done??);
        }
        Ok(first)
    }
}

/// Counts the waiters' requests so far. A script counts once, whatever commands it runs.
fn requests_of(server: &Server, manner: Manner) -> Result<u64, Trouble> {
    let told = ask(server, &["INFO", "commandstats"])?;
    let sent: &[&str] = if manner == Manner::Blind { &["set"] } else { &["eval", "evalsha", "subscribe"] };
    let mut requests = 0;
    for line in told.lines() {
        let counted = line.strip_prefix("cmdstat_").and_then(|line| line.split_once(":calls="));
        if let Some((command, rest)) = counted.filter(|(command, _)| sent.contains(command)) {
            let calls = rest.split(',').next().unwrap_or_default();
            requests += calls.parse::<u64>().map_err(|_| format!("{command} has no count: {line}"))?;
        }
    }
    Ok(requests)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn every_wait_mode_acquires_the_lock() {
        for manner in Manner::ALL {
            match measure(manner, 3, Duration::ZERO).await {
                Ok(measured) => assert_eq!(measured.delays.len(), 1, "{manner:?}"),
                Err(error) if error.to_string().starts_with("missing ") => eprintln!("skipped: {error}"),
                Err(error) => panic!("{manner:?}: {error}"),
            }
        }
    }
}
