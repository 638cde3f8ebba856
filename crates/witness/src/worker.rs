//! An in-process contender. It repeatedly acquires a lock, works under it and releases it, despite store
//! faults.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use leasehold::{Error, Leasehold, LockName};
use leasehold_history::Check;
use tokio::sync::watch;

use crate::caller::{Delivery, call, receive, stall_lengths, with_stall};
use crate::{Fence, MemoryRecorder};

/// A stalling worker stalls in one of this many acquires.
const STALL_ONE_IN: u8 = 12;

/// The state that all contenders share.
#[derive(Debug)]
pub struct Workload {
    /// The lock names.
    pub names: Vec<&'static str>,
    /// The number of clients that each hold one lock for long periods, so that every fault hits a holder that
    /// must be notified.
    pub long_holders: usize,
    /// The TTL of every lease.
    pub ttl: Duration,
    /// The resource that the locks protect.
    pub fence: Fence,
    /// The signal for all contenders to stop.
    pub stop: watch::Sender<bool>,
}

impl Workload {
    /// Creates the shared state. The first `long_holders` clients each hold one of `names`, and the others mostly
    /// compete for the rest.
    #[must_use]
    pub fn new(names: &[&'static str], long_holders: usize, ttl: Duration) -> Arc<Self> {
        let fence = Fence::new(names.len());
        Arc::new(Self { names: names.to_vec(), long_holders, ttl, fence, stop: watch::Sender::new(false) })
    }

    fn is_running(&self) -> bool {
        !*self.stop.borrow()
    }

    /// Waits for the stop signal.
    async fn stopped(&self) {
        // This cannot fail, because `self` owns the sender.
        drop(self.stop.subscribe().wait_for(|stop| *stop).await);
    }
}

/// One contending client.
#[derive(Debug)]
pub struct Worker {
    number: usize,
    workload: Arc<Workload>,
    seed: u64,
    brief: AtomicBool,
    blocking: AtomicBool,
    stalling: watch::Sender<bool>,
    /// Its history recorder, which must observe the client passed to [`contend`](Self::contend).
    pub recorder: Arc<MemoryRecorder>,
}

impl Worker {
    /// Creates the contender with the given zero-based number.
    #[must_use]
    pub fn new(number: usize, workload: Arc<Workload>, seed: u64, recorder: MemoryRecorder) -> Arc<Self> {
        Arc::new(Self {
            number,
            workload,
            seed,
            brief: AtomicBool::new(false),
            blocking: AtomicBool::new(false),
            stalling: watch::Sender::new(false),
            recorder: Arc::new(recorder),
        })
    }

    /// Keeps every later hold short. Behind long holds, a client that times out and queues again can be unlucky for
    /// many TTLs, which would look like a store that has not recovered.
    pub fn hold_briefly(&self) {
        self.brief.store(true, Ordering::Relaxed);
    }

    /// Sets whether the worker acquires and releases as a blocking caller. One that does needs a thread of its own.
    pub fn set_blocking(&self, blocking: bool) {
        self.blocking.store(blocking, Ordering::Relaxed);
    }

    /// Sets whether the worker sometimes stops polling an acquire, so that a grant waits for it. `false` also ends
    /// the current stall.
    pub fn set_stalling(&self, stalling: bool) {
        self.stalling.send_replace(stalling);
    }

    async fn acquire(
        &self,
        client: &Leasehold,
        name: &str,
        rng: &mut fastrand::Rng,
    ) -> Result<Delivery, Error> {
        let ttl = self.workload.ttl;
        let lock = client.lock(name).ttl(ttl);
        let acquire =
            receive(client.clock(), self.blocking.load(Ordering::Relaxed), lock.acquire_within(ttl * 2));
        if self.number < self.workload.long_holders || rng.u8(..STALL_ONE_IN) > 0 {
            return acquire.await;
        }
        let after = if rng.bool() { Duration::ZERO } else { (ttl / 10).mul_f64(rng.f64()) };
        let length = rng.choice(stall_lengths(ttl)).unwrap_or(ttl).mul_f64(0.6 + 0.6 * rng.f64());
        let mut stalling = self.stalling.subscribe();
        let stall = async { drop(tokio::time::timeout(length, stalling.wait_for(|on| !on)).await) };
        with_stall(acquire, after, stall).await
    }

    async fn hold(&self, name: usize, delivery: Delivery, rng: &mut fastrand::Rng, new: u64) -> Check {
        let Delivery { lease, was_lost } = delivery;
        self.recorder.granted(&lease, was_lost);
        let read = self.workload.fence.read(name, lease.token());
        // Occasionally hold long enough for another holder to overlap, or to need a renewal.
        let hold = match rng.u8(..20) {
            _ if self.brief.load(Ordering::Relaxed) => self.workload.ttl / 100,
            _ if self.number < self.workload.long_holders => self.workload.ttl.mul_f64(1.0 + 1.5 * rng.f64()),
            0 => self.workload.ttl.mul_f64(0.5 + 1.5 * rng.f64()),
            1 | 2 => self.workload.ttl.mul_f64(0.1 + 0.3 * rng.f64()),
            _ => (self.workload.ttl / 100).mul_f64(rng.f64()),
        };
        tokio::select! {
            () = tokio::time::sleep(hold) => {}
            _ = lease.lost() => {}
            () = self.workload.stopped() => {}
        }
        let Ok(token) = lease.check() else {
            self.recorder.record_loss();
            return Ok(());
        };
        self.workload.fence.write(name, token, read, new);
        if !self.recorder.record_release() {
            return Ok(());
        }
        match call(self.blocking.load(Ordering::Relaxed), lease.release()).await {
            Ok(()) => self.recorder.record_release_ack(),
            // The lease ended during the release, or the engine will retry it in the background.
            Err(Error::Lost(_) | Error::Store(_)) => {}
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// Contends for the locks until the stop signal.
    ///
    /// # Errors
    ///
    /// Returns any error that a store fault does not explain.
    pub async fn contend(&self, client: &Leasehold) -> Check {
        let Self { number, workload, seed, recorder, .. } = self;
        let Workload { names, long_holders, .. } = &**workload;
        let mut rng = fastrand::Rng::with_seed(*seed);
        let mut written = 0_u64;
        while workload.is_running() {
            // Mostly pick a lock that has no long-term holder, or all clients would be waiting for those.
            let name = match rng.u8(..6) {
                _ if number < long_holders => *number,
                0 if *long_holders > 0 => rng.usize(..long_holders),
                _ => rng.usize(long_holders..&names.len()),
            };
            recorder.record_acquire(&LockName::parse(names[name])?);
            let acquired = tokio::select! {
                acquired = self.acquire(client, names[name], &mut rng) => acquired,
                () = workload.stopped() => {
                    recorder.record_abandon();
                    break;
                }
            };
            match acquired {
                Ok(delivery) => {
                    written += 1;
                    let new = written * 1000 + *number as u64;
                    self.hold(name, delivery, &mut rng, new).await?;
                }
                // Back off before retrying, as a real program would.
                Err(Error::TimedOut { .. } | Error::Busy(_) | Error::Store(_) | Error::Lost(_)) => {
                    recorder.record_abandon();
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
                Err(error) => return Err(error.into()),
            }
            tokio::time::sleep(Duration::from_micros(rng.u64(..2000))).await;
        }
        Ok(())
    }
}
