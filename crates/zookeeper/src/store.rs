//! The `Store` implementation for ZooKeeper.

use std::fmt;
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use leasehold_core::{
    BatchResult, Capabilities, Claim, ClaimId, ClaimStatus, Clock, Cursor, Doctor, Error, Expiry, Fencing,
    Ledger, LockModeSupport, LockName, Op, Owner, Queueing, Reach, Release, ReleaseMode, Renew, Renewal,
    Result, Snapshot, Store, StoreUrl, SuspectedLoss, TokenSource, Unsupported, Wake, Watch,
};

use tokio::task::AbortHandle;

use crate::config::Settings;
use crate::fail::Fail;
use crate::holds::Holds;
use crate::node::Paths;
use crate::session::Sessions;

/// A lock store backed by a ZooKeeper ensemble. Clones share their sessions.
///
/// See the [crate] documentation for guarantees and limitations.
#[derive(Clone)]
pub struct ZooKeeperStore(pub(crate) Arc<Shared>);

pub(crate) struct Shared {
    pub(crate) label: String,
    pub(crate) paths: Paths,
    pub(crate) sessions: Sessions,
    pub(crate) holds: Holds,
    pub(crate) clock: Clock,
    /// The number of consecutive claims that had to wait.
    pub(crate) waited: AtomicUsize,
    /// Whether the last claim came with an allowance. Waiters then stay in the session of their TTL.
    pub(crate) slow_link: AtomicBool,
    /// The background task that removes expired claims.
    pub(crate) lapses: OnceLock<AbortHandle>,
}

impl ZooKeeperStore {
    /// Creates a store from a URL. Reads the `auth_file` that the URL names, but does not connect until the
    /// first request.
    ///
    /// # Errors
    ///
    /// Returns an error if the URL is invalid or the file cannot be read.
    pub fn open(url: &StoreUrl) -> Result<Self> {
        Self::open_with(url, Clock::system())
    }

    /// Like [`open`](Self::open), but uses `clock`. Session expiry still depends only on the servers.
    ///
    /// # Errors
    ///
    /// Same as [`open`](Self::open).
    pub fn open_with(url: &StoreUrl, clock: Clock) -> Result<Self> {
        let settings = Settings::parse(url)?;
        let paths = Paths::new(&settings.root);
        let sessions = Sessions::new(&settings, &paths, &clock);
        let label = settings.label;
        Ok(Self(Arc::new(Shared {
            label,
            paths,
            sessions,
            holds: Holds::default(),
            clock,
            waited: AtomicUsize::new(0),
            slow_link: AtomicBool::new(false),
            lapses: OnceLock::new(),
        })))
    }

    pub(crate) fn failed(&self, op: Op, name: Option<&LockName>) -> impl Fn(Fail) -> Error {
        move |fail| fail.into_error(op, name, &self.0.label)
    }
}

#[async_trait]
impl Store for ZooKeeperStore {
    fn capabilities(&self) -> Capabilities {
        Capabilities {
            fencing: Fencing::Strong,
            minting: TokenSource::Revision,
            shares: LockModeSupport::Any,
            queueing: Queueing::Always,
            expiry: Expiry::Session,
            wake: Wake::Push,
            closing: true,
            together: false,
            reshaping: false,
            succession: false,
            aftermath: true,
            reach: Reach::Fleet,
            ttl: Duration::from_millis(100)..=Duration::from_secs(24 * 60 * 60),
        }
    }

    async fn claim(&self, claim: &Claim) -> Result<ClaimStatus> {
        self.claim_with_allowance(claim, Duration::ZERO).await
    }

    async fn claim_with_allowance(&self, claim: &Claim, allowance: Duration) -> Result<ClaimStatus> {
        self.0.slow_link.store(!allowance.is_zero(), Ordering::Relaxed);
        let stood = self.stand(claim).await;
        // Restart the queue entry's timer, so that a slow request does not use up the caller's time to
        // resubmit.
        self.0.holds.refresh(claim.id, self.0.clock.now());
        let stood = stood.map_err(self.failed(Op::Claim, Some(&claim.name)))?;
        stood.map_err(|overruled| overruled.into_error(&self.0.label, claim))
    }

    async fn claim_all(&self, _claims: &[Claim]) -> Result<BatchResult> {
        Err(Unsupported::here("claiming several names in one step").into())
    }

    async fn changed(&self, name: &LockName, since: &Cursor) -> Result<()> {
        let done = match Watch::parse(since) {
            Some(Watch::Turn(id)) => {
                let turn = self.await_turn(name, id).await;
                // Restart the queue entry's timer, as after a claim.
                self.0.holds.refresh(id, self.0.clock.now());
                turn
            }
            Some(Watch::Hold(id)) => self.await_end(name, id).await,
            Some(Watch::Any(version)) => self.await_change(name, version).await,
            None => Ok(()),
        };
        done.map_err(self.failed(Op::Wait, Some(name)))
    }

    async fn renew(&self, batch: &[Renew]) -> Vec<Result<Renewal>> {
        futures_util::future::join_all(batch.iter().map(|renew| self.renew_one(renew))).await
    }

    async fn release(&self, name: &LockName, id: ClaimId, leave: ReleaseMode) -> Result<Release> {
        self.end(name, id, &leave).await.map_err(self.failed(Op::Release, Some(name)))
    }

    async fn end_cooldown(&self, name: &LockName, by: &Owner) -> Result<bool> {
        self.end_cooldowns(name, by).await.map_err(self.failed(Op::Release, Some(name)))
    }

    async fn inspect(&self, name: &LockName) -> Result<Snapshot> {
        self.snapshot(name).await.map_err(self.failed(Op::Inspect, Some(name)))
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Vec<LockName>> {
        self.names(prefix, after).await.map_err(self.failed(Op::List, None))
    }

    async fn anchor(&self) -> Result<Option<OwnedFd>> {
        Ok(None)
    }

    fn extra_time(&self) -> Duration {
        self.0.sessions.round_trip.extra_time()
    }

    fn ledger(&self) -> Option<&dyn Ledger> {
        Some(self)
    }

    async fn doubt(&self) -> SuspectedLoss {
        self.0.sessions.doubted().await
    }

    fn doctor(&self) -> Option<&dyn Doctor> {
        Some(self)
    }

    async fn close(&self) -> Result<()> {
        self.0.sessions.close();
        Ok(())
    }
}

impl fmt::Display for ZooKeeperStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.label)
    }
}

impl fmt::Debug for ZooKeeperStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ZooKeeperStore").field("servers", &self.0.label).finish_non_exhaustive()
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        if let Some(lapses) = self.lapses.get() {
            lapses.abort();
        }
        self.sessions.close();
    }
}
