//! The public store type. It implements `Store`, `Ledger`, `Sweeper` and `Doctor` by delegating to the other modules.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::join;
use leasehold_core::store_support::never_connected;
use leasehold_core::{
    BatchResult, Capabilities, Check, Claim, ClaimId, ClaimKind, ClaimStatus, Clock, Cursor, Doctor, Error,
    Expiry, Fencing, Ledger, LivenessHandle, LockModeSupport, LockName, Marker, MarkerKind, MarkerOutcome,
    OnResult, Op, Owner, Queueing, Reach, Record, RecordId, RecordPage, RecordScan, Release, ReleaseMode,
    Renew, Renewal, Result, ServerTime, Snapshot, Store, Sweeper, Swept, TokenSource, Unsupported,
};

use crate::backend::{Backend, Timing};
use crate::ledger::scan::{self, Scanner};
use crate::ledger::{self, history, sweep};
use crate::state::Client;
use crate::watch::Streams;
use crate::{doctor, ops};

/// A store on a [`Backend`]. Clones share its connection, and what it has observed.
pub struct Adapter<B: Backend>(Arc<Shared<B>>);

struct Shared<B: Backend> {
    client: Client<B>,
    streams: Streams,
    scanner: Scanner,
}

impl<B: Backend> Adapter<B> {
    /// Creates a store. It connects at its first request.
    #[must_use]
    pub fn new(backend: B) -> Self {
        Self::with_clock(backend, Clock::system())
    }

    /// Like [`new`](Self::new), with the clock that the client measures time on.
    #[must_use]
    pub fn with_clock(backend: B, clock: Clock) -> Self {
        let client = Client::new(backend, clock);
        Self(Arc::new(Shared { client, streams: Streams::default(), scanner: Scanner::default() }))
    }

    fn client(&self) -> &Client<B> {
        &self.0.client
    }

    fn ledger_error<'a>(&'a self, name: Option<&'a LockName>) -> impl Fn(crate::Failure) -> Error + 'a {
        self.client().error(Op::Ledger, name)
    }
}

#[async_trait]
impl<B: Backend> Store for Adapter<B> {
    fn capabilities(&self) -> Capabilities {
        let profile = &self.client().link.profile;
        let (fencing, token_source, lock_modes, queueing) = match profile.timing {
            Timing::StoreClock => {
                (Fencing::BestEffort, TokenSource::Counter, LockModeSupport::Any, Queueing::OnRequest)
            }
            Timing::Observed | Timing::CoarseClock => {
                (Fencing::Strong, TokenSource::Revision, LockModeSupport::Exclusive, Queueing::Never)
            }
        };
        Capabilities {
            fencing,
            token_source,
            lock_modes,
            queueing,
            expiry: Expiry::PerClaim,
            wake: profile.wake,
            cooldown: true,
            atomic_batch: false,
            conversion: lock_modes == LockModeSupport::Any,
            transfer: true,
            lock_delay: true,
            reach: Reach::Fleet,
            ttl: Duration::from_millis(100)..=Duration::from_secs(24 * 60 * 60),
        }
    }

    fn failover_ttl(&self) -> Option<Duration> {
        self.client().link.backend.failover_ttl()
    }

    async fn claim(&self, claim: &Claim, kind: ClaimKind) -> Result<ClaimStatus> {
        ops::claim(self.client(), claim, kind).await
    }

    async fn claim_fresh(&self, claims: &[Claim], on_result: OnResult<'_, ClaimStatus>) {
        ops::claim_each(self.client(), claims, on_result).await;
    }

    async fn claim_all(&self, claims: &[Claim]) -> Result<BatchResult> {
        if claims.is_empty() {
            return Ok(BatchResult::All(Vec::new()));
        }
        Err(Unsupported::here("acquiring several locks atomically").into())
    }

    async fn changed(&self, name: &LockName, since: &Cursor) -> Result<()> {
        self.0
            .streams
            .wait(self.client(), name, since)
            .await
            .map_err(self.client().error(Op::Wait, Some(name)))
    }

    async fn renew(&self, batch: &[Renew]) -> Vec<Result<Renewal>> {
        ops::renew(self.client(), batch).await
    }

    async fn release(&self, name: &LockName, id: ClaimId, mode: ReleaseMode) -> Result<Release> {
        ops::release(self.client(), name, id, mode).await
    }

    async fn release_settled(&self, leases: &[(LockName, ClaimId)], on_result: OnResult<'_, Release>) {
        ops::release_settled(self.client(), leases, on_result).await;
    }

    async fn end_cooldown(&self, name: &LockName, by: &Owner) -> Result<bool> {
        ops::end_cooldown(self.client(), name, by).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Snapshot> {
        ops::list::inspect(self.client(), name).await.map_err(self.client().error(Op::Inspect, Some(name)))
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Vec<LockName>> {
        ops::list::list(self.client(), prefix, after).await.map_err(self.client().error(Op::List, None))
    }

    async fn scan(&self, prefix: &str, from: Option<&Cursor>) -> Result<(Vec<LockName>, Option<Cursor>)> {
        let from = from.map(|from| String::from_utf8_lossy(from.as_bytes()).into_owned());
        let page = ops::list::scan(self.client(), prefix, from).await;
        page.map(|(names, next)| (names, next.map(Cursor::new))).map_err(self.client().error(Op::List, None))
    }

    async fn liveness_handle(&self) -> Result<Option<LivenessHandle>> {
        Ok(None)
    }

    fn extra_time(&self) -> Duration {
        self.0.client.link.extra_time()
    }

    fn timeout_error(&self, op: Op, name: Option<&LockName>) -> Option<Error> {
        let link = &self.client().link;
        let Some(cause) = link.backend.timeout_cause() else {
            return (!link.is_used()).then(|| never_connected(op, name, &self.client().label));
        };
        let cause = if link.is_used() { cause.unknown() } else { cause.not_executed() };
        Some(self.client().error(op, name)(cause))
    }

    fn ledger(&self) -> Option<&dyn Ledger> {
        Some(self)
    }

    fn doctor(&self) -> Option<&dyn Doctor> {
        Some(self)
    }

    async fn close(&self) -> Result<()> {
        self.0.streams.close();
        self.client().link.close().await;
        Ok(())
    }
}

#[async_trait]
impl<B: Backend> Ledger for Adapter<B> {
    async fn mark(&self, marker: &Marker) -> Result<MarkerOutcome> {
        ledger::mark(self.client(), marker).await.map_err(self.ledger_error(Some(&marker.name)))
    }

    async fn make_room_for(&self, markers: &[Marker]) -> Result<()> {
        let name = markers.first().map(|marker| &marker.name);
        ledger::make_room(self.client(), markers).await.map_err(self.ledger_error(name))
    }

    async fn markers(&self, kind: MarkerKind, name: &LockName) -> Result<Vec<Marker>> {
        ledger::markers(self.client(), kind, name).await.map_err(self.ledger_error(Some(name)))
    }

    async fn unmark(&self, kind: MarkerKind, name: &LockName, key: &str) -> Result<bool> {
        ledger::unmark(self.client(), kind, name, key).await.map_err(self.ledger_error(Some(name)))
    }

    async fn record(&self, record: &Record) -> Result<RecordId> {
        history::append(self.client(), record).await.map_err(self.ledger_error(Some(&record.name)))
    }

    async fn records(
        &self,
        name: Option<&LockName>,
        after: RecordId,
        limit: usize,
    ) -> Result<Vec<(RecordId, Record)>> {
        let records = match name {
            Some(name) => history::read(self.client(), name, after, limit).await,
            None => self.0.scanner.all(self.client(), after, limit).await,
        };
        records.map_err(self.ledger_error(name))
    }

    async fn scan_records(&self, scan: &RecordScan) -> Result<RecordPage> {
        self.0.scanner.page(self.client(), scan).await.map_err(self.ledger_error(None))
    }

    fn sweeper(&self) -> Option<&dyn Sweeper> {
        Some(self)
    }
}

#[async_trait]
impl<B: Backend> Sweeper for Adapter<B> {
    fn needs_sweeping(&self) -> bool {
        true
    }

    async fn sweep(&self, from: &str, dry_run: bool) -> Result<Swept> {
        sweep::step(self.client(), from, dry_run).await.map_err(self.ledger_error(None))
    }

    async fn old_records(&self, age: Duration, from: &str) -> Result<(Vec<LockName>, Option<String>)> {
        sweep::old_records(self.client(), age, from).await.map_err(self.ledger_error(None))
    }

    async fn remove_records(&self, locks: &[(LockName, Duration)], dry_run: bool) -> Result<u64> {
        let mut removed = 0;
        for (name, age) in locks {
            removed += history::prune(self.client(), name, *age, dry_run)
                .await
                .map_err(self.ledger_error(Some(name)))?;
        }
        Ok(removed)
    }
}

#[async_trait]
impl<B: Backend> Doctor for Adapter<B> {
    async fn describe(&self) -> Result<String> {
        doctor::describe(self.client()).await.map_err(self.client().error(Op::Check, None))
    }

    async fn ping(&self) -> Result<Option<ServerTime>> {
        doctor::ping(self.client()).await.map(Some).map_err(self.client().error(Op::Check, None))
    }

    async fn checkup(&self) -> Vec<Check> {
        let (mut checks, history) = join(doctor::checkup(self.client()), scan::check(self.client())).await;
        checks.push(history);
        checks
    }

    async fn baseline(&self, name: &LockName) -> Result<Option<&'static str>> {
        doctor::create_and_delete(self.client(), name)
            .await
            .map_err(self.client().error(Op::Check, Some(name)))?;
        Ok(Some("create and delete"))
    }
}

impl<B: Backend> Clone for Adapter<B> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<B: Backend> fmt::Display for Adapter<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.client().label)
    }
}

impl<B: Backend> fmt::Debug for Adapter<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Adapter").field(&self.client().label).finish()
    }
}
