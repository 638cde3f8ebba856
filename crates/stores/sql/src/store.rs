//! The `Store` implementation: it delegates to the layers below and adds context to their errors.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::join_all;
use leasehold_core::store_support::never_connected;
use leasehold_core::{
    BatchResult, Capabilities, Check, Claim, ClaimId, ClaimKind, ClaimStatus, Clock, Combined, Cursor,
    Doctor, Error, Expiry, Fencing, Ledger, LivenessHandle, LockModeSupport, LockName, Marker, MarkerKind,
    MarkerOutcome, MarkerTransactions, OnResult, Op, Owner, Queueing, Reach, Record, RecordId, Release,
    ReleaseMode, Removal, Renew, Renewal, Result, ServerTime, Snapshot, Store, StoreUrl, SuspectedLoss,
    Sweeper, Swept, TokenSource, UnlessMarked, Wake, Watch,
};

use crate::conn::Client;
use crate::conn::database::Database;
use crate::error::Failure;
use crate::ledger::combined::{self, MarkedClaims, Tombstone};
use crate::ops::{Context, list};
use crate::schema::{Setup, setup};
use crate::{doctor, ledger};

/// A store that keeps locks in SQL tables. Clones share one connection pool.
pub struct SqlStore<D: Database>(Arc<Inner<D>>);

/// Stops the listener when the last clone of the store is dropped. Tasks may keep the context alive for longer.
struct Inner<D: Database> {
    context: Arc<Context<D>>,
    marked_claims: Arc<MarkedClaims<D>>,
}

impl<D: Database> SqlStore<D> {
    /// Creates a store for the database at `url`, and reads the files that the URL names. The first operation
    /// connects, and creates the tables if they are missing.
    ///
    /// # Errors
    ///
    /// Returns an error if the URL is invalid or a file that it names cannot be read.
    pub fn open(url: &StoreUrl) -> Result<Self> {
        Self::open_with(url, Clock::system())
    }

    /// Like [`open`](Self::open), with the given clock. Lease expiry still uses only the server's clock.
    ///
    /// # Errors
    ///
    /// As [`open`](Self::open).
    pub fn open_with(url: &StoreUrl, clock: Clock) -> Result<Self> {
        Self::of(D::from_url(url)?, clock)
    }

    /// Like [`open_with`](Self::open_with), for a database whose settings do not all come from a URL.
    pub fn of(database: D, clock: Clock) -> Result<Self> {
        let client = Client::new(database, clock);
        let listener_id =
            u64::from_be_bytes(ClaimId::random()?.to_bytes()[..8].try_into().unwrap_or_default());
        let context = Arc::new(Context::new(client, format!("{listener_id:016x}").into()));
        Ok(Self(Arc::new(Inner { marked_claims: MarkedClaims::new(context.clone()), context })))
    }

    /// Keeps one connection instead of a pool and a listener, and gives it up while waiting if the server has none
    /// to spare. This suits a process that waits for one lock. It affects all clones.
    #[must_use]
    pub fn few_connections(self) -> Self {
        self.client().pool.use_few_connections();
        self
    }

    /// Returns the SQL that an administrator runs to prepare the database: the statements that create the
    /// tables, and the grants for the URL's user. Does not connect.
    ///
    /// # Errors
    ///
    /// As [`open`](Self::open), and if the URL has no user.
    pub fn setup(url: &StoreUrl) -> Result<Setup> {
        let database = D::from_url(url)?;
        let user = url.user.as_deref().unwrap_or("");
        let mut setup =
            setup(&D::DIALECT, database.table_prefix(), database.shedlock_table().as_deref(), user)?;
        if let Some(statement) = database.create_schema_sql() {
            setup.schema.insert_str(0, &format!("{statement};\n\n"));
        }
        Ok(setup)
    }

    /// Creates the schema that the URL names, if it is missing. No other operation does, because a mistyped name would
    /// give a client locks of its own.
    ///
    /// # Errors
    ///
    /// Returns an error if the database is unreachable, or the user may not create schemas.
    ///
    /// # Cancel safety
    ///
    /// The schema may have been created.
    pub async fn create_schema(&self) -> Result<()> {
        self.client().create_schema().await.map_err(self.failed(Op::Open, None))
    }

    fn context(&self) -> &Arc<Context<D>> {
        &self.0.context
    }

    fn client(&self) -> &Arc<Client<D>> {
        &self.0.context.client
    }

    async fn send_claim(&self, claim: &Claim, kind: ClaimKind, is_fresh: bool) -> Result<ClaimStatus> {
        let status = self.client().with_tables(|| self.context().claim(claim, kind, is_fresh)).await;
        let status = status.map_err(self.failed(Op::Claim, Some(&claim.name)))??;
        self.client().pool.leases.note_status(claim, &status);
        Ok(status)
    }

    /// Returns a function that converts a failure of `op` to the public error type.
    fn failed(&self, op: Op, name: Option<&LockName>) -> impl Fn(Failure) -> Error {
        let label = self.client().label();
        move |failure| failure.into_error(op, name, label)
    }
}

#[async_trait]
impl<D: Database> Store for SqlStore<D> {
    fn capabilities(&self) -> Capabilities {
        Capabilities {
            fencing: Fencing::Strong,
            token_source: TokenSource::Counter,
            lock_modes: LockModeSupport::Any,
            queueing: Queueing::OnRequest,
            expiry: Expiry::PerClaim,
            wake: if D::DIALECT.has_notifications() { Wake::Push } else { Wake::Poll },
            cooldown: true,
            atomic_batch: true,
            conversion: true,
            transfer: true,
            lock_delay: true,
            reach: Reach::Fleet,
            ttl: Duration::from_millis(100)..=Duration::from_secs(24 * 60 * 60),
        }
    }

    async fn claim(&self, claim: &Claim, kind: ClaimKind) -> Result<ClaimStatus> {
        self.send_claim(claim, kind, false).await
    }

    // `persist` has nothing to do: these are ordinary claims until `release_settled` omits their tombstones.
    async fn claim_fresh(&self, claims: &[Claim], on_result: OnResult<'_, ClaimStatus>) {
        join_all(claims.iter().enumerate().map(|(index, claim)| async move {
            on_result(index, self.send_claim(claim, ClaimKind::Ordinary, true).await);
        }))
        .await;
    }

    async fn claim_all(&self, claims: &[Claim]) -> Result<BatchResult> {
        if claims.is_empty() {
            return Ok(BatchResult::All(Vec::new()));
        }
        self.capabilities().check_all(claims)?;
        let result = self
            .client()
            .with_tables(|| self.context().claim_all(claims))
            .await
            .map_err(self.failed(Op::Claim, None))??;
        if let BatchResult::All(statuses) = &result {
            for (claim, status) in claims.iter().zip(statuses) {
                self.client().pool.leases.note_status(claim, status);
            }
        }
        Ok(result)
    }

    async fn changed(&self, name: &LockName, since: &Cursor) -> Result<()> {
        let Some(watch) = Watch::parse(since) else { return Ok(()) };
        self.context().wait(name, watch).await.map_err(self.failed(Op::Wait, Some(name)))
    }

    async fn renew(&self, batch: &[Renew]) -> Vec<Result<Renewal>> {
        let results = self.context().renew(batch).await;
        self.client().pool.leases.note_renewals(batch, &results);
        results
    }

    async fn release(&self, name: &LockName, id: ClaimId, mode: ReleaseMode) -> Result<Release> {
        self.client().pool.leases.remove(id);
        self.context().release(name, id, mode, false).await.map_err(self.failed(Op::Release, Some(name)))
    }

    async fn release_settled(&self, leases: &[(LockName, ClaimId)], on_result: OnResult<'_, Release>) {
        join_all(leases.iter().enumerate().map(|(index, (name, id))| async move {
            self.client().pool.leases.remove(*id);
            let released = self.context().release(name, *id, ReleaseMode::Open, true).await;
            on_result(index, released.map_err(self.failed(Op::Release, Some(name))));
        }))
        .await;
    }

    async fn end_cooldown(&self, name: &LockName, by: &Owner) -> Result<bool> {
        self.client()
            .with_tables(|| self.context().end_cooldown(name, by))
            .await
            .map_err(self.failed(Op::Release, Some(name)))
    }

    async fn inspect(&self, name: &LockName) -> Result<Snapshot> {
        self.client()
            .with_tables(|| list::inspect(self.client(), name))
            .await
            .map_err(self.failed(Op::Inspect, Some(name)))
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Vec<LockName>> {
        self.client()
            .with_tables(|| list::list(self.client(), prefix, after))
            .await
            .map_err(self.failed(Op::List, None))
    }

    async fn liveness_handle(&self) -> Result<Option<LivenessHandle>> {
        Ok(None)
    }

    fn extra_time(&self) -> Duration {
        self.client().pool.pace.extra_time()
    }

    fn timeout_error(&self, op: Op, name: Option<&LockName>) -> Option<Error> {
        (!self.client().has_connected()).then(|| never_connected(op, name, self.client().label()))
    }

    fn ledger(&self) -> Option<&dyn Ledger> {
        Some(self)
    }

    fn combined(&self) -> Option<&dyn Combined> {
        self.context().shortcuts.as_ref().map(|_| self as _)
    }

    async fn suspected_loss(&self) -> SuspectedLoss {
        self.client().pool.suspected_loss().await
    }

    fn doctor(&self) -> Option<&dyn Doctor> {
        Some(self)
    }

    async fn close(&self) -> Result<()> {
        self.context().watcher.stop_listener();
        self.client().pool.close();
        Ok(())
    }
}

#[async_trait]
impl<D: Database> Combined for SqlStore<D> {
    async fn claim_unless_marked(&self, claim: &Claim, marker: &Marker) -> Result<UnlessMarked> {
        let result = self.client().with_tables(|| self.0.marked_claims.claim(claim, marker)).await;
        if let Ok(UnlessMarked::Granted(status)) = &result {
            self.client().pool.leases.note_status(claim, status);
        }
        result.map_err(self.failed(Op::Claim, Some(&claim.name)))
    }

    async fn mark_and_release(&self, marker: &Marker, id: ClaimId) -> Result<(MarkerOutcome, bool)> {
        self.release_with_marker(marker, id, Tombstone::Skipped).await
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
        self.release_with_marker(marker, id, Tombstone::Written).await.map(Some)
    }
}

impl<D: Database> SqlStore<D> {
    async fn release_with_marker(
        &self,
        marker: &Marker,
        id: ClaimId,
        tombstone: Tombstone,
    ) -> Result<(MarkerOutcome, bool)> {
        self.client().pool.leases.remove(id);
        let request = || combined::mark_and_release(self.context(), marker, id, tombstone);
        self.client().with_tables(request).await.map_err(self.failed(Op::Ledger, Some(&marker.name)))
    }
}

#[async_trait]
impl<D: Database> MarkerTransactions for SqlStore<D> {
    async fn change_markers(&self, removals: &[Removal], markers: &[Marker]) -> Result<Vec<MarkerOutcome>> {
        let name = markers.first().map(|marker| &marker.name);
        self.client()
            .with_tables(|| ledger::change_markers(self.client(), removals, markers))
            .await
            .map_err(self.failed(Op::Ledger, name))
    }
}

#[async_trait]
impl<D: Database> Ledger for SqlStore<D> {
    async fn make_room_for(&self, markers: &[Marker]) -> Result<()> {
        let name = markers.first().map(|marker| &marker.name);
        self.client()
            .with_tables(|| ledger::make_room(self.client(), markers))
            .await
            .map_err(self.failed(Op::Ledger, name))
    }

    fn transactions(&self) -> Option<&dyn MarkerTransactions> {
        Some(self)
    }

    async fn mark(&self, marker: &Marker) -> Result<MarkerOutcome> {
        self.client()
            .with_tables(|| ledger::put_marker(self.client(), marker))
            .await
            .map_err(self.failed(Op::Ledger, Some(&marker.name)))
    }

    async fn markers(&self, kind: MarkerKind, name: &LockName) -> Result<Vec<Marker>> {
        self.client()
            .with_tables(|| ledger::markers(self.client(), kind, name))
            .await
            .map_err(self.failed(Op::Ledger, Some(name)))
    }

    async fn markers_with_key(&self, kind: MarkerKind, name: &LockName, key: &str) -> Result<Vec<Marker>> {
        self.client()
            .with_tables(|| ledger::marker(self.client(), kind, name, key))
            .await
            .map_err(self.failed(Op::Ledger, Some(name)))
    }

    async fn unmark(&self, kind: MarkerKind, name: &LockName, key: &str) -> Result<bool> {
        self.client()
            .with_tables(|| ledger::remove_marker(self.client(), kind, name, key))
            .await
            .map_err(self.failed(Op::Ledger, Some(name)))
    }

    async fn record(&self, record: &Record) -> Result<RecordId> {
        self.client()
            .with_tables(|| ledger::append_record(self.client(), record))
            .await
            .map_err(self.failed(Op::Ledger, Some(&record.name)))
    }

    async fn records(
        &self,
        name: Option<&LockName>,
        after: RecordId,
        limit: usize,
    ) -> Result<Vec<(RecordId, Record)>> {
        self.client()
            .with_tables(|| ledger::records(self.client(), name, after, limit))
            .await
            .map_err(self.failed(Op::Ledger, name))
    }

    fn sweeper(&self) -> Option<&dyn Sweeper> {
        Some(self)
    }
}

#[async_trait]
impl<D: Database> Sweeper for SqlStore<D> {
    fn needs_sweeping(&self) -> bool {
        true
    }

    async fn sweep(&self, from: &str, dry_run: bool) -> Result<Swept> {
        self.client()
            .with_tables(|| self.context().sweep(from, dry_run))
            .await
            .map_err(self.failed(Op::Ledger, None))
    }

    async fn old_records(&self, age: Duration, from: &str) -> Result<(Vec<LockName>, Option<String>)> {
        self.client()
            .with_tables(|| ledger::old_records(self.client(), age, from))
            .await
            .map_err(self.failed(Op::Ledger, None))
    }

    async fn remove_records(&self, locks: &[(LockName, Duration)], dry_run: bool) -> Result<u64> {
        self.client()
            .with_tables(|| ledger::remove_records(self.client(), locks, dry_run))
            .await
            .map_err(self.failed(Op::Ledger, None))
    }
}

#[async_trait]
impl<D: Database> Doctor for SqlStore<D> {
    async fn describe(&self) -> Result<String> {
        doctor::describe(self.client()).await.map_err(self.failed(Op::Check, None))
    }

    async fn ping(&self) -> Result<Option<ServerTime>> {
        let now = self.client().server_time().await.map_err(self.failed(Op::Check, None))?;
        Ok(Some(ServerTime::from_micros(now)))
    }

    async fn checkup(&self) -> Vec<Check> {
        let checks = doctor::checks(self.client()).await.map_err(self.failed(Op::Check, None));
        checks.unwrap_or_else(|error| vec![Check::inconclusive("settings", &error)])
    }

    fn warnings(&self) -> Vec<Check> {
        self.client().pool.database.warnings()
    }

    async fn baseline(&self, name: &LockName) -> Result<Option<&'static str>> {
        doctor::baseline(self.client(), name).await.map_err(self.failed(Op::Check, Some(name)))?;
        Ok(Some(D::DIALECT.baseline.1))
    }
}

impl<D: Database> Clone for SqlStore<D> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<D: Database> fmt::Display for SqlStore<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.client().label())
    }
}

impl<D: Database> fmt::Debug for SqlStore<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SqlStore").field("database", &self.client().label()).finish_non_exhaustive()
    }
}

impl<D: Database> Drop for Inner<D> {
    fn drop(&mut self) {
        self.context.watcher.stop_listener();
    }
}
