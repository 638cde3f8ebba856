//! Measures how fast waiters detect a third-party client's release, and how many requests they send.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use leasehold::{BootTime, Clock, Leasehold};
use tokio::task::JoinSet;

use crate::BoxError;
use crate::servers::Server;
use crate::servers::redis::{Redis, query, query_socket, socket};

/// The guaranteed maximum time from release to acquisition.
pub const MAX_DELAY: Duration = Duration::from_secs(1);
/// The baseline's poll interval: the default of redis-py's lock.
const BASELINE_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The acquire timeout.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// How waiters detect the release.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WaitMode {
    /// Leasehold with keyspace events.
    Events,
    /// Leasehold without keyspace events, so it polls.
    NoEvents,
    /// The baseline: repeated `SET NX`.
    Polling,
}

impl WaitMode {
    /// All methods.
    pub const ALL: [Self; 3] = [Self::Events, Self::NoEvents, Self::Polling];

    /// Returns a short label.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Events => "leasehold, events",
            Self::NoEvents => "leasehold, no events",
            Self::Polling => "SET NX every 100ms",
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

/// Repeatedly has `waiters` clients wait for a third-party lock, for `duration`.
///
/// # Errors
///
/// Fails if Redis is not installed or a waiter fails to acquire the lock.
pub async fn measure(mode: WaitMode, waiters: usize, duration: Duration) -> Result<Measured, BoxError> {
    let events = if mode == WaitMode::Events { "Kgx" } else { "" };
    // The third-party holder connects for each command, and commands are counted.
    let server =
        Redis::default().without_login().line(format!("notify-keyspace-events \"{events}\"")).start()?;
    let clock = Clock::system();
    let until = clock.now().after(duration);
    let mut clients = Vec::new();
    if mode != WaitMode::Polling {
        let url = format!("redis+unix://{}", socket(&server).display());
        for _ in 0..waiters {
            clients.push(Leasehold::connect(&url).await?);
        }
    }
    let mut measured = Measured::default();
    let mut requests = 0;
    let mut waited = Duration::ZERO;
    while measured.delays.is_empty() || clock.now() < until {
        query(&server, &["SET", "lock:job", "their-secret"])?;
        let round = match mode {
            WaitMode::Polling => Round::polling(&server, waiters),
            WaitMode::Events | WaitMode::NoEvents => Round::ours(&clients),
        };
        // Let all waiters start, then release at a random point between polls.
        tokio::time::sleep(Duration::from_millis(400)).await;
        let before = requests_of(&server, mode)?;
        let from = clock.now();
        tokio::time::sleep(Duration::from_millis(fastrand::u64(700..1400))).await;
        requests += requests_of(&server, mode)? - before;
        waited += clock.now().since(from);
        let released = clock.now();
        query(&server, &["DEL", "lock:job"])?;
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
    tasks: JoinSet<Result<BootTime, BoxError>>,
}

impl Round {
    fn ours(clients: &[Leasehold]) -> Self {
        let mut tasks = JoinSet::new();
        for client in clients {
            let lock = client.lock("job");
            let clock = client.clock().clone();
            tasks.spawn(async move {
                let lease = lock.acquire_within(WAIT_TIMEOUT).await?;
                let at = clock.now();
                lease.release().await?;
                Ok(at)
            });
        }
        Self { tasks }
    }

    fn polling(server: &Server, waiters: usize) -> Self {
        let over = Arc::new(AtomicBool::new(false));
        let mut tasks = JoinSet::new();
        for at in 0..waiters {
            let socket = socket(server);
            let over = over.clone();
            let clock = Clock::system();
            tasks.spawn(async move {
                let me = at.to_string();
                // Stagger the pollers.
                tokio::time::sleep(BASELINE_POLL_INTERVAL.mul_f64(fastrand::f64())).await;
                while !over.load(Ordering::SeqCst) {
                    if query_socket(&socket, None, &["SET", "lock:job", &me, "NX", "PX", "60000"])?
                        .starts_with("+OK")
                    {
                        over.store(true, Ordering::SeqCst);
                        let acquired = clock.now();
                        query_socket(&socket, None, &["DEL", "lock:job"])?;
                        return Ok(acquired);
                    }
                    tokio::time::sleep(BASELINE_POLL_INTERVAL).await;
                }
                // Another waiter acquired it first.
                Ok(BootTime::from_nanos(u64::MAX))
            });
        }
        Self { tasks }
    }

    /// Waits for all waiters and returns the earliest acquisition time.
    async fn first(mut self) -> Result<BootTime, BoxError> {
        let mut first = BootTime::from_nanos(u64::MAX);
        while let Some(done) = self.tasks.join_next().await {
            first = first.min(done??);
        }
        Ok(first)
    }
}

/// Counts the waiters' requests so far. A script counts once, whatever commands it runs.
fn requests_of(server: &Server, mode: WaitMode) -> Result<u64, BoxError> {
    let info = query(server, &["INFO", "commandstats"])?;
    let sent: &[&str] = if mode == WaitMode::Polling { &["set"] } else { &["eval", "evalsha", "subscribe"] };
    let mut requests = 0;
    for line in info.lines() {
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
        for mode in WaitMode::ALL {
            match measure(mode, 3, Duration::ZERO).await {
                Ok(measured) => assert_eq!(measured.delays.len(), 1, "{mode:?}"),
                Err(error) if error.to_string().starts_with("missing ") => crate::servers::skip(error),
                Err(error) => panic!("{mode:?}: {error}"),
            }
        }
    }
}
