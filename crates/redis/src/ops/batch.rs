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
use crate::error::{Fail, Result};
use crate::schema::claim::{is_same_lease, is_simple, tell_lease, tell_moments};
use crate::schema::keys::{Keys, TOKENS};
use crate::schema::reply::Answer;
use crate::schema::script::BATCH;

/// The number of claims and releases in flight at which batching starts.
const BUSY: usize = 4;
/// The maximum batch size. A larger batch would block the server for too long.
const MOST: usize = 64;
/// After a batch that served fewer than half of its requests, this many requests per batch entry go
/// unbatched, because their locks are probably contended too.
const REST: usize = 16;

/// The batching state of one client.
#[derive(Debug, Default)]
pub(crate) struct Batches {
    under_way: AtomicUsize,
    next: Mutex<Next>,
}

#[derive(Debug, Default)]
struct Next {
    /// The most recently started batch. It may already have been sent.
    batch: Option<Arc<Batch>>,
    /// How many more requests go unbatched before a new batch may start.
    rest: usize,
}

#[derive(Debug)]
struct Batch {
    /// `None` once the batch has been sent.
    load: Mutex<Option<Load>>,
    served: SetOnce<Result<Served>>,
}

/// The requests in a batch.
#[derive(Debug, Default)]
struct Load {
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
struct Served {
    releases: Vec<bool>,
    claims: Vec<bool>,
    token: Option<Token>,
}

/// Counts a claim or release as in flight until it is dropped.
pub(crate) struct UnderWay<'a>(&'a AtomicUsize);

impl Drop for UnderWay<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Batches {
    pub(crate) fn under_way(&self) -> UnderWay<'_> {
        self.under_way.fetch_add(1, Ordering::Relaxed);
        UnderWay(&self.under_way)
    }
}

impl Context {
    /// Tries to acquire in a batch and returns the token. Returns `None` if the claim must be sent
    /// individually.
    pub(crate) async fn claim_in_batch(self: &Arc<Self>, claim: &Claim) -> Result<Option<Token>> {
        if !is_simple(claim) || self.wakes.expects(claim.id) {
            // Wait for a batched release of this lock. Otherwise the claim could overtake it and find the
            // lock still held.
            if let Some(batch) = self.batch_that_releases(&claim.name) {
                batch.served.wait().await;
            }
            return Ok(None);
        }
        let Some((batch, place)) = self.join(|load| load.claim(claim)) else { return Ok(None) };
        let served = batch.served.wait().await.as_ref().map_err(Fail::clone)?;
        Ok(served.token.filter(|_| served.claims.get(place) == Some(&true)))
    }

    /// Tries to release in a batch. Returns `false` if the release must be sent individually.
    pub(crate) async fn release_in_batch(self: &Arc<Self>, name: &LockName, id: ClaimId) -> Result<bool> {
        let Some((batch, place)) = self.join(|load| load.release(name, id)) else { return Ok(false) };
        let served = batch.served.wait().await.as_ref().map_err(Fail::clone)?;
        Ok(served.releases.get(place) == Some(&true))
    }

    fn batch_that_releases(&self, name: &LockName) -> Option<Arc<Batch>> {
        let batch = lock(&self.batches.next).batch.clone()?;
        let releases = lock(&batch.load).as_ref()?.releases.iter().any(|(other, _)| other == name);
        releases.then_some(batch)
    }

    /// Adds a request to the next batch and returns the batch and the request's index. Returns `None` if
    /// batching is currently off.
    fn join(self: &Arc<Self>, add: impl FnOnce(&mut Load) -> usize) -> Option<(Arc<Batch>, usize)> {
        let batches = &self.batches;
        let mut next = self.passes_on().then(|| lock(&batches.next))?;
        if let Some(batch) = &next.batch
            && let Some(load) = lock(&batch.load).as_mut().filter(|load| load.len() < MOST)
        {
            return Some((batch.clone(), add(load)));
        }
        next.rest = next.rest.saturating_sub(1);
        if next.rest > 0 || batches.under_way.load(Ordering::Relaxed) < BUSY {
            return None;
        }
        let mut load =
            Load { releases: Vec::with_capacity(MOST), claims: Vec::with_capacity(MOST), ..Load::default() };
        let place = add(&mut load);
        let batch = Arc::new(Batch { load: Mutex::new(Some(load)), served: SetOnce::new() });
        next.batch = Some(batch.clone());
        drop(next);
        // Send from a separate task, because the caller that started the batch may be cancelled.
        tokio::spawn(self.clone().send(Leaving(batch.clone())));
        Some((batch, place))
    }

    async fn send(self: Arc<Self>, leaving: Leaving) {
        let Some(load) = lock(&leaving.0.load).take() else { return };
        let served = self.ask_for(&load).await;
        if served.as_ref().is_ok_and(|served| 2 * served.count() < load.len()) {
            lock(&self.batches.next).rest = REST * load.len();
        }
        drop(leaving.0.served.set(served));
    }

    async fn ask_for(&self, load: &Load) -> Result<Served> {
        let Some(call) = load.call(self.prefix()) else { return Ok(Served::default()) };
        let visit = self.servers.route(TOKENS).here().await?;
        match visit.run(&BATCH, &call).await {
            Ok(answer) => Served::parse(load, answer).map_err(Fail::unknown),
            Err(fail) if fail.outcome_unknown() => Err(fail),
            // The server may have rejected just one key, so let each request retry individually.
            Err(_) => Ok(Served::default()),
        }
    }
}

/// Fails a batch's requests if its task is dropped early, which happens when the runtime shuts down.
struct Leaving(Arc<Batch>);

impl Drop for Leaving {
    fn drop(&mut self) {
        if !self.0.served.initialized() {
            lock(&self.0.load).take();
            let fail = Fail::new(StoreErrorKind::Unavailable, "the store's async runtime has shut down");
            drop(self.0.served.set(Err(fail.unknown())));
        }
    }
}

impl Load {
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
        call.arg(TOKENS);
        let mut room = String::new();
        for (name, id) in self.releases.iter().chain(&self.claims) {
            let keys = Keys::written_over(room, prefix, name).ok()?;
            keys.tell(&mut call);
            keys.tell_tombstone(*id, &mut call);
            room = keys.base;
        }
        call.arg(self.releases.len());
        tell_moments(self.seen, self.not_after, &mut call);
        for (first, count) in &self.runs {
            tell_lease(first, None, call.arg(count));
        }
        Some(call)
    }
}

impl Served {
    fn parse(load: &Load, answer: Value) -> Result<Self> {
        let mut answer = Answer::new(answer)?;
        let (token, digits) = (Token::new(answer.natural()?), answer.text()?);
        if digits.len() != load.len() {
            return Err(Fail::garbled("wrong number of batch results"));
        }
        let mut each = digits.bytes().map(|digit| digit == b'1');
        let releases = each.by_ref().take(load.releases.len()).collect();
        Ok(Self { releases, claims: each.collect(), token })
    }

    fn count(&self) -> usize {
        self.releases.iter().chain(&self.claims).filter(|served| **served).count()
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
