//! The public store type. It implements `Store`, `Ledger` and `Doctor` by delegating to the other modules.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use leasehold_core::store_support::{Lookup, PROCESS_VARIABLES, never_connected};
use leasehold_core::{
    BatchResult, Capabilities, Check, Claim, ClaimId, ClaimKind, ClaimStatus, Clock, Cursor, Doctor, Error,
    Expiry, Fencing, Ledger, LivenessHandle, LockModeSupport, LockName, Marker, MarkerKind, MarkerOutcome,
    Op, Owner, Queueing, Reach, Record, RecordId, Release, ReleaseMode, Renew, Renewal, Result, ServerTime,
    Snapshot, Store, StoreUrl, SuspectedLoss, Sweeper, Swept, TokenSource, Unsupported, Wake, Watch,
};

use crate::config::Settings;
use crate::doctor::{baseline, checkup, describe, ping};
use crate::ledger::{
    append_record, create_marker, delete_marker, read_marker, read_markers, read_records, sweep,
};
use crate::ops::acquire::submit_claim;
use crate::ops::confirm::confirm_all;
use crate::ops::inspect::read_snapshot;
use crate::ops::list::{list_names, scan_names};
use crate::ops::release::{end_cooldowns, release_claim};
use crate::ops::renew::renew_lease;
use crate::state::Context;
use crate::watch::{wait_for_change, wait_for_end, wait_for_turn};

/// A lock store backed by a ZooKeeper ensemble. Clones share their sessions.
///
/// See the [crate] documentation for guarantees and limitations.
#[derive(Clone)]
pub struct ZooKeeperStore(Arc<Context>);

impl ZooKeeperStore {
    /// Creates a store from a URL. Reads the files that the URL names, but does not connect until the first
    /// request.
    ///
    /// # Errors
    ///
    /// Returns an error if the URL is invalid or a file cannot be read.
    pub fn open(url: &StoreUrl) -> Result<Self> {
        Self::open_with(url, Clock::system(), PROCESS_VARIABLES)
    }

    /// Like [`open`](Self::open), but uses `clock` and `variables`. Session expiry still depends only on the servers.
    ///
    /// # Errors
    ///
    /// Same as [`open`](Self::open).
    pub fn open_with(url: &StoreUrl, clock: Clock, variables: Lookup<'_>) -> Result<Self> {
        Ok(Self(Arc::new(Context::new(Settings::parse(url, variables)?, clock))))
    }
}

#[async_trait]
impl Store for ZooKeeperStore {
    fn capabilities(&self) -> Capabilities {
        Capabilities {
            fencing: Fencing::Strong,
            token_source: TokenSource::Revision,
            lock_modes: LockModeSupport::Any,
            queueing: Queueing::Always,
            expiry: Expiry::Session,
            wake: Wake::Push,
            cooldown: true,
            atomic_batch: false,
            conversion: false,
            transfer: false,
            lock_delay: true,
            reach: Reach::Fleet,
            ttl: Duration::from_millis(100)..=Duration::from_secs(24 * 60 * 60),
        }
    }

    async fn claim(&self, claim: &Claim, kind: ClaimKind) -> Result<ClaimStatus> {
        let outcome = submit_claim(&self.0, claim, kind)
            .await
            .map_err(self.0.error_for(Op::Claim, Some(&claim.name)))?;
        outcome.map_err(|rejection| rejection.into_error(&self.0.label, claim))
    }

    async fn claim_all(&self, _claims: &[Claim]) -> Result<BatchResult> {
        Err(Unsupported::here("claiming several names in one step").into())
    }

    async fn changed(&self, name: &LockName, since: &Cursor) -> Result<()> {
        let result = match Watch::parse(since) {
            Some(Watch::Turn(id)) => wait_for_turn(&self.0, name, id).await,
            Some(Watch::Hold(id)) => wait_for_end(&self.0, name, id).await,
            Some(Watch::Any(version)) => wait_for_change(&self.0, name, version).await,
            None => Ok(()),
        };
        result.map_err(self.0.error_for(Op::Wait, Some(name)))
    }

    async fn renew(&self, batch: &[Renew]) -> Vec<Result<Renewal>> {
        futures_util::future::join_all(batch.iter().map(|renew| renew_lease(&self.0, renew))).await
    }

    async fn release(&self, name: &LockName, id: ClaimId, release_mode: ReleaseMode) -> Result<Release> {
        release_claim(&self.0, name, id, &release_mode)
            .await
            .map_err(self.0.error_for(Op::Release, Some(name)))
    }

    async fn end_cooldown(&self, name: &LockName, by: &Owner) -> Result<bool> {
        end_cooldowns(&self.0, name, by).await.map_err(self.0.error_for(Op::Release, Some(name)))
    }

    async fn inspect(&self, name: &LockName) -> Result<Snapshot> {
        read_snapshot(&self.0, name).await.map_err(self.0.error_for(Op::Inspect, Some(name)))
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Vec<LockName>> {
        list_names(&self.0, prefix, after).await.map_err(self.0.error_for(Op::List, None))
    }

    async fn scan(&self, prefix: &str, from: Option<&Cursor>) -> Result<(Vec<LockName>, Option<Cursor>)> {
        scan_names(&self.0, prefix, from).await.map_err(self.0.error_for(Op::List, None))
    }

    /// The usual `syncLimit` gives a hung leader five ticks before the election. Servers grant up to twenty by default.
    fn failover_ttl(&self) -> Option<Duration> {
        self.0.failover_ttl
    }

    async fn liveness_handle(&self) -> Result<Option<LivenessHandle>> {
        Ok(None)
    }

    fn extra_time(&self) -> Duration {
        self.0.sessions.connector.pace.extra_time()
    }

    fn timeout_error(&self, op: Op, name: Option<&LockName>) -> Option<Error> {
        (!self.0.sessions.connector.has_connected()).then(|| never_connected(op, name, &self.0.label))
    }

    fn ledger(&self) -> Option<&dyn Ledger> {
        Some(self)
    }

    async fn suspected_loss(&self) -> SuspectedLoss {
        self.0.sessions.suspected_loss().await
    }

    fn doctor(&self) -> Option<&dyn Doctor> {
        Some(self)
    }

    async fn close(&self) -> Result<()> {
        confirm_all(&self.0).await;
        self.0.sessions.close();
        Ok(())
    }
}

#[async_trait]
impl Ledger for ZooKeeperStore {
    async fn mark(&self, marker: &Marker) -> Result<MarkerOutcome> {
        create_marker(&self.0, marker).await.map_err(self.0.error_for(Op::Ledger, Some(&marker.name)))
    }

    async fn markers(&self, kind: MarkerKind, name: &LockName) -> Result<Vec<Marker>> {
        read_markers(&self.0, kind, name).await.map_err(self.0.error_for(Op::Ledger, Some(name)))
    }

    async fn markers_with_key(&self, kind: MarkerKind, name: &LockName, key: &str) -> Result<Vec<Marker>> {
        read_marker(&self.0, kind, name, key).await.map_err(self.0.error_for(Op::Ledger, Some(name)))
    }

    async fn unmark(&self, kind: MarkerKind, name: &LockName, key: &str) -> Result<bool> {
        delete_marker(&self.0, kind, name, key).await.map_err(self.0.error_for(Op::Ledger, Some(name)))
    }

    async fn record(&self, record: &Record) -> Result<RecordId> {
        append_record(&self.0, record).await.map_err(self.0.error_for(Op::Ledger, Some(&record.name)))
    }

    async fn records(
        &self,
        name: Option<&LockName>,
        after: RecordId,
        max: usize,
    ) -> Result<Vec<(RecordId, Record)>> {
        read_records(&self.0, name, after, max).await.map_err(self.0.error_for(Op::Ledger, name))
    }

    fn sweeper(&self) -> Option<&dyn Sweeper> {
        Some(self)
    }
}

#[async_trait]
impl Sweeper for ZooKeeperStore {
    fn needs_sweeping(&self) -> bool {
        true
    }

    async fn sweep(&self, from: &str, dry_run: bool) -> Result<Swept> {
        sweep::sweep(&self.0, from, dry_run).await.map_err(self.0.error_for(Op::Ledger, None))
    }

    async fn old_records(&self, age: Duration, from: &str) -> Result<(Vec<LockName>, Option<String>)> {
        sweep::old_records(&self.0, age, from).await.map_err(self.0.error_for(Op::Ledger, None))
    }

    async fn remove_records(&self, locks: &[(LockName, Duration)], dry_run: bool) -> Result<u64> {
        sweep::remove_records(&self.0, locks, dry_run).await.map_err(self.0.error_for(Op::Ledger, None))
    }
}

#[async_trait]
impl Doctor for ZooKeeperStore {
    async fn describe(&self) -> Result<String> {
        describe(&self.0).await
    }

    async fn ping(&self) -> Result<Option<ServerTime>> {
        ping(&self.0).await
    }

    async fn checkup(&self) -> Vec<Check> {
        checkup(&self.0).await
    }

    async fn baseline(&self, name: &LockName) -> Result<Option<&'static str>> {
        baseline(&self.0, name).await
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
