//! Combines a busy client's concurrent claims and releases into one script call.
//!
//! Most of the server's cost per lock is fixed: starting the script, reading the clock, taking a token and
//! receiving the owner. A batch pays it once. Batching adds no delay, because a batch is sent as soon as its
//! task runs, just as the individual commands would be. A batch serves only uncontended locks. It leaves the
//! others unchanged, and their callers retry individually at the cost of one more round trip.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use leasehold_core::{Claim, ClaimId, LockName, ServerTime, StoreErrorKind, Token};
use redis::{Cmd, Value};
use tokio::sync::SetOnce;

use super::Context;
use crate::error::{Failure, Result};
use crate::schema::claim::{append_lease, append_time_range, is_fast_path, is_same_lease};
use crate::schema::keys::{Keys, TOKEN_COUNTER};
use crate::schema::reply::Reply;
use crate::schema::script::BATCH;

/// The number of claims and releases in flight at which batching starts.
const MIN_IN_FLIGHT: usize = 4;
/// The maximum batch size. A larger batch would block the server for too long.
const MAX_BATCH: usize = 64;
/// After a batch that served fewer than half of its requests, this many requests per batch entry go
/// unbatched, because their locks are probably contended too.
const SKIP_FACTOR: usize = 16;

/// The batching state of one client.
#[derive(Debug, Default)]
pub(crate) struct Batches {
    in_flight: AtomicUsize,
    next: Mutex<Next>,
}

#[derive(Debug, Default)]
struct Next {
    /// The most recently started batch. It may already have been sent.
    batch: Option<Arc<Batch>>,
    /// How many more requests go unbatched before a new batch may start.
    skip: usize,
}

#[derive(Debug)]
struct Batch {
    /// `None` once the batch has been sent.
    requests: Mutex<Option<Requests>>,
    outcome: SetOnce<Result<Outcome>>,
}

/// The requests in a batch.
#[derive(Debug, Default)]
struct Requests {
    releases: Vec<(LockName, ClaimId)>,
    claims: Vec<(LockName, ClaimId)>,
    /// Runs of consecutive claims with the same lease parameters, as the first claim and the run length.
    runs: Vec<(Claim, usize)>,
    /// The highest `seen` of all claims. `not_after` is likewise the earliest.
    seen: Option<Token>,
    not_after: Option<ServerTime>,
}

/// The result of a batch. By default, no request was served.
#[derive(Debug, Default)]
struct Outcome {
    releases: Vec<bool>,
    claims: Vec<bool>,
    token: Option<Token>,
}

/// Counts a claim or release as in flight until it is dropped.
pub(crate) struct InFlight<'a>(&'a AtomicUsize);

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Batches {
    pub(crate) fn in_flight(&self) -> InFlight<'_> {
        self.in_flight.fetch_add(1, Ordering::Relaxed);
        InFlight(&self.in_flight)
    }
}

impl Context {
    /// Tries to acquire in a batch and returns the token. Returns `None` if the claim must be sent
    /// individually.
    pub(crate) async fn acquire_in_batch(self: &Arc<Self>, claim: &Claim) -> Result<Option<Token>> {
        if !is_fast_path(claim) || self.waiters.is_registered(claim.id) {
            // Wait for a batched release of this lock. Otherwise the claim could overtake it and find the
            // lock still held.
            if let Some(batch) = self.batch_that_releases(&claim.name) {
                batch.outcome.wait().await;
            }
            return Ok(None);
        }
        let Some((batch, index)) = self.join_batch(|requests| requests.claim(claim)) else { return Ok(None) };
        let outcome = batch.outcome.wait().await.as_ref().map_err(Failure::clone)?;
        Ok(outcome.token.filter(|_| outcome.claims.get(index) == Some(&true)))
    }

    /// Tries to release in a batch. Returns `false` if the release must be sent individually.
    pub(crate) async fn release_in_batch(self: &Arc<Self>, name: &LockName, id: ClaimId) -> Result<bool> {
        let Some((batch, index)) = self.join_batch(|requests| requests.release(name, id)) else {
            return Ok(false);
        };
        let outcome = batch.outcome.wait().await.as_ref().map_err(Failure::clone)?;
        Ok(outcome.releases.get(index) == Some(&true))
    }

    fn batch_that_releases(&self, name: &LockName) -> Option<Arc<Batch>> {
        let batch = lock(&self.batches.next).batch.clone()?;
        let releases = lock(&batch.requests).as_ref()?.releases.iter().any(|(other, _)| other == name);
        releases.then_some(batch)
    }

    /// Adds a request to the next batch and returns the batch and the request's index. Returns `None` if
    /// batching is currently off.
    fn join_batch(self: &Arc<Self>, add: impl FnOnce(&mut Requests) -> usize) -> Option<(Arc<Batch>, usize)> {
        let batches = &self.batches;
        let mut next = self.allows_fast_paths().then(|| lock(&batches.next))?;
        if let Some(batch) = &next.batch
            && let Some(requests) =
                lock(&batch.requests).as_mut().filter(|requests| requests.len() < MAX_BATCH)
        {
            return Some((batch.clone(), add(requests)));
        }
        next.skip = next.skip.saturating_sub(1);
        if next.skip > 0 || batches.in_flight.load(Ordering::Relaxed) < MIN_IN_FLIGHT {
            return None;
        }
        let mut requests = Requests {
            releases: Vec::with_capacity(MAX_BATCH),
            claims: Vec::with_capacity(MAX_BATCH),
            ..Requests::default()
        };
        let index = add(&mut requests);
        let batch = Arc::new(Batch { requests: Mutex::new(Some(requests)), outcome: SetOnce::new() });
        next.batch = Some(batch.clone());
        drop(next);
        // Send from a separate task, because the caller that started the batch may be cancelled.
        tokio::spawn(self.clone().send_batch(SendGuard(batch.clone())));
        Some((batch, index))
    }

    async fn send_batch(self: Arc<Self>, guard: SendGuard) {
        let Some(requests) = lock(&guard.0.requests).take() else { return };
        let outcome = self.run_batch(&requests).await;
        if outcome.as_ref().is_ok_and(|outcome| 2 * outcome.count() < requests.len()) {
            lock(&self.batches.next).skip = SKIP_FACTOR * requests.len();
        }
        drop(guard.0.outcome.set(outcome));
    }

    async fn run_batch(&self, requests: &Requests) -> Result<Outcome> {
        let Some(call) = requests.call(self.prefix()) else { return Ok(Outcome::default()) };
        let attempt = self.router.route(TOKEN_COUNTER).next_attempt().await?;
        if attempt.conn.safe_key_rule().is_sharded() {
            return Ok(Outcome::default());
        }
        match attempt.run(&BATCH, &call).await {
            Ok(reply) => Outcome::parse(requests, reply).map_err(Failure::unknown),
            Err(failure) if failure.is_unknown() => Err(failure),
            // The server may have rejected just one key, so let each request retry individually.
            Err(_) => Ok(Outcome::default()),
        }
    }
}

/// Fails a batch's requests if its task is dropped early, which happens when the runtime shuts down.
struct SendGuard(Arc<Batch>);

impl Drop for SendGuard {
    fn drop(&mut self) {
        if !self.0.outcome.initialized() {
            lock(&self.0.requests).take();
            let failure =
                Failure::new(StoreErrorKind::Unavailable, "the store's async runtime has shut down");
            drop(self.0.outcome.set(Err(failure.unknown())));
        }
    }
}

impl Requests {
    fn len(&self) -> usize {
        self.releases.len() + self.claims.len()
    }

    fn release(&mut self, name: &LockName, id: ClaimId) -> usize {
        self.releases.push((name.clone(), id));
        self.releases.len() - 1
    }

    fn claim(&mut self, claim: &Claim) -> usize {
        match self.runs.last_mut() {
            Some((first, count)) if is_same_lease(first, claim) => *count += 1,
            _ => self.runs.push((claim.clone(), 1)),
        }
        self.seen = self.seen.max(claim.seen);
        self.not_after = self.not_after.into_iter().chain(claim.not_after).min();
        self.claims.push((claim.name.clone(), claim.id));
        self.claims.len() - 1
    }

    /// Builds the script call. Returns `None` if a lock name has no valid keys; the individual retry reports
    /// that error.
    fn call(&self, prefix: &str) -> Option<Cmd> {
        let mut call = BATCH.call(1 + 3 * self.len(), 160 * (self.len() + self.runs.len()));
        call.arg(TOKEN_COUNTER);
        let mut buffer = String::new();
        for (name, id) in self.releases.iter().chain(&self.claims) {
            let keys = Keys::reusing(buffer, prefix, name).ok()?;
            keys.append_to(&mut call);
            keys.append_tombstone(*id, &mut call);
            buffer = keys.base;
        }
        call.arg(self.releases.len());
        append_time_range(self.seen, self.not_after, &mut call);
        for (first, count) in &self.runs {
            append_lease(first, None, call.arg(count));
        }
        Some(call)
    }
}

impl Outcome {
    fn parse(requests: &Requests, reply: Value) -> Result<Self> {
        let mut reply = Reply::new(reply)?;
        let (token, digits) = (Token::new(reply.unsigned()?), reply.text()?);
        if digits.len() != requests.len() {
            return Err(Failure::malformed("wrong number of batch results"));
        }
        let mut each = digits.bytes().map(|digit| digit == b'1');
        let releases = each.by_ref().take(requests.releases.len()).collect();
        Ok(Self { releases, claims: each.collect(), token })
    }

    fn count(&self) -> usize {
        self.releases.iter().chain(&self.claims).filter(|served| **served).count()
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
