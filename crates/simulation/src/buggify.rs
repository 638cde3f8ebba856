//! Buggify points: what the contract allows a store to do, and a real one hardly ever does, is done often.
//!
//! After FoundationDB (<https://apple.github.io/foundationdb/client-testing.html>): a story has each point switched on by
//! chance, and one that is on fires by chance. They stand between the engine and its store, so that neither has a hook in it.
//! None is a misfortune: they excuse nothing in the verdict.

use std::collections::BTreeMap;
use std::fmt;
use std::os::fd::OwnedFd;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use fastrand::Rng;
use futures_util::future::{Either, join_all, select};
use leasehold_core::{
    Capabilities, Claim, ClaimId, Cursor, Doctor, Doubt, Error, Leave, Ledger, LockName, Op, Release, Renew,
    Renewal, Result, Snapshot, Standing, State, Store, StoreError, StoreErrorKind, Together,
};
use leasehold_redis::RedisStore;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

/// One in so many points is on, and fires at one in so many calls.
const ODDS: u8 = 4;

/// One thing that seldom happens.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Point {
    /// A call leaves late, so that later ones overtake it.
    LeavesLate,
    /// Its answer is looked at late.
    HeardLate,
    /// A claim is stated twice, and the second answer counts.
    StatedTwice,
    /// A claim is executed, and its outcome told as unknown.
    ClaimUnknown,
    /// The same of a release.
    ReleaseUnknown,
    /// The same of one renewal among several.
    RenewalUnknown,
    /// A grant has two tokens, where many were asked for.
    ShortRun,
    /// A wait ends though nothing has changed.
    WokenInVain,
    /// The store doubts what it granted, for no reason.
    DoubtInVain,
    /// So much else is under way that a claim or a release goes in a batch.
    Crowded,
}

impl Point {
    /// All of them.
    pub const ALL: [Self; 10] = [
        Self::LeavesLate,
        Self::HeardLate,
        Self::StatedTwice,
        Self::ClaimUnknown,
        Self::ReleaseUnknown,
        Self::RenewalUnknown,
        Self::ShortRun,
        Self::WokenInVain,
        Self::DoubtInVain,
        Self::Crowded,
    ];
}

/// The points of one story.
#[derive(Debug, Clone)]
pub struct Points(Arc<Mutex<Switchboard>>);

#[derive(Debug)]
struct Switchboard {
    dice: Rng,
    /// Those that are on, and how often each has fired.
    fired: BTreeMap<Point, u64>,
}

impl Points {
    /// Those of this seed; every other story has none.
    #[must_use]
    pub fn of(seed: u64) -> Self {
        let mut dice = Rng::with_seed(!seed);
        let on = Point::ALL.into_iter().filter(|_| seed.is_multiple_of(2) && dice.u8(..ODDS) == 0);
        let fired = on.map(|point| (point, 0)).collect();
        Self(Arc::new(Mutex::new(Switchboard { dice, fired })))
    }

    /// Switches all off, and says how often each has fired.
    #[must_use]
    pub fn end(&self) -> BTreeMap<Point, u64> {
        std::mem::take(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner).fired)
    }

    fn is_on(&self, point: Point) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).fired.contains_key(&point)
    }

    fn fires(&self, point: Point) -> bool {
        let Switchboard { dice, fired } = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        fired.get_mut(&point).filter(|_| dice.u8(..ODDS) == 0).map(|times| *times += 1).is_some()
    }
}

/// A store with those points before it.
#[derive(Debug)]
pub(crate) struct Buggified {
    store: RedisStore,
    points: Points,
    ttl: Duration,
    /// Renewals that were told as unknown, which their repetition is not: a lease whose renewals all fail is rightly lost.
    spoilt: Mutex<Vec<(ClaimId, u32)>>,
}

impl Buggified {
    pub(crate) fn new(store: RedisStore, points: Points, ttl: Duration) -> Self {
        Self { store, points, ttl, spoilt: Mutex::default() }
    }

    async fn lingering<T>(&self, call: impl Future<Output = T>) -> T {
        let pause = (self.ttl / 100).min(Duration::from_millis(20));
        if self.points.fires(Point::LeavesLate) {
            sleep(pause).await;
        }
        let answer = call.await;
        if self.points.fires(Point::HeardLate) {
            sleep(pause).await;
        }
        answer
    }

    async fn crowded<T>(&self, call: impl Future<Output = Result<T>>) -> Result<T> {
        if !self.points.fires(Point::Crowded) {
            return call.await;
        }
        let name = LockName::parse("crowd")?;
        let others = (0..3).map(|id| self.store.release(&name, ClaimId::from_bytes([id; 16]), Leave::Open));
        match select(join_all(others), pin!(call)).await {
            Either::Left((_, call)) => call.await,
            Either::Right((answer, _)) => answer,
        }
    }

    fn unknown(&self, op: Op) -> Error {
        let error = StoreError::new(StoreErrorKind::Unavailable, op, self.to_string());
        error.saying("its answer was not looked at").unknown().into()
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl Store for Buggified {
    fn capabilities(&self) -> Capabilities {
        self.store.capabilities()
    }

    async fn claim(&self, claim: &Claim) -> Result<Standing> {
        let mut standing = self.lingering(self.crowded(self.store.claim(claim))).await?;
        if self.points.fires(Point::StatedTwice) {
            standing = self.store.claim(claim).await.map_err(|_| self.unknown(Op::Claim))?;
        }
        if let State::Granted(grant) = &mut standing.state
            && grant.tokens > 2
            && self.points.fires(Point::ShortRun)
        {
            grant.tokens = 2;
        }
        if self.points.fires(Point::ClaimUnknown) { Err(self.unknown(Op::Claim)) } else { Ok(standing) }
    }

    async fn claim_all(&self, claims: &[Claim]) -> Result<Together> {
        self.lingering(self.store.claim_all(claims)).await
    }

    async fn changed(&self, name: &LockName, since: &Cursor) -> Result<()> {
        if self.points.fires(Point::WokenInVain) {
            return Ok(());
        }
        self.lingering(self.store.changed(name, since)).await
    }

    async fn renew(&self, batch: &[Renew]) -> Vec<Result<Renewal>> {
        let mut answers = self.lingering(self.store.renew(batch)).await;
        let mut spoilt = self.spoilt.lock().unwrap_or_else(PoisonError::into_inner);
        for (renew, answer) in batch.iter().zip(&mut answers) {
            let which = (renew.claim.id, renew.renewals);
            if !spoilt.contains(&which) && self.points.fires(Point::RenewalUnknown) {
                spoilt.push(which);
                *answer = Err(self.unknown(Op::Renew));
            }
        }
        answers
    }

    async fn release(&self, name: &LockName, id: ClaimId, leave: Leave) -> Result<Release> {
        let release = self.lingering(self.crowded(self.store.release(name, id, leave))).await?;
        if self.points.fires(Point::ReleaseUnknown) { Err(self.unknown(Op::Release)) } else { Ok(release) }
    }

    async fn inspect(&self, name: &LockName) -> Result<Snapshot> {
        self.lingering(self.store.inspect(name)).await
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Vec<LockName>> {
        self.store.list(prefix, after).await
    }

    async fn anchor(&self) -> Result<Option<OwnedFd>> {
        self.store.anchor().await
    }

    fn ledger(&self) -> Option<&dyn Ledger> {
        self.store.ledger()
    }

    async fn doubt(&self) -> Doubt {
        while self.points.is_on(Point::DoubtInVain) {
            match tokio::time::timeout(self.ttl / 7, self.store.doubt()).await {
                Ok(doubt) => return doubt,
                Err(_) if self.points.fires(Point::DoubtInVain) => return Doubt::Cut,
                Err(_) => {}
            }
        }
        self.store.doubt().await
    }

    fn doctor(&self) -> Option<&dyn Doctor> {
        self.store.doctor()
    }

    async fn close(&self) -> Result<()> {
        self.store.close().await
    }
}

impl fmt::Display for Buggified {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.store.fmt(f)
    }
}
