//! Buggify points: behaviours that the store contract allows but real stores rarely show, made frequent.
//!
//! As in FoundationDB (<https://apple.github.io/foundationdb/client-testing.html>), each scenario enables
//! points at random, and an enabled point fires at random. They wrap the store, so neither it nor the engine
//! needs hooks. They are not faults, and excuse no violation.

use std::collections::BTreeMap;
use std::fmt;
use std::pin::pin;
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use async_trait::async_trait;
use fastrand::Rng;
use futures_util::future::{Either, join_all, select};
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{
    BatchResult, Claim, ClaimId, ClaimKind, ClaimStatus, Cursor, Error, LockName, OnResult, Op, Release,
    ReleaseMode, Renew, Renewal, Result, Snapshot, State, Store, StoreError, StoreErrorKind, SuspectedLoss,
};
use leasehold_redis::RedisStore;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

/// One in this many points is enabled, and it fires on one in this many calls.
const ODDS: u8 = 4;

/// A rare but legal store behaviour.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Point {
    /// A request is delayed, so that later ones overtake it.
    RequestDelayed,
    /// A response is delayed.
    ResponseDelayed,
    /// A claim is sent twice, and the second response is used.
    ClaimRepeated,
    /// A claim is executed, but its outcome is reported as unknown.
    ClaimUnknown,
    /// A release is executed, but its outcome is reported as unknown.
    ReleaseUnknown,
    /// One renewal of a batch is executed, but its outcome is reported as unknown.
    RenewalUnknown,
    /// A grant reserves only two tokens although more were requested.
    FewerTokens,
    /// A spurious wake-up.
    SpuriousWakeUp,
    /// The store falsely reports suspected data loss.
    FalseLossReport,
    /// Concurrent requests cause a claim or release to be batched.
    Batched,
}

impl Point {
    /// All points.
    pub const ALL: [Self; 10] = [
        Self::RequestDelayed,
        Self::ResponseDelayed,
        Self::ClaimRepeated,
        Self::ClaimUnknown,
        Self::ReleaseUnknown,
        Self::RenewalUnknown,
        Self::FewerTokens,
        Self::SpuriousWakeUp,
        Self::FalseLossReport,
        Self::Batched,
    ];
}

/// The buggify points of one scenario.
#[derive(Debug, Clone)]
pub struct Points(Arc<Mutex<PointState>>);

#[derive(Debug)]
struct PointState {
    rng: Rng,
    /// The enabled points, and how often each has fired.
    fired: BTreeMap<Point, u64>,
}

impl Points {
    /// Chooses the points for a seed. Odd seeds have none.
    #[must_use]
    pub fn of(seed: u64) -> Self {
        let mut rng = Rng::with_seed(!seed);
        let on = Point::ALL.into_iter().filter(|_| seed.is_multiple_of(2) && rng.u8(..ODDS) == 0);
        let fired = on.map(|point| (point, 0)).collect();
        Self(Arc::new(Mutex::new(PointState { rng, fired })))
    }

    /// Disables all points and returns how often each fired.
    #[must_use]
    pub fn end(&self) -> BTreeMap<Point, u64> {
        std::mem::take(&mut self.0.lock().ignore_poison().fired)
    }

    fn is_on(&self, point: Point) -> bool {
        self.0.lock().ignore_poison().fired.contains_key(&point)
    }

    fn fires(&self, point: Point) -> bool {
        let PointState { rng, fired } = &mut *self.0.lock().ignore_poison();
        fired.get_mut(&point).filter(|_| rng.u8(..ODDS) == 0).map(|times| *times += 1).is_some()
    }
}

/// A store wrapped with buggify points.
#[derive(Debug)]
pub(crate) struct Buggified {
    store: RedisStore,
    points: Points,
    ttl: Duration,
    /// Renewals already reported as unknown. Their retries are spared, since a lease whose renewals all fail
    /// is legitimately lost.
    failed_renewals: Mutex<Vec<(ClaimId, u32)>>,
}

impl Buggified {
    pub(crate) fn new(store: RedisStore, points: Points, ttl: Duration) -> Self {
        Self { store, points, ttl, failed_renewals: Mutex::default() }
    }

    async fn delayed<T>(&self, call: impl Future<Output = T>) -> T {
        let pause = (self.ttl / 100).min(Duration::from_millis(20));
        if self.points.fires(Point::RequestDelayed) {
            sleep(pause).await;
        }
        let answer = call.await;
        if self.points.fires(Point::ResponseDelayed) {
            sleep(pause).await;
        }
        answer
    }

    async fn batched<T>(&self, call: impl Future<Output = T>) -> T {
        let crowd = self.points.fires(Point::Batched).then(|| LockName::parse("crowd"));
        let Some(Ok(name)) = crowd else { return call.await };
        let others =
            (0..3).map(|id| self.store.release(&name, ClaimId::from_bytes([id; 16]), ReleaseMode::Open));
        match select(join_all(others), pin!(call)).await {
            Either::Left((_, call)) => call.await,
            Either::Right((answer, _)) => answer,
        }
    }

    /// Applies the points that change the response to a claim.
    fn claim_response(&self, mut status: ClaimStatus) -> Result<ClaimStatus> {
        if let State::Granted(grant) = &mut status.state
            && grant.tokens > 2
            && self.points.fires(Point::FewerTokens)
        {
            grant.tokens = 2;
        }
        if self.points.fires(Point::ClaimUnknown) { Err(self.unknown(Op::Claim)) } else { Ok(status) }
    }

    fn release_response(&self, release: Release) -> Result<Release> {
        if self.points.fires(Point::ReleaseUnknown) { Err(self.unknown(Op::Release)) } else { Ok(release) }
    }

    fn unknown(&self, op: Op) -> Error {
        let error = StoreError::new(StoreErrorKind::Unavailable, op, self.to_string());
        error.with_message("the response was discarded").unknown().into()
    }
}

#[async_trait]
impl leasehold_core::wrapper::Wrapper for Buggified {
    fn inner(&self) -> &dyn Store {
        &self.store
    }

    async fn claim(&self, claim: &Claim, kind: ClaimKind) -> Result<ClaimStatus> {
        let mut status = self.delayed(self.batched(self.store.claim(claim, kind))).await?;
        if matches!(kind, ClaimKind::SlowLink(_)) {
            return Ok(status);
        }
        if self.points.fires(Point::ClaimRepeated) {
            status = self.store.claim(claim, kind).await.map_err(|_| self.unknown(Op::Claim))?;
        }
        self.claim_response(status)
    }

    /// Never repeats a claim, because clause 20 relies on it being sent once.
    async fn claim_fresh(&self, claims: &[Claim], on_result: OnResult<'_, ClaimStatus>) {
        let (sender, results) = mpsc::channel();
        let keep = |index, result| drop(sender.send((index, result)));
        self.delayed(self.batched(self.store.claim_fresh(claims, &keep))).await;
        for (index, result) in results.try_iter() {
            on_result(index, result.and_then(|status| self.claim_response(status)));
        }
    }

    async fn persist(&self, claim: &Claim) -> Result<()> {
        self.delayed(self.batched(self.store.persist(claim))).await?;
        if self.points.fires(Point::ClaimUnknown) { Err(self.unknown(Op::Claim)) } else { Ok(()) }
    }

    async fn claim_all(&self, claims: &[Claim]) -> Result<BatchResult> {
        self.delayed(self.store.claim_all(claims)).await
    }

    async fn changed(&self, name: &LockName, since: &Cursor) -> Result<()> {
        if self.points.fires(Point::SpuriousWakeUp) {
            return Ok(());
        }
        self.delayed(self.store.changed(name, since)).await
    }

    async fn renew(&self, batch: &[Renew]) -> Vec<Result<Renewal>> {
        let mut answers = self.delayed(self.store.renew(batch)).await;
        let mut failed_renewals = self.failed_renewals.lock().ignore_poison();
        for (renew, answer) in batch.iter().zip(&mut answers) {
            let which = (renew.claim.id, renew.renewals);
            if !failed_renewals.contains(&which) && self.points.fires(Point::RenewalUnknown) {
                failed_renewals.push(which);
                *answer = Err(self.unknown(Op::Renew));
            }
        }
        answers
    }

    async fn release(&self, name: &LockName, id: ClaimId, release_mode: ReleaseMode) -> Result<Release> {
        let release = self.delayed(self.batched(self.store.release(name, id, release_mode))).await?;
        self.release_response(release)
    }

    async fn release_settled(&self, leases: &[(LockName, ClaimId)], on_result: OnResult<'_, Release>) {
        let (sender, results) = mpsc::channel();
        let keep = |index, result| drop(sender.send((index, result)));
        self.delayed(self.batched(self.store.release_settled(leases, &keep))).await;
        for (index, result) in results.try_iter() {
            on_result(index, result.and_then(|release| self.release_response(release)));
        }
    }

    async fn inspect(&self, name: &LockName) -> Result<Snapshot> {
        self.delayed(self.store.inspect(name)).await
    }

    async fn suspected_loss(&self) -> SuspectedLoss {
        while self.points.is_on(Point::FalseLossReport) {
            match tokio::time::timeout(self.ttl / 7, self.store.suspected_loss()).await {
                Ok(doubt) => return doubt,
                Err(_) if self.points.fires(Point::FalseLossReport) => return SuspectedLoss::Cut,
                Err(_) => {}
            }
        }
        self.store.suspected_loss().await
    }
}

impl fmt::Display for Buggified {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.store.fmt(f)
    }
}
