//! Measures handoff latency for notified waiters, and for waiters that poll as most hand-written locks do.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::{join_all, select_all};
use leasehold::{BootTime, Clock, Leasehold};
use redis::Script;
use redis::aio::MultiplexedConnection;
use tokio::sync::watch;

use crate::BoxError;
use crate::servers::Server;
use crate::servers::redis::{driver_url, query, socket_url};
use leasehold_witness::latency::quantile;

/// Long enough that no lease expires.
const TTL: Duration = Duration::from_secs(30);
/// The usual release script.
const COMPARE_AND_DELETE: &str =
    "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end";

/// How a waiter learns that the lock is free.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WaitMode {
    /// A Leasehold client, which is notified.
    Notified,
    /// A client that polls with `SET .. NX` at this mean interval.
    Polls(Duration),
}

/// The parameters of a measurement.
#[derive(Debug, Clone, Copy)]
pub struct Plan {
    /// The number of waiters at each release, each with its own client.
    pub waiters: usize,
    /// The hold time.
    pub hold: Duration,
    /// The maximum number of handoffs.
    pub handoffs: usize,
    /// The maximum duration.
    pub duration: Duration,
}

/// What was measured.
#[derive(Debug, Clone, Default)]
pub struct Measured {
    /// The times from just before a release to the next acquisition, sorted.
    pub gaps: Vec<Duration>,
    /// The wait times of successful acquires, sorted.
    pub waits: Vec<Duration>,
    /// Acquisitions per client.
    pub turns: Vec<u64>,
    /// Client commands per handoff.
    pub sent: f64,
    /// Published notifications per handoff.
    pub pushed: f64,
    /// How long it took in all.
    pub lasted: Duration,
}

impl fmt::Display for Measured {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { gaps, waits, turns, sent, pushed, lasted: _ } = self;
        let at = |of: &[Duration], share| quantile(of, share).as_secs_f64() * 1000.0;
        let max = turns.iter().max().unwrap_or(&0);
        let min = turns.iter().min().unwrap_or(&0);
        write!(
            f,
            "{:>5} handoffs  p50 {:>8.2} ms  p99 {:>8.2} ms   wait p50 {:>8.1} ms  p99 {:>8.1} ms   {sent:>6.2} \
             commands, {pushed:.2} pushes each   turns {max} to {min}",
            gaps.len(),
            at(gaps, 0.5),
            at(gaps, 0.99),
            at(waits, 0.5),
            at(waits, 0.99),
        )
    }
}

/// A contending client. Shared state is in [`Shared`].
enum Client {
    Notified(Leasehold),
    Polls(MultiplexedConnection, Duration),
}

/// The state shared by all clients, which are tasks on one thread.
struct Shared {
    clock: Clock,
    plan: Plan,
    name: String,
    /// When the last release started.
    released: Cell<Option<BootTime>>,
    holders: Cell<u32>,
    /// The number of acquisitions so far.
    turn: watch::Sender<usize>,
    measured: RefCell<Measured>,
}

/// Runs one measurement on an otherwise idle server.
///
/// # Errors
///
/// Fails if a client fails or two hold the lock at once.
pub async fn measure(server: &Server, mode: WaitMode, plan: Plan) -> Result<Measured, BoxError> {
    let name = format!("waiting:{mode:?}:{}", plan.waiters);
    let shared = Rc::new(Shared {
        clock: Clock::system(),
        plan,
        name,
        released: Cell::default(),
        holders: Cell::default(),
        turn: watch::Sender::default(),
        measured: RefCell::default(),
    });
    let count = plan.waiters + 1;
    shared.measured.borrow_mut().turns = vec![0; count];
    let mut contenders = Vec::new();
    for _ in 0..count {
        contenders.push(contender(server, mode).await?);
    }
    let clients = contenders.iter().filter_map(|contender| match contender {
        Client::Notified(client) => Some(client.clone()),
        Client::Polls(..) => None,
    });
    let clients: Vec<Leasehold> = clients.collect();
    let before = counts(server)?;
    let start = shared.clock.now();
    let tasks = contenders.into_iter().enumerate().map(|(number, contender)| {
        let shared = Rc::clone(&shared);
        Box::pin(async move { shared.contend(number, contender).await })
    });
    // The first task to finish has seen the last handoff. Cancel the others.
    let (ended, ..) = select_all(tasks).await;
    ended?;
    let after = counts(server)?;
    let end = shared.clock.now();
    join_all(clients.into_iter().map(Leasehold::close)).await;
    let mut measured = shared.measured.take();
    measured.lasted = end.since(start);
    measured.gaps.sort();
    measured.waits.sort();
    let each = |names: &[&str]| {
        let of = |counts: &BTreeMap<String, u64>| -> u64 {
            names.iter().filter_map(|name| counts.get(*name)).sum()
        };
        (of(&after) - of(&before)) as f64 / measured.gaps.len().max(1) as f64
    };
    (measured.sent, measured.pushed) = match mode {
        WaitMode::Notified => (each(&["eval", "evalsha"]), each(&["publish"])),
        WaitMode::Polls(_) => (each(&["eval", "evalsha", "set"]), each(&["publish"])),
    };
    Ok(measured)
}

async fn contender(server: &Server, mode: WaitMode) -> Result<Client, BoxError> {
    Ok(match mode {
        WaitMode::Notified => Client::Notified(Leasehold::connect(&socket_url(server)).await?),
        WaitMode::Polls(every) => {
            let client = redis::Client::open(driver_url(server))?;
            Client::Polls(client.get_multiplexed_async_connection().await?, every)
        }
    })
}

impl Shared {
    async fn contend(&self, number: usize, mut contender: Client) -> Result<(), BoxError> {
        let end = self.clock.now().after(self.plan.duration);
        let id = format!("player {number}");
        let script = Script::new(COMPARE_AND_DELETE);
        let mut rng = fastrand::Rng::with_seed(number as u64);
        let mut turns = self.turn.subscribe();
        loop {
            let asked = self.clock.now();
            let mine = match &mut contender {
                Client::Notified(client) => {
                    let lease = client.lock(&self.name).ttl(TTL).acquire().await?;
                    let mine = self.take_turn(number, asked).await?;
                    lease.release().await?;
                    mine
                }
                Client::Polls(connection, every) => {
                    let millis = TTL.as_millis() as u64;
                    let mut set = redis::cmd("SET");
                    set.arg(&self.name).arg(&id).arg("NX").arg("PX").arg(millis);
                    while set.query_async::<Option<String>>(connection).await?.is_none() {
                        // Add jitter, so that pollers do not run in lockstep.
                        tokio::time::sleep(every.mul_f64(0.5 + rng.f64())).await;
                    }
                    let mine = self.take_turn(number, asked).await?;
                    script.key(&self.name).arg(&id).invoke_async::<i64>(connection).await?;
                    mine
                }
            };
            // Wait for another client's turn, or a poller would keep reacquiring before the others poll.
            turns.wait_for(|turn| *turn > mine).await?;
            if *turns.borrow() > self.plan.handoffs || self.clock.now() >= end {
                return Ok(());
            }
        }
    }

    /// Holds the lock for the hold time and returns the turn's number. The caller then releases it.
    async fn take_turn(&self, number: usize, asked: BootTime) -> Result<usize, BoxError> {
        let now = self.clock.now();
        if self.holders.replace(1) != 0 {
            return Err("two clients hold the lock at once".into());
        }
        self.note(number, now, asked);
        self.turn.send_modify(|turn| *turn += 1);
        let turn = *self.turn.borrow();
        tokio::time::sleep(self.plan.hold).await;
        self.holders.set(0);
        self.released.set(Some(self.clock.now()));
        Ok(turn)
    }

    fn note(&self, number: usize, now: BootTime, asked: BootTime) {
        let mut measured = self.measured.borrow_mut();
        measured.turns[number] += 1;
        // The first acquisition is not a handoff.
        if let Some(released) = self.released.take() {
            measured.gaps.push(now.since(released));
            measured.waits.push(now.since(asked));
        }
    }
}

/// Returns the call count of each command, including calls from scripts.
fn counts(server: &Server) -> Result<BTreeMap<String, u64>, BoxError> {
    let info = query(server, &["INFO", "commandstats"])?;
    let counts = info.lines().filter_map(|line| {
        let (name, rest) = line.strip_prefix("cmdstat_")?.split_once(":calls=")?;
        Some((name.to_owned(), rest.split_once(',')?.0.parse().ok()?))
    });
    Ok(counts.collect())
}
