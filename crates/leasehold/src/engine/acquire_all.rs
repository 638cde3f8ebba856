//! Acquires several locks atomically: submits their claims as one batch, until all are granted or one is
//! blocked.

use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

use leasehold_core::{
    BatchResult, BootTime, Busy, Claim, Cooldown, Error, Grant, LockName, Op, ReleaseMode, Result, State,
    fault,
};
use tokio::sync::oneshot;

use crate::engine::Engine;
use crate::engine::acquire::new_claim;
use crate::engine::options::{self, Terms};
use crate::engine::release;
use crate::engine::release::local;
use crate::engine::renew::Tenancy;
use crate::engine::retry::Patience;
use crate::engine::state::Hold;
use crate::telemetry::event::Event;

/// A request for several locks at once.
#[derive(Debug)]
pub(crate) struct Order {
    pub(crate) terms: Vec<Arc<Terms>>,
    /// When to stop retrying if the store does not respond.
    pub(crate) until: Option<BootTime>,
    /// Whether a failure should look up the holder of the busy lock.
    pub(crate) wants_busy: bool,
}

/// The result of a batch.
#[derive(Debug)]
pub(crate) enum Stood {
    /// All locks were acquired.
    All {
        holds: Vec<Arc<Hold>>,
        /// Confirms that the caller received the leases. If it is dropped instead, they are released.
        taken: oneshot::Sender<()>,
    },
    /// No lock was acquired.
    Behind {
        /// The index of the first lock that was busy.
        index: usize,
        busy: Box<Busy>,
    },
    /// The deadline passed without a result.
    Late,
    /// The store cannot claim these locks atomically.
    Cannot,
}

/// Acquires several locks atomically, or reports which one is busy. Leaves nothing in the store unless the
/// caller receives all the leases.
pub(crate) async fn acquire(engine: Rc<Engine>, order: Order, reply: oneshot::Sender<Result<Stood>>) {
    let work = acquire_counted(&engine, order, reply);
    engine.janitor.sees_to(work).await;
}

async fn acquire_counted(engine: &Rc<Engine>, order: Order, mut reply: oneshot::Sender<Result<Stood>>) {
    let asked = engine.clock.now();
    let mut step = Step {
        engine,
        order: &order,
        claims: Vec::new(),
        stated: false,
        patience: Patience::default(),
        trouble: None,
    };
    let late = async {
        match order.until {
            // Allow time for the first attempt, however short the wait.
            Some(until) => {
                engine.clock.sleep_until(until.max(asked.after(engine.latency.first_attempt()))).await;
            }
            None => std::future::pending().await,
        }
    };
    let answer = {
        let run = pin!(step.run());
        tokio::select! {
            biased;
            () = reply.closed() => Ok(Ended::Late),
            () = engine.closing.cancelled() => Err(release::ended()),
            answer = run => answer,
            () = late => Ok(Ended::Late),
        }
    };
    let (sent, grants) = match answer {
        Ok(Ended::All(sent, grants)) => (sent, grants),
        Ok(Ended::Behind { index, ahead, closed }) => {
            step.withdraw();
            let name = &order.terms[index].name;
            let mut busy = if order.wants_busy {
                engine.busy(name, ahead).await
            } else {
                Busy::unknown(name.clone(), ahead)
            };
            busy.closed = busy.closed.or(closed);
            return drop(reply.send(Ok(Stood::Behind { index, busy: Box::new(busy) })));
        }
        Ok(Ended::Late) => {
            let waited = engine.clock.now().since(asked);
            let silent = step.stated.then(|| engine.no_answer(Op::Claim, Some(&order.terms[0].name), waited));
            step.withdraw();
            // If the last request failed or got no response, report that: "busy" would be a guess.
            return drop(reply.send(step.trouble.take().or(silent).map_or(Ok(Stood::Late), Err)));
        }
        Ok(Ended::Cannot) => {
            step.withdraw();
            return drop(reply.send(Ok(Stood::Cannot)));
        }
        Err(error) => {
            step.withdraw();
            return drop(reply.send(Err(error)));
        }
    };
    let holds = step.hold(sent, &grants);
    let (taken, was_taken) = oneshot::channel();
    let answered = reply.send(Ok(Stood::All { holds: holds.clone(), taken })).is_ok();
    let all_taken = answered
        && tokio::select! {
            taken = was_taken => taken.is_ok(),
            () = engine.closing.cancelled() => false,
        };
    if !all_taken && !fault!("no_release_on_drop") {
        for hold in holds {
            local::release(engine, &hold, ReleaseMode::Open, None);
        }
        return;
    }
    let waited = engine.clock.now().since(asked);
    for hold in holds {
        let (name, token, remaining) = (hold.name.clone(), hold.token(), hold.remaining());
        engine.emit(&Event::Acquired { name, token, waited, remaining });
    }
}

/// How the retry loop ended.
enum Ended {
    All(BootTime, Vec<Grant>),
    Behind { index: usize, ahead: Option<u32>, closed: Option<Cooldown> },
    Late,
    Cannot,
}

struct Step<'a> {
    engine: &'a Rc<Engine>,
    order: &'a Order,
    claims: Vec<Claim>,
    /// Whether the store may have granted any of the claims.
    stated: bool,
    patience: Patience,
    /// The store's last error, if no request has succeeded since.
    trouble: Option<Error>,
}

impl Step<'_> {
    async fn run(&mut self) -> Result<Ended> {
        let engine = self.engine;
        self.renew_ids()?;
        for claim in &self.claims {
            engine.store.capabilities().check(claim)?;
        }
        loop {
            let sent = engine.clock.now();
            let not_after = engine.not_after();
            for claim in &mut self.claims {
                claim.not_after = not_after;
            }
            // An earlier attempt's outcome stays unknown, whatever this one returns.
            let unknown = std::mem::replace(&mut self.stated, true);
            let ask = engine.store.claim_all(&self.claims);
            let name: Option<&LockName> = self.claims.first().map(|claim| &claim.name);
            match engine.call(Op::Claim, name, engine.settings.timeout, ask).await {
                Ok(together) => {
                    self.patience.restore();
                    self.trouble = None;
                    self.stated = unknown || matches!(together, BatchResult::All(_));
                    if let Some(ended) = self.judge(sent, together) {
                        return Ok(ended);
                    }
                    // An id is spent, or the grants expired before the response arrived.
                    self.withdraw();
                    self.renew_ids()?;
                }
                Err(Error::Unsupported(_)) => return Ok(Ended::Cannot),
                Err(error) => {
                    self.stated = unknown || error.outcome_unknown();
                    self.trouble = Some(error.clone());
                    let over = self.order.until.is_some_and(|until| engine.clock.now() >= until);
                    if self.patience.ends(engine, &error) || over {
                        return Err(error);
                    }
                    if fault!("retry_with_new_id") {
                        self.renew_ids()?;
                    }
                }
            }
            self.patience.pause(engine).await;
        }
    }

    /// Interprets the response. Returns `None` if the batch must be retried with new ids.
    fn judge(&self, sent: BootTime, together: BatchResult) -> Option<Ended> {
        let engine = self.engine;
        match together {
            BatchResult::All(standings) => {
                let mut grants = Vec::with_capacity(standings.len());
                for standing in standings {
                    engine.tick(standing.server_time);
                    let State::Granted(grant) = standing.state else { return None };
                    engine.saw(grant.token);
                    grants.push(grant);
                }
                let now = engine.clock.now();
                let holds = |grant: &Grant| now < options::valid_until(sent, grant.ttl);
                let all = grants.len() == self.claims.len() && grants.iter().all(holds);
                all.then_some(Ended::All(sent, grants))
            }
            BatchResult::None { index, standing } => {
                engine.tick(standing.server_time);
                let index = index.min(self.claims.len().saturating_sub(1));
                match standing.state {
                    State::Waiting { ahead, .. } => Some(Ended::Behind { index, ahead, closed: None }),
                    State::Closed(closed) => Some(Ended::Behind { index, ahead: None, closed: Some(closed) }),
                    _ => None,
                }
            }
        }
    }

    fn renew_ids(&mut self) -> Result<()> {
        let claims = self.order.terms.iter().map(|terms| new_claim(self.engine, terms, 1));
        self.claims = claims.collect::<Result<_>>()?;
        self.stated = false;
        Ok(())
    }

    /// Creates the leases and registers them with the watchdog.
    fn hold(&self, sent: BootTime, grants: &[Grant]) -> Vec<Arc<Hold>> {
        let all = self.claims.iter().zip(&self.order.terms).zip(grants);
        let holds = all.map(|((claim, terms), grant)| {
            let tenancy = Tenancy::begun(Arc::new(claim.clone()), terms.limits(), *grant, sent);
            let hold = tenancy.hold(self.engine);
            self.engine.watchdog.add(hold.clone(), tenancy);
            hold
        });
        holds.collect()
    }

    /// Releases the claims that the store may have granted.
    fn withdraw(&mut self) {
        if !std::mem::replace(&mut self.stated, false) || fault!("no_release_on_drop") {
            return;
        }
        for claim in &self.claims {
            let expires = self.engine.clock.now().after(claim.ttl);
            drop(release::give_back(self.engine, claim, ReleaseMode::Open, expires));
        }
    }
}
