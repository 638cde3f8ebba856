//! The public store type. It implements `Store`, `Ledger` and `Doctor` by delegating to the other modules.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use leasehold_core::store_support::{Lookup, PROCESS_VARIABLES, never_connected};
use leasehold_core::{
    BatchResult, Capabilities, Check, Claim, ClaimId, ClaimKind, ClaimStatus, Clock, Cursor, Doctor, Error,
    Expiry, Fencing, Ledger, LivenessHandle, LockModeSupport, LockName, Marker, MarkerKind, MarkerOutcome,
    OnResult, Op, Owner, Queueing, Reach, Record, RecordId, Release, ReleaseMode, Renew, Renewal, Result,
    ServerTime, Snapshot, Store, StoreUrl, SuspectedLoss, Sweeper, TokenSource, Wake, Watch,
};

use crate::config::Settings;
use crate::doctor::{baseline, checkup, describe, ping};
use crate::ledger::{
    append_record, create_marker, delete_marker, prune, read_marker, read_markers, read_records,
};
use crate::ops::acquire::batch::submit_batch;
use crate::ops::acquire::fresh::submit_fresh;
use crate::ops::acquire::{ClaimRequest, submit_claim};
use crate::ops::inspect::read_snapshot;
use crate::ops::list::list_names;
use crate::ops::persist::persist_claim;
use crate::ops::release::{end_cooldowns, release_claim, release_settled};
use crate::ops::renew::renew_leases;
use crate::state::Context;
use crate::watch::{wait_for_change, wait_for_end, wait_for_turn};

/// A lock store backed by an etcd cluster. Clones share one connection.
///
/// See the [crate] documentation for guarantees and limitations.
#[derive(Clone)]
pub struct EtcdStore(Arc<Context>);

impl EtcdStore {
    /// Creates a store from a URL: `etcd:`, or `etcds:` for TLS. Reads the files that the URL names, but does
    /// not connect until the first request.
    ///
    /// # Errors
    ///
    /// Returns an error if the URL is invalid or a file that it names cannot be read.
    pub fn open(url: &StoreUrl) -> Result<Self> {
        Self::open_with(url, Clock::system(), PROCESS_VARIABLES)
    }

    /// Like [`open`](Self::open), but uses `clock` and `variables`. Lease expiry still depends only on the cluster.
    ///
    /// # Errors
    ///
    /// Same as [`open`](Self::open).
    pub fn open_with(url: &StoreUrl, clock: Clock, variables: Lookup<'_>) -> Result<Self> {
        Ok(Self(Arc::new(Context::new(Settings::parse(url, variables)?, clock)?)))
    }
}

#[async_trait]
impl Store for EtcdStore {
    fn capabilities(&self) -> Capabilities {
        Capabilities {
            fencing: Fencing::Strong,
            token_source: TokenSource::Revision,
            lock_modes: LockModeSupport::Any,
            queueing: Queueing::Always,
            expiry: Expiry::PerClaim,
            wake: Wake::Push,
            cooldown: true,
            atomic_batch: true,
            conversion: false,
            transfer: false,
            lock_delay: true,
            reach: Reach::Fleet,
            ttl: Duration::from_millis(100)..=Duration::from_secs(24 * 60 * 60),
        }
    }

    async fn claim(&self, claim: &Claim, kind: ClaimKind) -> Result<ClaimStatus> {
        let request = ClaimRequest { kind, ..ClaimRequest::new(&self.0, claim) };
        request.public_result(&self.0, submit_claim(&self.0, &request).await)
    }

    async fn claim_fresh(&self, claims: &[Claim], on_result: OnResult<'_, ClaimStatus>) {
        submit_fresh(&self.0, claims, on_result).await;
    }

    async fn persist(&self, claim: &Claim) -> Result<()> {
        persist_claim(&self.0, claim).await.map_err(self.0.error_for(Op::Claim, Some(&claim.name)))
    }

    async fn claim_all(&self, claims: &[Claim]) -> Result<BatchResult> {
        submit_batch(&self.0, claims).await
    }

    async fn changed(&self, name: &LockName, since: &Cursor) -> Result<()> {
        let keys = self.0.keys(name);
        let result = match Watch::parse(since) {
            Some(Watch::Turn(id)) => wait_for_turn(&self.0, &keys, id).await,
            Some(Watch::Hold(id)) => wait_for_end(&self.0, &keys, id).await,
            Some(Watch::Any(version)) => wait_for_change(&self.0, &keys, version).await,
            None => Ok(()),
        };
        result.map_err(self.0.error_for(Op::Wait, Some(name)))
    }

    async fn renew(&self, batch: &[Renew]) -> Vec<Result<Renewal>> {
        renew_leases(&self.0, batch).await
    }

    async fn release(&self, name: &LockName, id: ClaimId, release_mode: ReleaseMode) -> Result<Release> {
        release_claim(&self.0, name, id, &release_mode)
            .await
            .map_err(self.0.error_for(Op::Release, Some(name)))
    }

    async fn release_settled(&self, leases: &[(LockName, ClaimId)], on_result: OnResult<'_, Release>) {
        release_settled(&self.0, leases, on_result).await;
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

    /// An election takes up to 2 s, and two requests may time out before one reaches the new leader.
    fn failover_ttl(&self) -> Option<Duration> {
        Some(Duration::from_secs(20))
    }

    async fn liveness_handle(&self) -> Result<Option<LivenessHandle>> {
        Ok(None)
    }

    fn extra_time(&self) -> Duration {
        self.0.conn.patience().extra_time()
    }

    fn timeout_error(&self, op: Op, name: Option<&LockName>) -> Option<Error> {
        self.0.cannot_have_written(op).then(|| never_connected(op, name, &self.0.settings.label))
    }

    fn ledger(&self) -> Option<&dyn Ledger> {
        Some(self)
    }

    async fn suspected_loss(&self) -> SuspectedLoss {
        self.0.conn.suspected_loss().await
    }

    fn doctor(&self) -> Option<&dyn Doctor> {
        Some(self)
    }

    async fn close(&self) -> Result<()> {
        self.0.waiters.close();
        self.0.finish_revocations().await;
        self.0.conn.close();
        Ok(())
    }
}

#[async_trait]
impl Ledger for EtcdStore {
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
impl Sweeper for EtcdStore {
    async fn old_records(&self, age: Duration, from: &str) -> Result<(Vec<LockName>, Option<String>)> {
        prune::old_records(&self.0, age, from).await.map_err(self.0.error_for(Op::Ledger, None))
    }

    async fn remove_records(&self, locks: &[(LockName, Duration)], dry_run: bool) -> Result<u64> {
        prune::remove_records(&self.0, locks, dry_run).await.map_err(self.0.error_for(Op::Ledger, None))
    }
}

#[async_trait]
impl Doctor for EtcdStore {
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

impl fmt::Display for EtcdStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.settings.label)
    }
}

impl fmt::Debug for EtcdStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EtcdStore").field("cluster", &self.0.settings.label).finish_non_exhaustive()
    }
}
