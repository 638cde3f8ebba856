//! `leasehold_core`, and the stores that implement its new traits.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::fmt::{Debug, Display};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::time::Duration;

use leasehold_core::wrapper::Wrapper;
use leasehold_core::{
    BatchResult, Busy, Capabilities, Claim, ClaimId, ClaimStatus, Code, Combined, Cursor, ErrorDetail, Ledger,
    LivenessHandle, LockName, Marker, MarkerKind, MarkerOutcome, MarkerTransactions, Record, RecordId, Release,
    ReleaseMode, Removal, Renew, Renewal, Snapshot, Store, UnlessMarked,
};

fn busy_field_is_open_transaction(this: &Busy) { let _: &bool = &this.is_open_transaction; }

const _: Code = Code::DATABASE;
const _: Code = Code::STALE_SNAPSHOT;

fn combined_supertraits<T: Combined>(value: T) -> impl Send + Sync { value }
fn combined_claim_unless_marked<'a>(this: &'a dyn Combined, claim: &'a Claim, marker: &'a Marker) -> impl Future<Output = leasehold_core::Result<UnlessMarked>> + Send { Combined::claim_unless_marked(this, claim, marker) }
fn combined_mark_and_release<'a>(this: &'a dyn Combined, marker: &'a Marker, id: ClaimId) -> impl Future<Output = leasehold_core::Result<(MarkerOutcome, bool)>> + Send { Combined::mark_and_release(this, marker, id) }
struct MinimalCombined;
#[async_trait::async_trait]
impl Combined for MinimalCombined {
    async fn claim_unless_marked(&self, _: &Claim, _: &Marker) -> leasehold_core::Result<UnlessMarked> { unreachable!() }
    async fn mark_and_release(&self, _: &Marker, _: ClaimId) -> leasehold_core::Result<(MarkerOutcome, bool)> { unreachable!() }
}

fn error_detail_variants() -> ErrorDetail { ErrorDetail::RowLock }

fn ledger_transactions<S: Ledger>(this: &S) -> Option<&dyn MarkerTransactions> { Ledger::transactions(this) }
#[derive(Debug)]
struct FullLedger;
#[async_trait::async_trait]
impl Ledger for FullLedger {
    async fn mark(&self, _: &Marker) -> leasehold_core::Result<MarkerOutcome> { unreachable!() }
    async fn marks(&self, _: MarkerKind, _: &LockName) -> leasehold_core::Result<Vec<Marker>> { unreachable!() }
    async fn unmark(&self, _: MarkerKind, _: &LockName, _: &str) -> leasehold_core::Result<bool> { unreachable!() }
    async fn record(&self, _: &Record) -> leasehold_core::Result<RecordId> { unreachable!() }
    async fn records(&self, _: Option<&LockName>, _: RecordId, _: usize) -> leasehold_core::Result<Vec<(RecordId, Record)>> { unreachable!() }
    fn transactions(&self) -> Option<&dyn MarkerTransactions> { unreachable!() }
}

fn marker_transactions_supertraits<T: MarkerTransactions>(value: T) -> impl Send + Sync { value }
fn marker_transactions_change_markers<'a>(this: &'a dyn MarkerTransactions, removals: &'a [Removal], markers: &'a [Marker]) -> impl Future<Output = leasehold_core::Result<Vec<MarkerOutcome>>> + Send { MarkerTransactions::change_markers(this, removals, markers) }
struct MinimalMarkerTransactions;
#[async_trait::async_trait]
impl MarkerTransactions for MinimalMarkerTransactions {
    async fn change_markers(&self, _: &[Removal], _: &[Marker]) -> leasehold_core::Result<Vec<MarkerOutcome>> { unreachable!() }
}

fn removal_fields(this: Removal) -> (MarkerKind, LockName, String, Option<String>) { (this.kind, this.name, this.key, this.text) }
fn removal_of_key(kind: MarkerKind, name: LockName, key: String) -> Removal { Removal::of_key(kind, name, key) }
fn removal_of_marker(marker: Marker) -> Removal { Removal::of_marker(marker) }
implements!(Removal: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq);

fn store_failover_ttl<S: Store>(this: &S) -> Option<Duration> { Store::failover_ttl(this) }
fn store_combined<S: Store>(this: &S) -> Option<&dyn Combined> { Store::combined(this) }
#[derive(Debug)]
struct FullStore;
impl Display for FullStore { fn fmt(&self, _: &mut std::fmt::Formatter<'_>) -> std::fmt::Result { unreachable!() } }
#[async_trait::async_trait]
impl Store for FullStore {
    fn capabilities(&self) -> Capabilities { unreachable!() }
    async fn claim(&self, _: &Claim) -> leasehold_core::Result<ClaimStatus> { unreachable!() }
    async fn claim_all(&self, _: &[Claim]) -> leasehold_core::Result<BatchResult> { unreachable!() }
    async fn changed(&self, _: &LockName, _: &Cursor) -> leasehold_core::Result<()> { unreachable!() }
    async fn renew(&self, _: &[Renew]) -> Vec<leasehold_core::Result<Renewal>> { unreachable!() }
    async fn release(&self, _: &LockName, _: ClaimId, _: ReleaseMode) -> leasehold_core::Result<Release> { unreachable!() }
    async fn inspect(&self, _: &LockName) -> leasehold_core::Result<Snapshot> { unreachable!() }
    async fn list(&self, _: &str, _: Option<&LockName>) -> leasehold_core::Result<Vec<LockName>> { unreachable!() }
    async fn anchor(&self) -> leasehold_core::Result<Option<LivenessHandle>> { unreachable!() }
    fn ledger(&self) -> Option<&dyn Ledger> { unreachable!() }
    async fn close(&self) -> leasehold_core::Result<()> { unreachable!() }
    fn failover_ttl(&self) -> Option<Duration> { unreachable!() }
    fn combined(&self) -> Option<&dyn Combined> { unreachable!() }
}

fn unless_marked_variants(status: ClaimStatus, marker: Box<Marker>) -> [UnlessMarked; 3] { [UnlessMarked::Granted(status), UnlessMarked::Marked(marker), UnlessMarked::Declined] }
implements!(UnlessMarked: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone);

fn wrapper_failover_ttl<S: Wrapper>(this: &S) -> Option<Duration> { Wrapper::failover_ttl(this) }
#[derive(Debug)]
struct FullWrapper;
impl Display for FullWrapper { fn fmt(&self, _: &mut std::fmt::Formatter<'_>) -> std::fmt::Result { unreachable!() } }
#[async_trait::async_trait]
impl Wrapper for FullWrapper {
    fn inner(&self) -> &dyn Store { unreachable!() }
    fn failover_ttl(&self) -> Option<Duration> { unreachable!() }
}

fn sql_store_combines<D: leasehold_sql::Database>(this: leasehold_sql::SqlStore<D>) -> impl Combined + MarkerTransactions { this }
implements!(leasehold_sqlite::SqliteStore: Combined + MarkerTransactions);
