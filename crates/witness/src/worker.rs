//! An in-process contender. It repeatedly acquires a lock, works under it and releases it, despite store
//! faults.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use leasehold::{Error, Lease, Leasehold, LockName};
use leasehold_history::Check;
use tokio::sync::watch;

use crate::{Fence, Pen};

/// The state that all contenders share.
#[derive(Debug)]
pub struct Ground {
    /// The lock names.
    pub names: Vec<&'static str>,
    /// The number of clients that each hold one lock for long periods, so that every fault hits a holder that
    /// must be notified.
    pub keepers: usize,
    /// The TTL of every lease.
    pub ttl: Duration,
    /// The resource that the locks protect.
    pub fence: Fence,
    /// The signal for all contenders to stop.
    pub stop: watch::Sender<bool>,
}

impl Ground {
    /// Creates the shared state. The first `keepers` clients each hold one of `names`, and the others mostly
    /// compete for the rest.
    #[must_use]
    pub fn new(names: &[&'static str], keepers: usize, ttl: Duration) -> Arc<Self> {
        let fence = Fence::new(names.len());
        Arc::new(Self { names: names.to_vec(), keepers, ttl, fence, stop: watch::Sender::new(false) })
    }

    fn goes_on(&self) -> bool {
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
pub struct Fighter {
    number: usize,
    ground: Arc<Ground>,
    seed: u64,
    brief: AtomicBool,
    /// Its history recorder, which must observe the client passed to [`fight`](Self::fight).
    pub pen: Arc<Pen>,
}

impl Fighter {
    /// Creates the contender with the given zero-based number.
    #[must_use]
    pub fn new(number: usize, ground: Arc<Ground>, seed: u64, pen: Pen) -> Arc<Self> {
        Arc::new(Self { number, ground, seed, brief: AtomicBool::new(false), pen: Arc::new(pen) })
    }

    /// Keeps every later hold short. Behind long holds, a client that times out and queues again can be unlucky for
    /// many TTLs, which would look like a store that has not recovered.
    pub fn hold_briefly(&self) {
        self.brief.store(true, Ordering::Relaxed);
    }

    async fn tenure(&self, name: usize, lease: Lease, dice: &mut fastrand::Rng, new: u64) -> Check {
        self.pen.got(&lease);
        let read = self.ground.fence.read(name, lease.token());
        // Occasionally hold long enough for another holder to overlap, or to need a renewal.
        let hold = match dice.u8(..20) {
            _ if self.brief.load(Ordering::Relaxed) => self.ground.ttl / 100,
            _ if self.number < self.ground.keepers => self.ground.ttl.mul_f64(1.0 + 1.5 * dice.f64()),
            0 => self.ground.ttl.mul_f64(0.5 + 1.5 * dice.f64()),
            1 | 2 => self.ground.ttl.mul_f64(0.1 + 0.3 * dice.f64()),
            _ => (self.ground.ttl / 100).mul_f64(dice.f64()),
        };
        tokio::select! {
            () = tokio::time::sleep(hold) => {}
            _ = lease.lost() => {}
            () = self.ground.stopped() => {}
        }
        let Ok(token) = lease.check() else {
            self.pen.loses();
            return Ok(());
        };
        self.ground.fence.write(name, token, read, new);
        if !self.pen.gives_back() {
            return Ok(());
        }
        match lease.release().await {
            Ok(()) => self.pen.given_back(),
            // The lease ended during the release, or the janitor will retry the release.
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
    pub async fn fight(&self, client: &Leasehold) -> Check {
        let Self { number, ground, seed, pen, .. } = self;
        let Ground { names, keepers, ttl, .. } = &**ground;
        let mut dice = fastrand::Rng::with_seed(*seed);
        let mut written = 0_u64;
        while ground.goes_on() {
            // Mostly pick a lock that has no long-term holder, or all clients would be waiting for those.
            let name = match dice.u8(..6) {
                _ if number < keepers => *number,
                0 if *keepers > 0 => dice.usize(..keepers),
                _ => dice.usize(keepers..&names.len()),
            };
            let lock = client.lock(names[name]).ttl(*ttl);
            pen.asks(&LockName::parse(names[name])?);
            let acquired = tokio::select! {
                acquired = lock.acquire_within(*ttl * 2) => acquired,
                () = ground.stopped() => {
                    pen.gives_up();
                    break;
                }
            };
            match acquired {
                Ok(lease) => {
                    written += 1;
                    let new = written * 1000 + *number as u64;
                    self.tenure(name, lease, &mut dice, new).await?;
                }
                // Back off before retrying, as a real program would.
                Err(Error::TimedOut { .. } | Error::Busy(_) | Error::Store(_) | Error::Lost(_)) => {
                    pen.gives_up();
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
                Err(error) => return Err(error.into()),
            }
            tokio::time::sleep(Duration::from_micros(dice.u64(..2000))).await;
        }
        Ok(())
    }
}
