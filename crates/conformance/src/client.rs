//! A client of the store under test, with assertion helpers that describe what they expected.

use std::collections::HashSet;
use std::ops::Deref;
use std::slice;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{
    BatchResult, Claim, ClaimId, ClaimKind, ClaimStatus, Cooldown, Cursor, Error, Grant, LockName, Note,
    QueuePolicy, Release, ReleaseMode, Renew, Renewal, Snapshot, State, Store, Token, WAITER_TTL,
};

use crate::{Check, Failure, ensure};

/// A client of the store under test. It dereferences to the store.
#[derive(Debug, Clone)]
pub(crate) struct Client {
    store: Arc<dyn Store>,
    allowance: Option<Allowance>,
}

/// The extra time that the waiters of a case ask for. The clients of the case share it.
#[derive(Debug, Clone)]
pub(crate) struct Allowance {
    lasting: Duration,
    waiters: Arc<Mutex<HashSet<ClaimId>>>,
}

impl Allowance {
    pub(crate) fn new(lasting: Duration) -> Self {
        Self { lasting, waiters: Arc::default() }
    }
}

impl Deref for Client {
    type Target = dyn Store;

    fn deref(&self) -> &Self::Target {
        &*self.store
    }
}

impl Client {
    pub(crate) fn new(store: Arc<dyn Store>) -> Self {
        Self { store, allowance: None }
    }

    pub(crate) fn with_allowance(self, allowance: Allowance) -> Self {
        Self { allowance: Some(allowance), ..self }
    }

    /// Returns the same client for a waiter whose entry and grant must have their usual, short lifetimes.
    pub(crate) fn without_allowance(&self) -> Self {
        Self::new(self.store())
    }

    /// Returns the underlying store, for wrapping or sharing.
    pub(crate) fn store(&self) -> Arc<dyn Store> {
        Arc::clone(&self.store)
    }

    /// Returns how long the entries of this client's waiters last.
    pub(crate) fn entry_ttl(&self) -> Duration {
        self.allowance.as_ref().map_or(WAITER_TTL, |allowance| allowance.lasting)
    }

    /// Sends a claim. One that has been [queued](Self::queue) asks for the allowance.
    pub(crate) async fn claim(&self, claim: &Claim) -> Result<ClaimStatus, Error> {
        let applies = |allowance: &&Allowance| allowance.waiters.lock().ignore_poison().contains(&claim.id);
        let kind = match self.allowance.as_ref().filter(applies) {
            Some(allowance) => ClaimKind::SlowLink(allowance.lasting),
            None => ClaimKind::Ordinary,
        };
        self.store.claim(claim, kind).await
    }

    /// Sends a claim that may have to wait. Tries and conversions have no queue entry, and so need no allowance.
    pub(crate) async fn queue(&self, claim: &Claim) -> Result<ClaimStatus, Error> {
        let has_entry = claim.queue_policy != QueuePolicy::Now && claim.mode_sequence == 0;
        if let Some(allowance) = self.allowance.as_ref().filter(|_| has_entry) {
            allowance.waiters.lock().ignore_poison().insert(claim.id);
        }
        self.claim(claim).await
    }

    pub(crate) async fn granted(&self, claim: &Claim) -> Check<Grant> {
        grant_of(claim, &self.claim(claim).await?)
    }

    /// Sends new claims in one call, and returns the result of each.
    pub(crate) async fn fresh(&self, claims: &[Claim]) -> Check<Vec<Result<ClaimStatus, Error>>> {
        let results = Results::new();
        self.claim_fresh(claims, &|index, result| results.push(index, result)).await;
        results.complete(claims.len())
    }

    pub(crate) async fn one_fresh(&self, claim: &Claim) -> Check<ClaimStatus> {
        Ok(self.fresh(slice::from_ref(claim)).await?.swap_remove(0)?)
    }

    pub(crate) async fn granted_fresh(&self, claim: &Claim) -> Check<Grant> {
        grant_of(claim, &self.one_fresh(claim).await?)
    }

    /// Sends new claims in one call. All must be granted.
    pub(crate) async fn all_fresh(&self, claims: &[Claim]) -> Check<Vec<Grant>> {
        let results = self.fresh(claims).await?;
        claims.iter().zip(results).map(|(claim, result)| grant_of(claim, &result?)).collect()
    }

    /// Releases fresh leases in one call, and returns the result of each.
    pub(crate) async fn settle(&self, claims: &[Claim]) -> Check<Vec<Release>> {
        let leases: Vec<_> = claims.iter().map(|claim| (claim.name.clone(), claim.id)).collect();
        let results = Results::new();
        self.release_settled(&leases, &|index, result| results.push(index, result)).await;
        results.complete(claims.len())?.into_iter().map(|result| Ok(result?)).collect()
    }

    /// Releases a fresh lease that must be held.
    pub(crate) async fn release_fresh(&self, claim: &Claim) -> Check {
        let ended = self.settle(slice::from_ref(claim)).await?;
        ensure!(
            ended == [Release::Released],
            "{} should have held until it was released: {ended:?}",
            label(claim)
        );
        Ok(())
    }

    /// Sends a claim that must wait, and returns its cursor.
    pub(crate) async fn waits(&self, claim: &Claim) -> Check<Cursor> {
        Ok(self.waits_behind(claim).await?.0)
    }

    /// Like `waits`, and also returns the number of claims ahead, if the store reports it.
    pub(crate) async fn waits_behind(&self, claim: &Claim) -> Check<(Cursor, Option<u32>)> {
        let status = self.queue(claim).await?;
        match status.state {
            State::Waiting { ahead, .. } => Ok((status.cursor, ahead)),
            other => Err(Failure::new(format!("{} should have to wait: {other:?}", label(claim)))),
        }
    }

    /// Sends a batch of claims that must all be granted.
    pub(crate) async fn all(&self, claims: &[Claim]) -> Check<Vec<Grant>> {
        let statuses = match self.claim_all(claims).await? {
            BatchResult::All(statuses) => statuses,
            BatchResult::None { index, status } => {
                return Err(Failure::new(format!("all should be granted, but claim {index}: {status:?}")));
            }
        };
        ensure!(statuses.len() == claims.len(), "expected {} responses: {statuses:?}", claims.len());
        let grant = |status: ClaimStatus| match status.state {
            State::Granted(grant) => Ok(grant),
            other => Err(Failure::new(format!("all claims should be granted, but one is: {other:?}"))),
        };
        statuses.into_iter().map(grant).collect()
    }

    /// Sends a batch that must not be granted. Returns the index and status of the blocked claim.
    pub(crate) async fn none(&self, claims: &[Claim]) -> Check<(usize, ClaimStatus)> {
        match self.claim_all(claims).await? {
            BatchResult::None { index, status } => Ok((index, status)),
            BatchResult::All(statuses) => Err(Failure::new(format!("none should be granted: {statuses:?}"))),
        }
    }

    /// Sends a claim that must fail with a non-retryable error that has a known outcome and help text.
    pub(crate) async fn refused(&self, claim: &Claim) -> Check<Error> {
        let Err(error) = self.claim(claim).await else {
            return Err(Failure::new(format!("{} should be refused as {}", label(claim), claim.lock_mode)));
        };
        ensure!(!error.outcome_unknown(), "a rejection must have a known outcome: {error}");
        ensure!(!error.is_retryable(), "a rejection must not be retryable: {error}");
        ensure!(error.help().is_some(), "the error must have help text: {error}");
        Ok(error)
    }

    pub(crate) async fn spent(&self, claim: &Claim) -> Check {
        let state = self.claim(claim).await?.state;
        ensure!(state == State::Spent, "{} has ended and must be spent: {state:?}", label(claim));
        Ok(())
    }

    pub(crate) async fn in_cooldown(&self, claim: &Claim) -> Check<Cooldown> {
        match self.queue(claim).await?.state {
            State::Closed(cooldown) => Ok(cooldown),
            other => {
                Err(Failure::new(format!("{} should find the lock in cooldown: {other:?}", label(claim))))
            }
        }
    }

    pub(crate) async fn end(&self, claim: &Claim) -> Check<Release> {
        Ok(self.release(&claim.name, claim.id, ReleaseMode::Open).await?)
    }

    /// Releases a claim that must be held.
    pub(crate) async fn release_held(&self, claim: &Claim) -> Check {
        let ended = self.end(claim).await?;
        ensure!(
            ended == Release::Released,
            "{} should have held until it was released: {ended:?}",
            label(claim)
        );
        Ok(())
    }

    /// Releases a claim that must be held, with a cooldown.
    pub(crate) async fn release_with_cooldown(&self, claim: &Claim, lasting: Duration, note: &str) -> Check {
        let mode = ReleaseMode::Closed { lasting, note: Note::parse(note)? };
        let ended = self.release(&claim.name, claim.id, mode).await?;
        ensure!(
            ended == Release::Released,
            "{} should have held until it was released: {ended:?}",
            label(claim)
        );
        Ok(())
    }

    pub(crate) async fn renew_one(&self, claim: &Claim, token: Token) -> Check<Renewal> {
        let mut responses = self.renew(&[Renew::first(claim, token)]).await;
        ensure!(responses.len() == 1, "one renewal should have one result: {responses:?}");
        match responses.pop() {
            Some(response) => Ok(response?),
            None => Err(Failure::new("a renewal returned no result")),
        }
    }

    /// Renews a claim that must be held, and returns its new TTL.
    pub(crate) async fn renewed(&self, claim: &Claim, token: Token) -> Check<Duration> {
        match self.renew_one(claim, token).await? {
            Renewal::Kept { ttl, .. } => Ok(ttl),
            Renewal::Lost => {
                Err(Failure::new(format!("{} should still be held when it is renewed", label(claim))))
            }
        }
    }

    /// Checks that the lock has no holders or waiters.
    pub(crate) async fn is_free(&self, name: &LockName) -> Check<Snapshot> {
        let snapshot = self.inspect(name).await?;
        let holders = &snapshot.holders;
        let waiters = &snapshot.waiters;
        ensure!(
            holders.is_empty() && waiters.is_empty(),
            "{name} should have no holders or waiters: {snapshot:?}"
        );
        Ok(snapshot)
    }
}

/// The results that a batch call has delivered, with their indexes.
pub(crate) struct Results<T>(Mutex<Vec<(usize, T)>>);

impl<T> Results<T> {
    pub(crate) fn new() -> Self {
        Self(Mutex::default())
    }

    pub(crate) fn push(&self, index: usize, result: T) {
        self.0.lock().ignore_poison().push((index, result));
    }

    /// Returns the result of each request, if it has one. Fails if one has several.
    pub(crate) fn so_far(self, requests: usize) -> Check<Vec<Option<T>>> {
        let mut ordered: Vec<Option<T>> = (0..requests).map(|_| None).collect();
        for (index, result) in self.0.into_inner().ignore_poison() {
            ensure!(index < requests, "a batch of {requests} got a result with index {index}");
            ensure!(ordered[index].replace(result).is_none(), "request {index} of a batch got two results");
        }
        Ok(ordered)
    }

    /// Returns the result of each request. Fails unless each has exactly one.
    fn complete(self, requests: usize) -> Check<Vec<T>> {
        let missing = |index| Failure::new(format!("request {index} of a batch got no result"));
        let results = self.so_far(requests)?.into_iter().enumerate();
        results.map(|(index, result)| result.ok_or_else(|| missing(index))).collect()
    }
}

/// Returns the grant in a status that must have one.
pub(crate) fn grant_of(claim: &Claim, status: &ClaimStatus) -> Check<Grant> {
    match &status.state {
        State::Granted(grant) => Ok(*grant),
        other => {
            Err(Failure::new(format!("{} should be granted to {}: {other:?}", claim.name, label(claim))))
        }
    }
}

/// Returns a claim's label for failure messages: its number within the case.
fn label(claim: &Claim) -> &str {
    &claim.owner.tag
}
