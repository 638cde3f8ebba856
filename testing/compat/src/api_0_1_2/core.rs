//! `leasehold_core`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::fmt::{Debug, Display};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::time::Duration;

use leasehold_core::wrapper::Wrapper;
use leasehold_core::{
    BatchResult, BootTime, Capabilities, Check, Claim, ClaimId, ClaimStatus, Clock, Code, Cursor, Direct,
    Doctor, Entry, Error, ErrorDetail, Ledger, LivenessHandle, LockName, MarkerKind, MemoryStore,
    Notification, OnResult, Op, Owner, Queue, Readiness, Record, Release, ReleaseMode, Renew, Renewal,
    Scheme, Snapshot, State, Store, StoreError, SuspectedLoss, Sweeper, Swept, Tombstones, WaiterRegistry,
    WaiterTag, Watch,
};

fn check_inconclusive(name: &'static str, error: &Error) -> Check { Check::inconclusive(name, error) }

fn clock_is_system(this: &Clock) -> bool { Clock::is_system(this) }

fn doctor_warnings<S: Doctor>(this: &S) -> Vec<Check> { Doctor::warnings(this) }

fn entry_has_expired(this: &Entry) -> bool { Entry::has_expired(this) }
fn entry_is_late(this: &Entry) -> bool { Entry::is_late(this) }

fn error_detail_variants(this: &ErrorDetail) {
    match this {
        ErrorDetail::TableLock => {}
        _ => {}
    }
}

fn ledger_sweeper<S: Ledger>(this: &S) -> Option<&dyn Sweeper> { Ledger::sweeper(this) }

fn marker_kind_variants(this: &MarkerKind) {
    match this {
        MarkerKind::Deadline => {}
        MarkerKind::Job => {}
        _ => {}
    }
}

implements!(MemoryStore: Sweeper);

fn queue_readiness(this: &Queue, now: BootTime, watch: Watch) -> Readiness { Queue::readiness(this, now, watch) }

const _: u16 = Record::MIN_PER_LOCK;

fn state_variants(this: &State) {
    match this {
        State::Stale { left } => { let _: &Duration = left; }
        _ => {}
    }
}

fn store_suspected_loss<S: Store>(this: &S) -> impl Future<Output = SuspectedLoss> + Send { Store::suspected_loss(this) }

fn store_error_with_message(this: StoreError, message: impl Into<String>) -> StoreError { StoreError::with_message(this, message) }

const _: Option<&dyn Sweeper> = None;
fn sweeper_supertraits<T: Sweeper>(value: T) -> impl Send + Sync { value }
struct MinimalSweeper;
#[async_trait::async_trait]
impl Sweeper for MinimalSweeper {
    async fn old_records(&self, _: Duration, _: &str) -> leasehold_core::Result<(Vec<LockName>, Option<String>)> { unreachable!() }
    async fn remove_records(&self, _: &[(LockName, Duration)], _: bool) -> leasehold_core::Result<u64> { unreachable!() }
}
struct FullSweeper;
#[async_trait::async_trait]
impl Sweeper for FullSweeper {
    fn needs_sweeping(&self) -> bool { unreachable!() }
    async fn sweep(&self, _: &str, _: bool) -> leasehold_core::Result<Swept> { unreachable!() }
    async fn old_records(&self, _: Duration, _: &str) -> leasehold_core::Result<(Vec<LockName>, Option<String>)> { unreachable!() }
    async fn remove_records(&self, _: &[(LockName, Duration)], _: bool) -> leasehold_core::Result<u64> { unreachable!() }
}

fn swept_field_examined(this: &Swept) { let _: &u64 = &this.examined; }
fn swept_field_removed(this: &Swept) { let _: &u64 = &this.removed; }
fn swept_field_next(this: &Swept) { let _: &Option<String> = &this.next; }
fn swept_new(examined: u64, removed: u64, next: Option<String>) -> Swept { Swept::new(examined, removed, next) }
implements!(Swept: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Default + PartialEq + Eq);

fn tombstones_insert(this: &mut Tombstones, id: ClaimId, until: BootTime) { Tombstones::insert(this, id, until) }

fn waiter_registry_notify(this: &WaiterRegistry, tag: WaiterTag, notification: Notification) { WaiterRegistry::notify(this, tag, notification) }
fn waiter_registry_notify_all(this: &WaiterRegistry) { WaiterRegistry::notify_all(this) }

fn wrapper_supertraits<T: Wrapper>(value: T) -> impl Debug + Display + Send + Sync + 'static { value }
#[derive(Debug)]
struct MinimalWrapper;
impl Display for MinimalWrapper { fn fmt(&self, _: &mut std::fmt::Formatter<'_>) -> std::fmt::Result { unreachable!() } }
#[async_trait::async_trait]
impl Wrapper for MinimalWrapper {
    fn inner(&self) -> &dyn Store { unreachable!() }
}
#[derive(Debug)]
struct FullWrapper;
impl Display for FullWrapper { fn fmt(&self, _: &mut std::fmt::Formatter<'_>) -> std::fmt::Result { unreachable!() } }
#[async_trait::async_trait]
impl Wrapper for FullWrapper {
    fn inner(&self) -> &dyn Store { unreachable!() }
    async fn around<T: Send>(&self, _: Op, _: Option<&LockName>, _: impl Future<Output = leasehold_core::Result<T>> + Send) -> leasehold_core::Result<T> { unreachable!() }
    fn capabilities(&self) -> Capabilities { unreachable!() }
    fn limiting_option(&self) -> Option<&str> { unreachable!() }
    async fn claim(&self, _: &Claim) -> leasehold_core::Result<ClaimStatus> { unreachable!() }
    async fn claim_with_allowance(&self, _: &Claim, _: Duration) -> leasehold_core::Result<ClaimStatus> { unreachable!() }
    async fn claim_fresh(&self, _: &[Claim], _: OnResult<'_, ClaimStatus>) { unreachable!() }
    async fn persist(&self, _: &Claim) -> leasehold_core::Result<()> { unreachable!() }
    async fn claim_all(&self, _: &[Claim]) -> leasehold_core::Result<BatchResult> { unreachable!() }
    async fn changed(&self, _: &LockName, _: &Cursor) -> leasehold_core::Result<()> { unreachable!() }
    async fn renew(&self, _: &[Renew]) -> Vec<leasehold_core::Result<Renewal>> { unreachable!() }
    async fn release(&self, _: &LockName, _: ClaimId, _: ReleaseMode) -> leasehold_core::Result<Release> { unreachable!() }
    async fn release_settled(&self, _: &[(LockName, ClaimId)], _: OnResult<'_, Release>) { unreachable!() }
    fn direct(&self) -> Option<&dyn Direct> { unreachable!() }
    async fn end_cooldown(&self, _: &LockName, _: &Owner) -> leasehold_core::Result<bool> { unreachable!() }
    async fn inspect(&self, _: &LockName) -> leasehold_core::Result<Snapshot> { unreachable!() }
    async fn list(&self, _: &str, _: Option<&LockName>) -> leasehold_core::Result<Vec<LockName>> { unreachable!() }
    async fn scan(&self, _: &str, _: Option<&Cursor>) -> leasehold_core::Result<(Vec<LockName>, Option<Cursor>)> { unreachable!() }
    async fn anchor(&self) -> leasehold_core::Result<Option<LivenessHandle>> { unreachable!() }
    fn extra_time(&self) -> Duration { unreachable!() }
    fn timeout_error(&self, _: Op, _: Option<&LockName>) -> Option<Error> { unreachable!() }
    fn ledger(&self) -> Option<&dyn Ledger> { unreachable!() }
    async fn suspected_loss(&self) -> SuspectedLoss { unreachable!() }
    fn doctor(&self) -> Option<&dyn Doctor> { unreachable!() }
    async fn close(&self) -> leasehold_core::Result<()> { unreachable!() }
}

fn every_wrapper_is_a_store<T: Wrapper>(value: T) -> impl Store { value }

#[cfg(unix)]
same_type!(LivenessHandle, std::os::fd::OwnedFd);

const _: Code = Code::SECOND_PATH;
const _: Code = Code::WEAK_TLS;
const _: Code = Code::TIME_ZONE;

const _: Scheme = Scheme::Kubernetes;
const _: Scheme = Scheme::Mongodb;
const _: Scheme = Scheme::MongodbSrv;
