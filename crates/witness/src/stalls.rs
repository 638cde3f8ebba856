//! A test in which callers stall between grant and delivery, while another client wants their lock.
//!
//! It has locks of its own, because a stall leaves a lock idle, and a contended lock is almost never free. Its rounds
//! are scripted, so that even a short run takes every path.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use leasehold::{BootTime, Builder, Error, Lease, Leasehold, LockMode, LockName, Result};
use leasehold_core::QueuePolicy;
use leasehold_history::{EventKind, Record};
use tokio::time::sleep;

use crate::caller::{call, receive, stall_lengths, with_stall};
use crate::{MemoryRecorder, paths};

/// The time between two steps of a round, which is usually enough for a request.
const STEP: Duration = Duration::from_millis(40);
/// The number of blocking acquires in a row on the free lock. Only a busy client opens a direct connection.
const BURST: usize = 24;

/// The parameters of a stall test.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct StallTest {
    /// The prefix of the lock names.
    pub name: String,
    /// The TTL of each lease.
    pub ttl: Duration,
    /// The duration of the test.
    pub duration: Duration,
    /// How much longer it may run while something is [untested](StallResult::untested).
    pub overtime: Duration,
}

impl StallTest {
    /// Creates a test without overtime.
    #[must_use]
    pub fn new(name: &str, ttl: Duration, duration: Duration) -> Self {
        Self { name: name.to_owned(), ttl, duration, overtime: Duration::ZERO }
    }
}

/// The result of a stall test.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct StallResult {
    /// The records of all callers.
    pub history: Vec<Record>,
    /// The number of leases that a caller received after a stall.
    pub stalls: u64,
    /// The number of leases on each path that the store has.
    pub paths: Vec<(&'static str, u64)>,
    /// What the run did not reach: a path, or a lease after every length of stall.
    pub untested: Vec<&'static str>,
}

/// Where the stalling caller stands in the queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Position {
    /// The lock is free.
    First,
    /// The other client holds the lock.
    BehindRival,
    /// Two callers of the same client also wait ahead. The first claims alone, so only the second reserves the
    /// tokens for a handoff.
    BehindNeighbours,
}

/// The state of a running test.
struct Run<'a> {
    test: &'a StallTest,
    client: Leasehold,
    rival: Leasehold,
    history: RefCell<Vec<Record>>,
    claims: Cell<u64>,
    stalls: Cell<u64>,
    /// The number of positions in which every length of stall has ended in a lease.
    covered: Cell<u32>,
}

/// A caller's work under a lease.
struct Block {
    lease: Lease,
    claim: u64,
    /// The index of its grant in the history.
    grant: usize,
    blocking: bool,
}

/// Runs a stall test. `open` connects one of its two clients. Store errors only end a round.
///
/// # Errors
///
/// Returns an error if a client cannot be opened, or for any error that a store fault does not explain.
///
/// # Cancel safety
///
/// The leases are released in the background.
pub async fn run(test: &StallTest, open: impl AsyncFn(Builder) -> Result<Leasehold>) -> Result<StallResult> {
    // Every path must be taken with an observer too.
    let observed = Leasehold::builder().observer(Arc::new(MemoryRecorder::new(0)));
    let run = Run {
        test,
        client: open(observed).await?,
        rival: open(Leasehold::builder()).await?,
        history: RefCell::default(),
        claims: Cell::new(0),
        stalls: Cell::new(0),
        covered: Cell::new(0),
    };
    tokio::select! {
        Err(error) = Box::pin(run.repeat(Position::First)) => return Err(error),
        Err(error) = Box::pin(run.repeat(Position::BehindRival)) => return Err(error),
        Err(error) = Box::pin(run.repeat(Position::BehindNeighbours)) => return Err(error),
        () = run.ended() => {}
    }
    let paths = paths::counts(&run.client);
    let untested = run.untested();
    // The store may be down.
    drop(tokio::join!(run.client.close(), run.rival.close()));
    Ok(StallResult { history: run.history.take(), stalls: run.stalls.get(), paths, untested })
}

impl Run<'_> {
    fn untested(&self) -> Vec<&'static str> {
        let paths =
            paths::counts(&self.client).into_iter().filter_map(|(path, count)| (count == 0).then_some(path));
        paths.chain((self.covered.get() < 3).then_some("every length of stall")).collect()
    }

    async fn ended(&self) {
        sleep(self.test.duration).await;
        let limit = self.now().after(self.test.overtime);
        while self.now() < limit && !self.untested().is_empty() {
            sleep(STEP).await;
        }
    }

    /// Cycles through the lengths of stall on one lock, first as a task and then as a blocking caller.
    async fn repeat(&self, position: Position) -> Result<Infallible> {
        let name = LockName::parse(&format!("{}:{}", self.test.name, position as u8))?;
        let mut cycle = 0_u64;
        loop {
            for stall in stall_lengths(self.test.ttl) {
                if position == Position::First {
                    for _ in 0..BURST {
                        self.leave(self.enter(&self.client, &name, true).await?).await?;
                    }
                }
                for (stall, blocking) in [(None, false), (None, true), (Some(stall), cycle % 2 == 1)] {
                    while !self.round(&name, position, stall, blocking).await? {
                        sleep(STEP).await;
                    }
                }
            }
            self.covered.set(self.covered.get() + u32::from(cycle == 0));
            cycle += 1;
        }
    }

    /// Lines the callers up, stalls one, and lets the lock pass to it. Returns whether that one got a lease.
    async fn round(
        &self,
        name: &LockName,
        position: Position,
        stall: Option<Duration>,
        blocking: bool,
    ) -> Result<bool> {
        let (held, queueing) = match position {
            Position::First => (None, Duration::ZERO),
            Position::BehindRival | Position::BehindNeighbours => {
                (self.enter(&self.rival, name, false).await?, STEP)
            }
        };
        let holder = async {
            sleep(STEP * 3).await;
            self.leave(held).await
        };
        let neighbour = async || {
            if position != Position::BehindNeighbours {
                return Ok(());
            }
            self.leave(self.enter(&self.client, name, false).await?).await
        };
        let caller = async {
            sleep(STEP).await;
            let mut stalled = false;
            let pause = async {
                let Some(stall) = stall else { return };
                stalled = true;
                sleep(stall).await;
            };
            let block = with_stall(self.enter(&self.client, name, blocking), queueing, pause).await?;
            let entered = block.is_some();
            self.stalls.set(self.stalls.get() + u64::from(entered && stalled));
            sleep(STEP / 4).await;
            self.leave(block).await.map(|()| entered)
        };
        // It takes the lock if the grant expires, and still holds it when the stall ends.
        let rival = async {
            let Some(stall) = stall else { return Ok(()) };
            sleep(STEP * 4).await;
            let (block, ()) = tokio::join!(self.enter(&self.rival, name, false), sleep(stall));
            self.leave(block?).await
        };
        let ((), (), (), entered, ()) = tokio::try_join!(
            Box::pin(holder),
            Box::pin(neighbour()),
            Box::pin(neighbour()),
            Box::pin(caller),
            Box::pin(rival)
        )?;
        Ok(entered)
    }

    /// Acquires the lock. Returns `None` after a store fault.
    async fn enter(&self, client: &Leasehold, name: &LockName, blocking: bool) -> Result<Option<Block>> {
        let claim = self.claims.get() + 1;
        self.claims.set(claim);
        let queue_policy = QueuePolicy::Any;
        let lock_mode = LockMode::EXCLUSIVE;
        self.record(
            self.now(),
            claim,
            EventKind::Asked { name: name.clone(), attempt: 1, queue_policy, lock_mode },
        );
        let lock = client.lock(name.as_str()).ttl(self.test.ttl);
        let acquired = tolerate_faults(receive(client.clock(), blocking, lock.acquire()).await)?;
        Ok(acquired.map(|delivery| {
            let now = self.now();
            let token = delivery.lease.token();
            let grant = self.history.borrow().len();
            self.record(now, claim, EventKind::Granted { token, valid_until: delivery.valid_until(now) });
            Block { lease: delivery.lease, claim, grant, blocking }
        }))
    }

    async fn leave(&self, block: Option<Block>) -> Result<()> {
        let Some(Block { lease, claim, grant, blocking }) = block else { return Ok(()) };
        let now = self.now();
        if lease.check().is_err() {
            self.record(now, claim, EventKind::Lost);
            return Ok(());
        }
        // The lease was not lost while the block ran, so no other block may overlap any part of this one.
        self.history.borrow_mut()[grant].what = EventKind::Granted { token: lease.token(), valid_until: now };
        self.record(now, claim, EventKind::ReleaseCalled);
        tolerate_faults(call(blocking, lease.release()).await).map(drop)
    }

    fn now(&self) -> BootTime {
        self.client.clock().now()
    }

    fn record(&self, at: BootTime, claim: u64, what: EventKind) {
        self.history.borrow_mut().push(Record { at, process: 0, claim, what });
    }
}

fn tolerate_faults<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(Error::Store(_) | Error::Lost(_) | Error::Busy(_) | Error::TimedOut { .. }) => Ok(None),
        result => result.map(Some),
    }
}
