//! `leasehold_core`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::fmt::{Debug, Display};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

use leasehold_core::wrapper::Wrapper;
use leasehold_core::{
    BatchResult, Capabilities, Check, Claim, ClaimId, ClaimStatus, Code, Counter, Cursor, Doctor, Ledger,
    LivenessHandle, LockName, Marker, MarkerKind, MarkerOutcome, Moment, Queue, Record, RecordId, RecordPage,
    RecordScan, Rejection, Release, ReleaseMode, Renew, Renewal, ServerTime, Snapshot, State, Store,
    SuspectedLoss, Sweeper,
};

const _: Code = Code::FINGERPRINT;
const _: Code = Code::NO_RESULT;

#[derive(Debug)]
struct FullDoctor;
#[async_trait::async_trait]
impl Doctor for FullDoctor {
    async fn greet(&self) -> leasehold_core::Result<String> { unreachable!() }
    async fn ping(&self) -> leasehold_core::Result<Option<ServerTime>> { unreachable!() }
    async fn checkup(&self) -> Vec<Check> { unreachable!() }
    async fn bare(&self, _: &LockName) -> leasehold_core::Result<Option<&'static str>> { unreachable!() }
    fn warnings(&self) -> Vec<Check> { unreachable!() }
}

fn ledger_make_room_for<'a, S: Ledger>(this: &'a S, markers: &'a [Marker]) -> impl Future<Output = leasehold_core::Result<()>> + Send { Ledger::make_room_for(this, markers) }
fn ledger_marks_with_key<'a, S: Ledger>(this: &'a S, kind: MarkerKind, name: &'a LockName, key: &'a str) -> impl Future<Output = leasehold_core::Result<Vec<Marker>>> + Send { Ledger::marks_with_key(this, kind, name, key) }
fn ledger_scan_records<'a, S: Ledger>(this: &'a S, scan: &'a RecordScan) -> impl Future<Output = leasehold_core::Result<RecordPage>> + Send { Ledger::scan_records(this, scan) }
fn ledger_may_have_unlisted_jobs<S: Ledger>(this: &S) -> bool { Ledger::may_have_unlisted_jobs(this) }
#[derive(Debug)]
struct FullLedger;
#[async_trait::async_trait]
impl Ledger for FullLedger {
    async fn mark(&self, _: &Marker) -> leasehold_core::Result<MarkerOutcome> { unreachable!() }
    async fn marks(&self, _: MarkerKind, _: &LockName) -> leasehold_core::Result<Vec<Marker>> { unreachable!() }
    async fn unmark(&self, _: MarkerKind, _: &LockName, _: &str) -> leasehold_core::Result<bool> { unreachable!() }
    async fn record(&self, _: &Record) -> leasehold_core::Result<RecordId> { unreachable!() }
    async fn records(&self, _: Option<&LockName>, _: RecordId, _: usize) -> leasehold_core::Result<Vec<(RecordId, Record)>> { unreachable!() }
    async fn make_room_for(&self, _: &[Marker]) -> leasehold_core::Result<()> { unreachable!() }
    async fn marks_with_key(&self, _: MarkerKind, _: &LockName, _: &str) -> leasehold_core::Result<Vec<Marker>> { unreachable!() }
    async fn scan_records(&self, _: &RecordScan) -> leasehold_core::Result<RecordPage> { unreachable!() }
    fn may_have_unlisted_jobs(&self) -> bool { unreachable!() }
    fn sweeper(&self) -> Option<&dyn Sweeper> { unreachable!() }
}

fn queue_claim_when_woken(this: &mut Queue, at: Moment, claim: &Claim, counter: &mut Counter, life: Option<Arc<str>>) -> std::result::Result<State, Rejection> { Queue::claim_when_woken(this, at, claim, counter, life) }

fn record_page_literal(records: Vec<(RecordId, Record)>, next: Option<String>) -> RecordPage { RecordPage { records, next } }
implements!(RecordPage: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Default);

fn record_scan_field_prefix(this: &RecordScan) { let _: &String = &this.prefix; }
fn record_scan_field_after(this: &RecordScan) { let _: &RecordId = &this.after; }
fn record_scan_field_limit(this: &RecordScan) { let _: &usize = &this.limit; }
fn record_scan_field_from(this: &RecordScan) { let _: &Option<String> = &this.from; }
fn record_scan_new(prefix: impl Into<String>, after: RecordId, limit: usize) -> RecordScan { RecordScan::new(prefix, after, limit) }
fn record_scan_advance(this: &mut RecordScan, page: RecordPage, found: &mut Vec<(RecordId, Record)>) -> bool { RecordScan::advance(this, page, found) }
implements!(RecordScan: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone);

fn store_claim_when_woken<'a, S: Store>(this: &'a S, claim: &'a Claim) -> impl Future<Output = leasehold_core::Result<ClaimStatus>> + Send { Store::claim_when_woken(this, claim) }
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
    async fn claim_when_woken(&self, _: &Claim) -> leasehold_core::Result<ClaimStatus> { unreachable!() }
    async fn suspected_loss(&self) -> SuspectedLoss { unreachable!() }
}

fn wrapper_claim_when_woken<'a, S: Wrapper>(this: &'a S, claim: &'a Claim) -> impl Future<Output = leasehold_core::Result<ClaimStatus>> + Send { Wrapper::claim_when_woken(this, claim) }
#[derive(Debug)]
struct FullWrapper;
impl Display for FullWrapper { fn fmt(&self, _: &mut std::fmt::Formatter<'_>) -> std::fmt::Result { unreachable!() } }
#[async_trait::async_trait]
impl Wrapper for FullWrapper {
    fn inner(&self) -> &dyn Store { unreachable!() }
    async fn claim_when_woken(&self, _: &Claim) -> leasehold_core::Result<ClaimStatus> { unreachable!() }
}
