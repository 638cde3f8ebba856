//! The `Store` implementation: it opens the database and delegates to the layers below.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use leasehold_core::{
    BatchResult, Capabilities, Check, Claim, ClaimId, ClaimKind, ClaimStatus, Clock, Combined, Cursor,
    Doctor, Error, Expiry, Fencing, Ledger, LivenessHandle, LockModeSupport, LockName, Marker, MarkerKind,
    MarkerOutcome, MarkerTransactions, OnResult, Op, Owner, Queueing, Reach, Record, RecordId, Release,
    ReleaseMode, Removal, Renew, Renewal, Result, ServerTime, Snapshot, Store, StoreUrl, SuspectedLoss,
    Sweeper, Swept, TokenSource, UnlessMarked, WaiterRegistry, Watch,
};

use crate::config::Settings;
use crate::conn::second_path;
use crate::ops::acquire::{self, Lifetime};
use crate::ops::{list, release, renew};
use crate::schema::Schema;
use crate::schema::time::HostTime;
use crate::state::Client;
use crate::state::db::Db;
use crate::state::fork;
use crate::state::worker::Worker;
use crate::watch::Watcher;
use crate::{doctor, ledger};

/// A store that keeps locks in a SQLite file, for the processes of one host. Clones share one connection.
///
/// See the [crate] documentation for guarantees and limitations.
#[derive(Clone)]
pub struct SqliteStore(Arc<Inner>, Lifetime);

struct Inner {
    watcher: Watcher,
    client: Client,
    created: bool,
    /// Found at opening, because a later look at the file could hang its caller.
    path_warning: Option<Check>,
}

impl SqliteStore {
    /// Opens the database at a `sqlite:` URL with the system clock, creating the file if needed.
    ///
    /// Blocks for a few file operations: some milliseconds if the file is created, and up to 5 s if another
    /// process keeps writing to it.
    ///
    /// # Errors
    ///
    /// Returns an error if the path is unusable or the group does not exist, or if the file belongs to
    /// another program or machine, has an incompatible newer schema, is on a network file system, is open
    /// under another path or is corrupt. Such a file is never modified.
    pub fn open(url: &StoreUrl) -> Result<Self> {
        Self::open_with(url, Clock::system())
    }

    /// Like [`open`](Self::open), with the given clock.
    ///
    /// All processes that use a file must agree on the time, so use a clock other than the system's only in
    /// tests.
    ///
    /// # Errors
    ///
    /// As [`open`](Self::open).
    pub fn open_with(url: &StoreUrl, clock: Clock) -> Result<Self> {
        Self::open_with_schema(url, clock, Schema::CURRENT)
    }

    fn open_with_schema(url: &StoreUrl, clock: Clock, schema: Schema) -> Result<Self> {
        let settings = Settings::parse(url)?;
        let label = format!("sqlite:{}", settings.path.display());
        let registry = Arc::new(WaiterRegistry::default());
        let opened = HostTime::new(clock).and_then(|time| {
            let _opening = fork::opening();
            let (db, created) = Db::open(settings.clone(), schema, time.clone(), registry.clone())?;
            let files = db.files;
            Ok((Worker::start(db)?, time, files, created))
        });
        let (worker, time, files, created) =
            opened.map_err(|failure| failure.into_error(Op::Open, None, &label))?;
        let watcher = Watcher::new(time, registry, files);
        let path_warning = second_path::warning(&settings.path);
        let client = Client::new(worker, settings.path, label);
        Ok(Self(Arc::new(Inner { watcher, client, created, path_warning }), Lifetime::Process))
    }

    fn client(&self) -> &Client {
        &self.0.client
    }

    /// Returns whether opening this store created the file.
    #[must_use]
    pub fn created(&self) -> bool {
        self.0.created
    }

    /// Returns the absolute path of the database file.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.0.client.path
    }

    /// Returns a handle to the same store whose leases outlive this process. They end only when their TTL
    /// expires or they are released by id.
    #[must_use]
    pub fn detached(&self) -> Self {
        Self(self.0.clone(), Lifetime::Detached)
    }
}

#[async_trait]
impl Store for SqliteStore {
    fn capabilities(&self) -> Capabilities {
        Capabilities {
            fencing: Fencing::Strong,
            token_source: TokenSource::Counter,
            lock_modes: LockModeSupport::Any,
            queueing: Queueing::OnRequest,
            expiry: Expiry::PerClaim,
            wake: crate::sys::WAKE,
            cooldown: true,
            atomic_batch: true,
            conversion: true,
            transfer: true,
            lock_delay: true,
            reach: Reach::Host,
            ttl: Duration::from_millis(100)..=Duration::from_secs(24 * 60 * 60),
        }
    }

    async fn claim(&self, claim: &Claim, kind: ClaimKind) -> Result<ClaimStatus> {
        acquire::claim(self.client(), claim, kind.without_allowance(), self.1).await
    }

    async fn claim_fresh(&self, claims: &[Claim], on_result: OnResult<'_, ClaimStatus>) {
        acquire::claim_fresh(self.client(), claims, self.1, on_result).await;
    }

    async fn claim_all(&self, claims: &[Claim]) -> Result<BatchResult> {
        acquire::claim_all(self.client(), claims, self.1).await
    }

    async fn changed(&self, name: &LockName, since: &Cursor) -> Result<()> {
        let Some(watch) = Watch::parse(since) else { return Ok(()) };
        self.0.watcher.wait(self.client(), name, watch).await
    }

    async fn renew(&self, batch: &[Renew]) -> Vec<Result<Renewal>> {
        renew::renew(self.client(), batch).await
    }

    async fn release(&self, name: &LockName, id: ClaimId, mode: ReleaseMode) -> Result<Release> {
        release::release(self.client(), name, id, mode).await
    }

    async fn release_settled(&self, leases: &[(LockName, ClaimId)], on_result: OnResult<'_, Release>) {
        release::release_settled(self.client(), leases, on_result).await;
    }

    async fn end_cooldown(&self, name: &LockName, by: &Owner) -> Result<bool> {
        release::end_cooldown(self.client(), name, by).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Snapshot> {
        list::inspect(self.client(), name).await
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Vec<LockName>> {
        list::list(self.client(), prefix, after).await
    }

    async fn liveness_handle(&self) -> Result<Option<LivenessHandle>> {
        self.client().run(Op::Open, None, |db, _| db.liveness.liveness_handle().map(Some)).await
    }

    fn timeout_error(&self, op: Op, name: Option<&LockName>) -> Option<Error> {
        Some(self.client().worker.progress.on_timeout(op)?.into_error(op, name, &self.client().label))
    }

    fn ledger(&self) -> Option<&dyn Ledger> {
        Some(self)
    }

    fn combined(&self) -> Option<&dyn Combined> {
        Some(self)
    }

    async fn suspected_loss(&self) -> SuspectedLoss {
        self.0.watcher.files_replaced(self.client()).await;
        // The renewal that follows gives a definite answer at once, so holders need no warning before it.
        SuspectedLoss::Cut
    }

    fn doctor(&self) -> Option<&dyn Doctor> {
        Some(self)
    }

    async fn close(&self) -> Result<()> {
        self.0.watcher.stop_listener();
        self.client().close().await
    }
}

#[async_trait]
impl Combined for SqliteStore {
    async fn claim_unless_marked(&self, claim: &Claim, marker: &Marker) -> Result<UnlessMarked> {
        ledger::combined::claim_unless_marked(self.client(), claim, marker, self.1).await
    }

    async fn mark_and_release(&self, marker: &Marker, id: ClaimId) -> Result<(MarkerOutcome, bool)> {
        ledger::combined::mark_and_release(self.client(), marker, id).await
    }

    async fn claim_ordinary_unless_marked(&self, claim: &Claim, marker: &Marker) -> Result<UnlessMarked> {
        // Every claim looks for its tombstone, and a lease that expires gets one when it is removed.
        self.claim_unless_marked(claim, marker).await
    }

    async fn mark_and_release_ordinary(
        &self,
        marker: &Marker,
        id: ClaimId,
    ) -> Result<Option<(MarkerOutcome, bool)>> {
        ledger::combined::mark_and_release_ordinary(self.client(), marker, id).await.map(Some)
    }
}

#[async_trait]
impl MarkerTransactions for SqliteStore {
    async fn change_markers(&self, removals: &[Removal], markers: &[Marker]) -> Result<Vec<MarkerOutcome>> {
        ledger::change_markers(self.client(), removals, markers).await
    }
}

#[async_trait]
impl Ledger for SqliteStore {
    async fn make_room_for(&self, markers: &[Marker]) -> Result<()> {
        ledger::make_room(self.client(), markers).await
    }

    fn transactions(&self) -> Option<&dyn MarkerTransactions> {
        Some(self)
    }

    async fn mark(&self, marker: &Marker) -> Result<MarkerOutcome> {
        ledger::put_marker(self.client(), marker).await
    }

    async fn markers(&self, kind: MarkerKind, name: &LockName) -> Result<Vec<Marker>> {
        ledger::markers(self.client(), kind, name).await
    }

    async fn markers_with_key(&self, kind: MarkerKind, name: &LockName, key: &str) -> Result<Vec<Marker>> {
        Ok(Vec::from_iter(ledger::marker(self.client(), kind, name, key).await?))
    }

    async fn unmark(&self, kind: MarkerKind, name: &LockName, key: &str) -> Result<bool> {
        ledger::remove_marker(self.client(), kind, name, key).await
    }

    async fn record(&self, record: &Record) -> Result<RecordId> {
        ledger::append_record(self.client(), record).await
    }

    async fn records(
        &self,
        name: Option<&LockName>,
        after: RecordId,
        limit: usize,
    ) -> Result<Vec<(RecordId, Record)>> {
        ledger::records(self.client(), name, after, limit).await
    }

    fn sweeper(&self) -> Option<&dyn Sweeper> {
        Some(self)
    }
}

#[async_trait]
impl Sweeper for SqliteStore {
    fn needs_sweeping(&self) -> bool {
        true
    }

    async fn sweep(&self, from: &str, dry_run: bool) -> Result<Swept> {
        crate::ops::sweep::sweep(self.client(), from, dry_run).await
    }

    async fn old_records(&self, age: Duration, from: &str) -> Result<(Vec<LockName>, Option<String>)> {
        ledger::old_records(self.client(), age, from).await
    }

    async fn remove_records(&self, locks: &[(LockName, Duration)], dry_run: bool) -> Result<u64> {
        ledger::remove_records(self.client(), locks, dry_run).await
    }
}

#[async_trait]
impl Doctor for SqliteStore {
    async fn describe(&self) -> Result<String> {
        doctor::describe(self.client()).await
    }

    async fn ping(&self) -> Result<Option<ServerTime>> {
        doctor::ping(self.client()).await?;
        // There is no server time, because all processes on a host share one clock.
        Ok(None)
    }

    async fn checkup(&self) -> Vec<Check> {
        vec![doctor::check_free_space(self.path())]
    }

    fn warnings(&self) -> Vec<Check> {
        self.0.path_warning.iter().cloned().collect()
    }

    async fn baseline(&self, _name: &LockName) -> Result<Option<&'static str>> {
        Ok(None)
    }
}

impl fmt::Display for SqliteStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.client.label)
    }
}

impl fmt::Debug for SqliteStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SqliteStore").field("path", &self.0.client.path).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
