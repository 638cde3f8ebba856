//! `leasehold_core`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::fmt::{Debug, Display};
use std::os::fd::OwnedFd;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{
    Backoff, BatchResult, Capabilities, Check, Claim, ClaimId, ClaimStatus, Code, Counter, Cursor, Direct,
    DirectReply, Doctor, Error, ErrorDetail, Grant, Ledger, LockName, Marker, MarkerKind, MarkerOutcome,
    Moment, Note, NoteError, OnResult, Op, Owner, Queue, Record, RecordId, Rejection, Release, ReleaseMode,
    Renew, Renewal, RoundTrip, ServerTime, Snapshot, State, Store, StoreError, StoreUrl, SuspectedLoss,
    Unsupported,
};

const fn backoff_new(first: Duration, max: Duration) -> Backoff { Backoff::new(first, max) }
const fn backoff_with_jitter(this: Backoff, fraction: f64) -> Backoff { Backoff::with_jitter(this, fraction) }
fn backoff_delay(this: &Backoff, retries: u32) -> Duration { Backoff::delay(this, retries) }
fn backoff_next_delay(this: &mut Backoff) -> Duration { Backoff::next_delay(this) }
const fn backoff_reset(this: &mut Backoff) { Backoff::reset(this) }
implements!(Backoff: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy);

fn check_field_skipped(this: &Check) { let _: &bool = &this.skipped; }
fn check_skipped(name: &'static str, message: impl Into<String>) -> Check { Check::skipped(name, message) }

const _: Code = Code::REQUEST;
const _: Code = Code::FORBIDDEN;
const _: Code = Code::LIMIT;

const _: Option<&dyn Direct> = None;
fn direct_supertraits<T: Direct>(value: T) -> impl Send + Sync { value }
struct MinimalDirect;
impl Direct for MinimalDirect {
    fn claim(&self, _: &Claim, _: Duration) -> Option<leasehold_core::Result<(Grant, ServerTime)>> { unreachable!() }
    fn release(&self, _: &LockName, _: ClaimId, _: Duration) -> Option<leasehold_core::Result<Release>> { unreachable!() }
}
struct FullDirect;
impl Direct for FullDirect {
    fn claim(&self, _: &Claim, _: Duration) -> Option<leasehold_core::Result<(Grant, ServerTime)>> { unreachable!() }
    fn release(&self, _: &LockName, _: ClaimId, _: Duration) -> Option<leasehold_core::Result<Release>> { unreachable!() }
    fn start_claim(&self, _: &Claim) -> Option<DirectReply<(Grant, ServerTime)>> { unreachable!() }
    fn start_release(&self, _: &LockName, _: ClaimId) -> Option<DirectReply<Release>> { unreachable!() }
}

fn direct_reply_alias<T>(same: leasehold_core::DirectReply<T>) -> Pin<Box<dyn Future<Output = Option<leasehold_core::Result<T>>> + Send>> { same }

fn error_detail(this: &Error) -> Option<&ErrorDetail> { Error::detail(this) }
fn error_is_server_full(this: &Error) -> bool { Error::is_server_full(this) }

fn error_detail_variants(this: &ErrorDetail) {
    match this {
        ErrorDetail::Connection { reason } => { let _: &String = reason; }
        ErrorDetail::RestartDelay { left } => { let _: &Duration = left; }
        ErrorDetail::NoMajority { summary, nodes } => { let _: &String = summary; let _: &Vec<String> = nodes; }
        ErrorDetail::MissedNodes => {}
        ErrorDetail::Unreleased => {}
        _ => {}
    }
}
implements!(ErrorDetail: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq);

struct FullLedger;
#[async_trait::async_trait]
impl Ledger for FullLedger {
    async fn eviction_policy(&self) -> Option<String> { unreachable!() }
    async fn mark(&self, _: &Marker) -> leasehold_core::Result<MarkerOutcome> { unreachable!() }
    async fn marks(&self, _: MarkerKind, _: &LockName) -> leasehold_core::Result<Vec<Marker>> { unreachable!() }
    async fn record(&self, _: &Record) -> leasehold_core::Result<RecordId> { unreachable!() }
    async fn records(&self, _: Option<&LockName>, _: RecordId, _: usize) -> leasehold_core::Result<Vec<(RecordId, Record)>> { unreachable!() }
    async fn unmark(&self, _: MarkerKind, _: &LockName, _: &str) -> leasehold_core::Result<bool> { unreachable!() }
}

const _: &str = Marker::PAUSES;

const _: usize = Note::MAX_BYTES;
fn note_parse(text: &str) -> Result<Note, NoteError> { Note::parse(text) }

fn on_result_alias<'a, T>(same: leasehold_core::OnResult<'a, T>) -> &'a (dyn Fn(usize, leasehold_core::Result<T>) + Sync) { same }

fn queue_claim_with_allowance(this: &mut Queue, at: Moment, claim: &Claim, allowance: Duration, counter: &mut Counter, life: Option<Arc<str>>) -> Result<State, Rejection> { Queue::claim_with_allowance(this, at, claim, allowance, counter, life) }
fn queue_end_cooldown(this: &mut Queue, by: &Owner) -> bool { Queue::end_cooldown(this, by) }

const _: u16 = Record::MAX_PER_LOCK;

fn round_trip_record(this: &RoundTrip, took: Duration) { RoundTrip::record(this, took) }
fn round_trip_get(this: &RoundTrip) -> Duration { RoundTrip::get(this) }
fn round_trip_extra_time(this: &RoundTrip) -> Duration { RoundTrip::extra_time(this) }
implements!(RoundTrip: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Default);

#[derive(Debug)]
struct FullStore;
impl Display for FullStore { fn fmt(&self, _: &mut std::fmt::Formatter<'_>) -> std::fmt::Result { unreachable!() } }
#[async_trait::async_trait]
impl Store for FullStore {
    async fn anchor(&self) -> leasehold_core::Result<Option<OwnedFd>> { unreachable!() }
    async fn changed(&self, _: &LockName, _: &Cursor) -> leasehold_core::Result<()> { unreachable!() }
    async fn claim(&self, _: &Claim) -> leasehold_core::Result<ClaimStatus> { unreachable!() }
    async fn claim_all(&self, _: &[Claim]) -> leasehold_core::Result<BatchResult> { unreachable!() }
    async fn claim_fresh(&self, _: &[Claim], _: OnResult<'_, ClaimStatus>) { unreachable!() }
    async fn claim_with_allowance(&self, _: &Claim, _: Duration) -> leasehold_core::Result<ClaimStatus> { unreachable!() }
    async fn close(&self) -> leasehold_core::Result<()> { unreachable!() }
    async fn doubt(&self) -> SuspectedLoss { unreachable!() }
    async fn end_cooldown(&self, _: &LockName, _: &Owner) -> leasehold_core::Result<bool> { unreachable!() }
    async fn inspect(&self, _: &LockName) -> leasehold_core::Result<Snapshot> { unreachable!() }
    async fn list(&self, _: &str, _: Option<&LockName>) -> leasehold_core::Result<Vec<LockName>> { unreachable!() }
    async fn persist(&self, _: &Claim) -> leasehold_core::Result<()> { unreachable!() }
    async fn release(&self, _: &LockName, _: ClaimId, _: ReleaseMode) -> leasehold_core::Result<Release> { unreachable!() }
    async fn release_settled(&self, _: &[(LockName, ClaimId)], _: OnResult<'_, Release>) { unreachable!() }
    async fn renew(&self, _: &[Renew]) -> Vec<leasehold_core::Result<Renewal>> { unreachable!() }
    async fn scan(&self, _: &str, _: Option<&Cursor>) -> leasehold_core::Result<(Vec<LockName>, Option<Cursor>)> { unreachable!() }
    fn capabilities(&self) -> Capabilities { unreachable!() }
    fn direct(&self) -> Option<&dyn Direct> { unreachable!() }
    fn doctor(&self) -> Option<&dyn Doctor> { unreachable!() }
    fn extra_time(&self) -> Duration { unreachable!() }
    fn ledger(&self) -> Option<&dyn Ledger> { unreachable!() }
    fn limiting_option(&self) -> Option<&str> { unreachable!() }
    fn timeout_error(&self, _: Op, _: Option<&LockName>) -> Option<Error> { unreachable!() }
}

fn store_error_field_detail(this: &StoreError) { let _: &Option<ErrorDetail> = &this.detail; }
fn store_error_detail(this: StoreError, detail: ErrorDetail) -> StoreError { StoreError::detail(this, detail) }

fn store_url_has_secret(this: &StoreUrl) -> bool { StoreUrl::has_secret(this) }
fn store_url_without_secrets(this: &StoreUrl) -> String { StoreUrl::without_secrets(this) }

fn unsupported_with_option(this: Unsupported, option: &str) -> Unsupported { Unsupported::with_option(this, option) }

fn redact(text: &str) -> String { leasehold_core::redact(text) }
