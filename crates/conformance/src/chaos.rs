//! A store wrapper that injects faults: lost requests, lost responses, refusals and delays.

use std::collections::HashMap;
use std::fmt;
use std::os::fd::OwnedFd;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use leasehold_core::{
    BatchResult, Capabilities, Claim, ClaimId, ClaimStatus, Clock, Cursor, Doctor, Ledger, LockName, Marker,
    MarkerKind, MarkerOutcome, Op, Owner, Record, RecordId, Release, ReleaseMode, Renew, Renewal, Result,
    Snapshot, Store, StoreError, StoreErrorKind, SuspectedLoss, Unsupported,
};

/// A fault injected into one call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mishap {
    /// The call is executed but its response is lost, so the outcome is unknown.
    LosesReply,
    /// The call is not executed, but the caller sees an unknown outcome.
    LosesRequest,
    /// The call is not executed, and the caller knows that.
    Refused,
    /// The call is executed after a delay.
    Late(Duration),
}

/// The probability of each fault, in percent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Odds {
    /// The percentage of responses lost.
    pub loses_reply: u8,
    /// The percentage of requests lost.
    pub loses_request: u8,
    /// The percentage of requests refused.
    pub refused: u8,
    /// The percentage of requests delayed, and the maximum delay.
    pub late: (u8, Duration),
}

/// A store that injects faults, either at random from a seed or as a test schedules them.
pub struct Chaos {
    inner: Arc<dyn Store>,
    clock: Clock,
    plan: Mutex<Plan>,
}

struct Plan {
    odds: Odds,
    dice: fastrand::Rng,
    ordered: HashMap<Op, Vec<Mishap>>,
    befell: u64,
    cut_off: bool,
}

impl Chaos {
    /// Creates a wrapper that injects no faults until they are [scheduled](Self::order).
    #[must_use]
    pub fn calm(inner: Arc<dyn Store>, clock: Clock) -> Self {
        Self::new(inner, clock, Odds::default(), 0)
    }

    /// Creates a wrapper that injects random faults. The same seed and calls give the same faults.
    #[must_use]
    pub fn new(inner: Arc<dyn Store>, clock: Clock, odds: Odds, seed: u64) -> Self {
        let dice = fastrand::Rng::with_seed(seed);
        let plan = Plan { odds, dice, ordered: HashMap::new(), befell: 0, cut_off: false };
        Self { inner, clock, plan: Mutex::new(plan) }
    }

    /// Starts or ends a network partition. During it, no call is executed and every outcome is unknown.
    pub fn cut_off(&self, cut_off: bool) {
        self.plan().cut_off = cut_off;
    }

    /// Changes the fault probabilities.
    pub fn with_odds(&self, odds: Odds) {
        self.plan().odds = odds;
    }

    /// Schedules a fault for the next call of type `op` that does not have one yet.
    pub fn order(&self, op: Op, mishap: Mishap) {
        self.plan().ordered.entry(op).or_default().push(mishap);
    }

    /// Returns the number of faults injected so far.
    #[must_use]
    pub fn befell(&self) -> u64 {
        self.plan().befell
    }

    fn plan(&self) -> std::sync::MutexGuard<'_, Plan> {
        self.plan.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn next(&self, op: Op) -> Option<Mishap> {
        let mut plan = self.plan();
        let plan = &mut *plan;
        let ordered = plan.ordered.get_mut(&op).filter(|ordered| !ordered.is_empty());
        let mishap = match ordered {
            _ if plan.cut_off => Some(Mishap::LosesRequest),
            Some(ordered) => Some(ordered.remove(0)),
            None => plan.odds.roll(&mut plan.dice),
        };
        plan.befell += u64::from(mishap.is_some());
        mishap
    }

    /// Returns the inner store's ledger. Called only if it has one.
    fn kept(&self) -> Result<&dyn Ledger> {
        self.inner.ledger().ok_or_else(|| Unsupported::new("marks and records").into())
    }

    fn lost_request(&self, op: Op) -> leasehold_core::Error {
        self.error(op, "the request was lost").unknown().into()
    }

    fn error(&self, op: Op, what: &str) -> StoreError {
        StoreError::new(StoreErrorKind::Unavailable, op, &self.inner).saying(what)
    }

    /// Runs one call with its injected fault, if any.
    async fn call<T>(&self, op: Op, call: impl Future<Output = Result<T>> + Send) -> Result<T> {
        match self.next(op) {
            None => call.await,
            Some(Mishap::Late(by)) => {
                self.clock.sleep_until(self.clock.now().after(by)).await;
                if self.plan().cut_off {
                    return Err(self.lost_request(op));
                }
                call.await
            }
            Some(Mishap::LosesReply) => {
                drop(call.await);
                Err(self.error(op, "the reply was lost").unknown().into())
            }
            Some(Mishap::LosesRequest) => Err(self.lost_request(op)),
            Some(Mishap::Refused) => Err(self.error(op, "refused for once").into()),
        }
    }
}

impl Odds {
    fn roll(self, dice: &mut fastrand::Rng) -> Option<Mishap> {
        let Self { loses_reply, loses_request, refused, late: (late, by) } = self;
        let mishaps = [
            (loses_reply, Mishap::LosesReply),
            (loses_request, Mishap::LosesRequest),
            (refused, Mishap::Refused),
            (late, Mishap::Late(by.mul_f64(dice.f64()))),
        ];
        let mut roll = dice.u8(..100);
        mishaps.into_iter().find_map(|(odds, mishap)| {
            let befalls = roll < odds;
            roll = roll.saturating_sub(odds);
            befalls.then_some(mishap)
        })
    }
}

#[deny(clippy::missing_trait_methods)]
#[async_trait]
impl Store for Chaos {
    fn capabilities(&self) -> Capabilities {
        self.inner.capabilities()
    }

    async fn claim(&self, claim: &Claim) -> Result<ClaimStatus> {
        self.call(Op::Claim, self.inner.claim(claim)).await
    }

    async fn claim_with_allowance(&self, claim: &Claim, allowance: Duration) -> Result<ClaimStatus> {
        self.call(Op::Claim, self.inner.claim_with_allowance(claim, allowance)).await
    }

    async fn claim_all(&self, claims: &[Claim]) -> Result<BatchResult> {
        self.call(Op::Claim, self.inner.claim_all(claims)).await
    }

    async fn changed(&self, name: &LockName, since: &Cursor) -> Result<()> {
        self.call(Op::Wait, self.inner.changed(name, since)).await
    }

    async fn renew(&self, batch: &[Renew]) -> Vec<Result<Renewal>> {
        let answers = self.call(Op::Renew, async { Ok(self.inner.renew(batch).await) }).await;
        answers.unwrap_or_else(|error| batch.iter().map(|_| Err(error.clone())).collect())
    }

    async fn release(&self, name: &LockName, id: ClaimId, leave: ReleaseMode) -> Result<Release> {
        self.call(Op::Release, self.inner.release(name, id, leave)).await
    }

    async fn end_cooldown(&self, name: &LockName, by: &Owner) -> Result<bool> {
        self.call(Op::Release, self.inner.end_cooldown(name, by)).await
    }

    fn extra_time(&self) -> Duration {
        self.inner.extra_time()
    }

    async fn inspect(&self, name: &LockName) -> Result<Snapshot> {
        self.call(Op::Inspect, self.inner.inspect(name)).await
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Vec<LockName>> {
        self.call(Op::List, self.inner.list(prefix, after)).await
    }

    async fn anchor(&self) -> Result<Option<OwnedFd>> {
        self.inner.anchor().await
    }

    fn ledger(&self) -> Option<&dyn Ledger> {
        self.inner.ledger().map(|_| self as &dyn Ledger)
    }

    async fn doubt(&self) -> SuspectedLoss {
        self.inner.doubt().await
    }

    fn doctor(&self) -> Option<&dyn Doctor> {
        self.inner.doctor()
    }

    async fn close(&self) -> Result<()> {
        self.inner.close().await
    }
}

#[deny(clippy::missing_trait_methods)]
#[async_trait]
impl Ledger for Chaos {
    async fn mark(&self, mark: &Marker) -> Result<MarkerOutcome> {
        self.call(Op::Ledger, async { self.kept()?.mark(mark).await }).await
    }

    async fn marks(&self, kind: MarkerKind, name: &LockName) -> Result<Vec<Marker>> {
        self.call(Op::Ledger, async { self.kept()?.marks(kind, name).await }).await
    }

    async fn unmark(&self, kind: MarkerKind, name: &LockName, key: &str) -> Result<bool> {
        self.call(Op::Ledger, async { self.kept()?.unmark(kind, name, key).await }).await
    }

    async fn record(&self, record: &Record) -> Result<RecordId> {
        self.call(Op::Ledger, async { self.kept()?.record(record).await }).await
    }

    async fn records(
        &self,
        name: Option<&LockName>,
        after: RecordId,
        most: usize,
    ) -> Result<Vec<(RecordId, Record)>> {
        self.call(Op::Ledger, async { self.kept()?.records(name, after, most).await }).await
    }

    async fn eviction_policy(&self) -> Option<String> {
        self.inner.ledger()?.eviction_policy().await
    }
}

impl fmt::Display for Chaos {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} with mishaps", self.inner)
    }
}

impl fmt::Debug for Chaos {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Chaos")
            .field("inner", &self.inner)
            .field("odds", &self.plan().odds)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn who_is_cut_off_has_nothing_executed_not_even_what_was_under_way() {
        let (clock, store) = (Clock::frozen(), leasehold_core::MemoryStore::new());
        let chaos = Arc::new(Chaos::calm(Arc::new(store), clock.clone()));
        let list = || {
            let chaos = Arc::clone(&chaos);
            async move { chaos.list("", None).await }
        };
        list().await.unwrap();
        chaos.order(Op::List, Mishap::Late(Duration::from_secs(1)));
        let mut under_way = Box::pin(list());
        assert!(futures_util::FutureExt::now_or_never(&mut under_way).is_none());
        chaos.cut_off(true);
        assert!(list().await.unwrap_err().outcome_unknown());
        clock.advance(Duration::from_secs(1));
        assert!(under_way.await.unwrap_err().outcome_unknown());
        chaos.cut_off(false);
        list().await.unwrap();
    }

    #[test]
    fn mishaps_befall_as_often_as_was_said() {
        let odds = Odds { loses_reply: 10, loses_request: 5, refused: 0, late: (20, Duration::from_secs(1)) };
        let mut dice = fastrand::Rng::with_seed(1);
        let rolled: Vec<_> = (0..10_000).filter_map(|_| odds.roll(&mut dice)).collect();
        let lost = rolled.iter().filter(|mishap| **mishap == Mishap::LosesReply).count();
        assert!((800..1200).contains(&lost), "{lost} of 1000");
        assert!((3200..3800).contains(&rolled.len()), "{} of 3500", rolled.len());
        assert!(!rolled.contains(&Mishap::Refused));
    }
}
