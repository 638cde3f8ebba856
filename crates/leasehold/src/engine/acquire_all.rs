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
use crate::engine::acquire::grant::Granted;
use crate::engine::options::{self, AcquireOptions};
use crate::engine::release;
use crate::engine::release::local;
use crate::engine::renew::{Record, RenewalState};
use crate::engine::retry::Retry;
use crate::engine::state::LeaseInner;
use crate::telemetry::event::Event;

/// A request for several locks at once.
#[derive(Debug)]
pub(crate) struct BatchRequest {
    pub(crate) options: Vec<Arc<AcquireOptions>>,
    /// When to stop retrying if the store does not respond.
    pub(crate) until: Option<BootTime>,
    /// Whether a failure should look up the holder of the busy lock.
    pub(crate) identify_holder: bool,
}

/// The result of a batch.
#[derive(Debug)]
pub(crate) enum BatchOutcome {
    /// All locks were acquired.
    All {
        leases: Vec<Arc<LeaseInner>>,
        /// Confirms that the caller received the leases. If it is dropped instead, they are released.
        received: oneshot::Sender<()>,
    },
    /// No lock was acquired.
    Blocked {
        /// The index of the first lock that was busy.
        index: usize,
        busy: Box<Busy>,
    },
    /// The deadline passed without a result.
    TimedOut,
    /// The store cannot claim these locks atomically.
    Unsupported,
}

/// Acquires several locks atomically, or reports which one is busy. Leaves nothing in the store unless the
/// caller receives all the leases.
pub(crate) async fn acquire(
    engine: Rc<Engine>,
    batch: BatchRequest,
    reply: oneshot::Sender<Result<BatchOutcome>>,
) {
    let work = acquire_tracked(&engine, batch, reply);
    engine.cleanup.track(work).await;
}

async fn acquire_tracked(
    engine: &Rc<Engine>,
    batch: BatchRequest,
    mut reply: oneshot::Sender<Result<BatchOutcome>>,
) {
    let requested_at = engine.clock.now();
    let mut attempt = Attempt {
        engine,
        batch: &batch,
        claims: Vec::new(),
        submitted: false,
        retry: Retry::default(),
        last_error: None,
    };
    let deadline = async {
        match batch.until {
            // Allow time for the first attempt, however short the wait.
            Some(until) => {
                engine.clock.sleep_until(until.max(requested_at.after(engine.latency.first_attempt()))).await;
            }
            None => std::future::pending().await,
        }
    };
    let response = {
        let run = pin!(attempt.run());
        tokio::select! {
            biased;
            () = reply.closed() => Ok(Ended::TimedOut),
            () = engine.closing.cancelled() => Err(release::client_closed()),
            response = run => response,
            () = deadline => Ok(Ended::TimedOut),
        }
    };
    let (sent, grants) = match response {
        Ok(Ended::All(sent, grants)) => (sent, grants),
        Ok(Ended::Blocked { index, ahead, closed }) => {
            attempt.withdraw();
            let name = &batch.options[index].name;
            let mut busy = if batch.identify_holder {
                engine.busy(name, ahead).await
            } else {
                Busy::unknown(name.clone(), ahead)
            };
            busy.closed = busy.closed.or(closed);
            return drop(reply.send(Ok(BatchOutcome::Blocked { index, busy: Box::new(busy) })));
        }
        Ok(Ended::TimedOut) => {
            let waited = engine.clock.now().since(requested_at);
            let silent = attempt
                .submitted
                .then(|| engine.no_response(Op::Claim, Some(&batch.options[0].name), waited));
            attempt.withdraw();
            // If the last request failed or got no response, report that: "busy" would be a guess.
            return drop(
                reply.send(attempt.last_error.take().or(silent).map_or(Ok(BatchOutcome::TimedOut), Err)),
            );
        }
        Ok(Ended::Unsupported) => {
            attempt.withdraw();
            return drop(reply.send(Ok(BatchOutcome::Unsupported)));
        }
        Err(error) => {
            attempt.withdraw();
            return drop(reply.send(Err(error)));
        }
    };
    let leases = attempt.register(sent, &grants);
    let (received, receipt) = oneshot::channel();
    let sent_reply = reply.send(Ok(BatchOutcome::All { leases: leases.clone(), received })).is_ok();
    let all_received = sent_reply
        && tokio::select! {
            received = receipt => received.is_ok(),
            () = engine.closing.cancelled() => false,
        };
    if !all_received && !fault!("no_release_on_drop") {
        for lease in leases {
            local::release(engine, lease, ReleaseMode::Open, None);
        }
        return;
    }
    let waited = engine.clock.now().since(requested_at);
    for lease in leases {
        let (name, token, remaining) = (lease.name.clone(), lease.token(), lease.remaining());
        engine.emit(&Event::Acquired { name, token, waited, remaining });
    }
}

/// How the retry loop ended.
enum Ended {
    All(BootTime, Vec<Grant>),
    Blocked { index: usize, ahead: Option<u32>, closed: Option<Cooldown> },
    TimedOut,
    Unsupported,
}

struct Attempt<'a> {
    engine: &'a Rc<Engine>,
    batch: &'a BatchRequest,
    claims: Vec<Claim>,
    /// Whether the store may have granted any of the claims.
    submitted: bool,
    retry: Retry,
    /// The store's last error, if no request has succeeded since.
    last_error: Option<Error>,
}

impl Attempt<'_> {
    async fn run(&mut self) -> Result<Ended> {
        let engine = self.engine;
        self.new_claims()?;
        for claim in &self.claims {
            engine.check(claim)?;
        }
        loop {
            let sent = engine.clock.now();
            let not_after = engine.claims.not_after();
            for claim in &mut self.claims {
                claim.not_after = not_after;
            }
            // An earlier attempt's outcome stays unknown, whatever this one returns.
            let unknown = std::mem::replace(&mut self.submitted, true);
            let request = engine.store.claim_all(&self.claims);
            let name: Option<&LockName> = self.claims.first().map(|claim| &claim.name);
            match engine.call(Op::Claim, name, engine.settings.timeout, request).await {
                Ok(result) => {
                    self.retry.reset();
                    self.last_error = None;
                    self.submitted = unknown || matches!(result, BatchResult::All(_));
                    if let Some(ended) = self.interpret(sent, result) {
                        return Ok(ended);
                    }
                    // An id is spent, or the grants expired before the response arrived.
                    self.withdraw();
                    self.new_claims()?;
                }
                Err(Error::Unsupported(_)) => return Ok(Ended::Unsupported),
                Err(error) => {
                    self.submitted = unknown || error.outcome_unknown();
                    self.last_error = Some(error.clone());
                    let over = self.batch.until.is_some_and(|until| engine.clock.now() >= until);
                    if self.retry.should_give_up(engine, &error) || over {
                        return Err(error);
                    }
                    if fault!("retry_with_new_id") {
                        self.new_claims()?;
                    }
                }
            }
            self.retry.pause(engine).await;
        }
    }

    /// Interprets the response. Returns `None` if the batch must be retried with new ids.
    fn interpret(&self, sent: BootTime, result: BatchResult) -> Option<Ended> {
        let engine = self.engine;
        match result {
            BatchResult::All(statuses) => {
                let mut grants = Vec::with_capacity(statuses.len());
                for status in statuses {
                    engine.claims.record_server_time(status.server_time);
                    let State::Granted(grant) = status.state else { return None };
                    engine.claims.record_token(grant.token);
                    grants.push(grant);
                }
                let now = engine.clock.now();
                let is_valid = |grant: &Grant| now < options::valid_until(sent, grant.ttl);
                let all = grants.len() == self.claims.len() && grants.iter().all(is_valid);
                all.then_some(Ended::All(sent, grants))
            }
            BatchResult::None { index, standing: status } => {
                engine.claims.record_server_time(status.server_time);
                let index = index.min(self.claims.len().saturating_sub(1));
                match status.state {
                    State::Waiting { ahead, .. } => Some(Ended::Blocked { index, ahead, closed: None }),
                    State::Closed(closed) => {
                        Some(Ended::Blocked { index, ahead: None, closed: Some(closed) })
                    }
                    _ => None,
                }
            }
        }
    }

    fn new_claims(&mut self) -> Result<()> {
        let claims = self.batch.options.iter().map(|options| self.engine.claims.new_claim(options, 1));
        self.claims = claims.collect::<Result<_>>()?;
        self.submitted = false;
        Ok(())
    }

    /// Creates the leases and registers them with the watchdog.
    fn register(&self, sent: BootTime, grants: &[Grant]) -> Vec<Arc<LeaseInner>> {
        let all = self.claims.iter().zip(&self.batch.options).zip(grants);
        let leases = all.map(|((claim, options), grant)| {
            let granted = Granted { claim, grant: *grant, sent, renewals: 0, record: Record::Kept };
            let (lease, renewal) = granted.lease(&self.engine.claims, options, None);
            // An atomic acquire bypasses the local queues.
            self.engine.watchdog.add(lease.clone(), RenewalState { occupies_name: false, ..renewal });
            lease
        });
        leases.collect()
    }

    /// Releases the claims that the store may have granted.
    fn withdraw(&mut self) {
        if !std::mem::replace(&mut self.submitted, false) || fault!("no_release_on_drop") {
            return;
        }
        for claim in &self.claims {
            let expires = self.engine.clock.now().after(claim.ttl);
            drop(release::start(self.engine, claim, ReleaseMode::Open, expires));
        }
    }
}
