//! Acquires a set of locks: atomically if the store supports it and all are free, and otherwise one at a time
//! in name order, which prevents deadlock between two such acquires.

use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{Either, join_all, select, select_all};
use leasehold_core::{BootTime, Error, LockName, Result, fault};
use tokio::sync::oneshot;

use crate::client::Client;
use crate::engine::acquire_all::{self, Order, Stood};
use crate::engine::options::Terms;
use crate::engine::release;
use crate::engine::state::heartbeat::Pulse;
use crate::engine::{Command, Engine};
use crate::lease::Lease;
use crate::lease::acquire::Acquire;

/// Whether a multi-lock acquire waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Asks {
    /// Waits up to this long for the whole set, or indefinitely if `None`.
    Waits(Option<Duration>),
    /// Does not wait.
    Tries {
        /// Whether the busy error must identify the holder.
        wants_busy: bool,
    },
}

/// Acquires all of these locks or none. `terms` must be sorted by name and free of duplicates.
pub(crate) async fn gather(client: &Arc<Client>, terms: Vec<Arc<Terms>>, asks: Asks) -> Result<Vec<Lease>> {
    let clock = client.clock();
    let pulse = Pulse::new(clock.clone());
    let until = match asks {
        Asks::Waits(Some(wait)) => Some(clock.now().after(wait)),
        Asks::Waits(None) | Asks::Tries { .. } => None,
    };
    let gathering = Gathering { client, terms: &terms, asks, until, pulse: &pulse };
    let mut all = pin!(gathering.all());
    let beating = poll_fn(|context| {
        pulse.beat(context);
        all.as_mut().poll(context)
    });
    let error = match beating.await {
        Ok(leases) => return Ok(leases),
        Err(error) => error,
    };
    // Report the wait for the whole set, not for the lock that timed out.
    Err(match (error, asks) {
        (Error::TimedOut { waited: _, busy }, Asks::Waits(Some(waited))) => Error::TimedOut { waited, busy },
        (error, _) => error,
    })
}

struct Gathering<'a> {
    client: &'a Arc<Client>,
    terms: &'a [Arc<Terms>],
    asks: Asks,
    until: Option<BootTime>,
    pulse: &'a Arc<Pulse>,
}

/// The reason an attempt stopped.
enum Stopped {
    /// A lease acquired earlier was lost. No work has run yet, so the acquire starts over.
    LostOne,
    Failed(Error),
}

impl From<Error> for Stopped {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

impl Gathering<'_> {
    async fn all(&self) -> Result<Vec<Lease>> {
        loop {
            let mut held = Held { leases: Vec::new() };
            match self.gather(&mut held.leases).await {
                Ok(()) if held.leases.iter().all(|lease| lease.check().is_ok()) => {
                    let leases = std::mem::take(&mut held.leases);
                    self.begin(&leases)?;
                    return Ok(leases);
                }
                Ok(()) | Err(Stopped::LostOne) => {}
                Err(Stopped::Failed(error)) => {
                    if matches!(self.asks, Asks::Tries { .. }) {
                        // A failed try must hold nothing when it returns. Releases that fail here are retried
                        // in the background.
                        let leases = std::mem::take(&mut held.leases);
                        join_all(leases.into_iter().map(|lease| lease.unused().release())).await;
                    }
                    return Err(error);
                }
            }
        }
    }

    /// Activates the complete set: renewal no longer depends on the future being polled, and `max_hold`
    /// starts counting.
    fn begin(&self, leases: &[Lease]) -> Result<()> {
        let holds = leases.iter().map(|lease| lease.hold());
        let ids: Vec<u64> = holds
            .map(|hold| {
                hold.begin();
                hold.watch
            })
            .collect();
        if self.terms.iter().all(|terms| terms.max_hold.is_none()) {
            return Ok(());
        }
        self.client.send(Command::Look(ids))
    }

    async fn gather(&self, held: &mut Vec<Lease>) -> Result<(), Stopped> {
        let mut together = self.client.capabilities().together;
        while held.len() < self.terms.len() {
            let rest = &self.terms[held.len()..];
            // Wait for the locks one at a time up to the busy one, then try the rest atomically again.
            let mut last = rest.len() - 1;
            if together && last > 0 {
                match self.in_one_step(rest).await? {
                    Step::All(leases) => {
                        held.extend(leases);
                        return Ok(());
                    }
                    Step::Behind(index) => last = index,
                    Step::Cannot => together = false,
                }
            }
            for terms in &rest[..=last] {
                let lease = self.one(terms, held).await?;
                lease.hold().follow(self.pulse);
                held.push(lease);
            }
        }
        Ok(())
    }

    async fn in_one_step(&self, rest: &[Arc<Terms>]) -> Result<Step, Stopped> {
        let wants_busy = self.asks == Asks::Tries { wants_busy: true };
        let order = Order { terms: rest.to_vec(), until: self.until, wants_busy };
        let (reply, answer) = oneshot::channel();
        let work = move |engine: Rc<Engine>| acquire_all::acquire(engine, order, reply).boxed_local();
        self.client.send(Command::Run(Box::new(work)))?;
        let stood = answer.await.map_err(|_| release::ended())??;
        match stood {
            Stood::All { holds, taken } => {
                for hold in &holds {
                    hold.follow(self.pulse);
                    hold.take();
                }
                let leases = holds.into_iter().map(|hold| Lease::new(hold, self.client.clone())).collect();
                // No await separates the result from this acknowledgement, so a dropped future never accepts
                // the leases.
                let _heard = taken.send(());
                Ok(Step::All(leases))
            }
            Stood::Behind { busy, .. } if matches!(self.asks, Asks::Tries { .. }) => {
                Err(Error::Busy(busy).into())
            }
            Stood::Behind { index, .. } => Ok(Step::Behind(index)),
            // The deadline has passed. Acquiring the first lock alone produces the timeout error and its
            // holder.
            Stood::Late => Ok(Step::Behind(0)),
            Stood::Cannot => Ok(Step::Cannot),
        }
    }

    /// Acquires one lock, and stops early if a lease in `held` is lost.
    async fn one(&self, terms: &Arc<Terms>, held: &[Lease]) -> Result<Lease, Stopped> {
        let wait = self.until.map(|until| until.since(self.client.clock().now()));
        let wants_busy = self.asks != Asks::Tries { wants_busy: false };
        let acquire = pin!(Acquire::new(self.client.clone(), terms.clone(), wait, wants_busy));
        if held.is_empty() {
            return Ok(acquire.await?);
        }
        let lost = select_all(held.iter().map(|lease| lease.lost().boxed()));
        match select(acquire, lost).await {
            Either::Left((lease, _)) => Ok(lease?),
            Either::Right(_) => Err(Stopped::LostOne),
        }
    }
}

/// The leases acquired so far. Dropping this releases them, which makes every await cancel-safe.
struct Held {
    leases: Vec<Lease>,
}

impl Drop for Held {
    fn drop(&mut self) {
        if fault!("half_gathered_stays") {
            self.leases.drain(..).for_each(Lease::keep);
        }
        // No work ran under them, so `at_least` must not start a cooldown.
        self.leases.drain(..).for_each(|lease| drop(lease.unused()));
    }
}

/// The result of one atomic attempt.
enum Step {
    All(Vec<Lease>),
    Behind(usize),
    Cannot,
}

/// Sorts the locks into the global acquisition order and removes duplicates.
pub(crate) fn in_order(mut terms: Vec<Terms>) -> Vec<Arc<Terms>> {
    fn name(terms: &Terms) -> &LockName {
        &terms.name
    }
    if !fault!("gathered_as_written") {
        terms.sort_by(|one, other| name(one).cmp(name(other)));
    }
    terms.dedup_by(|one, other| name(one) == name(other));
    terms.into_iter().map(Arc::new).collect()
}
