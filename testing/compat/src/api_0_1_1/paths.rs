//! New names and paths of items that are pinned under another.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::path::Path;
use std::time::Duration;

use leasehold::Leasehold;
use leasehold_conformance::direct::RequestCounts;
use leasehold_core::quorum::{RenewalOutcome, RenewalVote};
use leasehold_core::{Claim, Cursor, LockMode, Release, Renewal, Store, Token, Verdict};
use leasehold_history::{FileError, Record, Report};
use leasehold_witness::BoxError;
use leasehold_witness::contender::ContenderArgs;
use leasehold_witness::contention::{ContentionResult, ContentionTest};

same_type!(leasehold::Backoff, leasehold_core::Backoff);
same_type!(leasehold::Baseline, leasehold::Bare);
same_type!(leasehold::Cooldown, leasehold_core::Closure);
same_type!(leasehold::DeadlockedWaiter, leasehold::Stuck);
same_type!(leasehold::ErrorDetail, leasehold_core::ErrorDetail);
same_type!(leasehold::FailOpenLock, leasehold::OpenLock);
same_type!(leasehold::FailOpenRun, leasehold::OpenRun);
same_type!(leasehold::FallbackLease, leasehold::Backed);
same_type!(leasehold::FallbackLock, leasehold::BackedLock);
same_type!(leasehold::LockMode, leasehold_core::Share);
same_type!(leasehold::LockModeSupport, leasehold_core::Shares);
same_type!(leasehold::LockPair, leasehold::Both);
same_type!(leasehold::Marker, leasehold_core::Mark);
same_type!(leasehold::MarkerKind, leasehold_core::MarkKind);
same_type!(leasehold::MarkerOutcome, leasehold_core::MarkOutcome);
same_type!(leasehold::StopDeadlines, leasehold_core::Timetable);
same_type!(leasehold::TokenSource, leasehold_core::Minting);
same_type!(leasehold::backend::BatchResult, leasehold_core::Together);
same_type!(leasehold::backend::Capabilities, leasehold_core::Capabilities);
same_type!(leasehold::backend::Check, leasehold_core::Check);
same_type!(leasehold::backend::Claim, leasehold_core::Claim);
same_type!(leasehold::backend::ClaimId, leasehold_core::ClaimId);
same_type!(leasehold::backend::ClaimStatus, leasehold_core::Standing);
same_type!(leasehold::backend::Cooldown, leasehold_core::Closure);
same_type!(leasehold::backend::Cursor, leasehold_core::Cursor);
same_type!(dyn leasehold::backend::Direct, dyn leasehold_core::Direct);
same_type!(leasehold::backend::DirectReply<u8>, leasehold_core::DirectReply<u8>);
same_type!(dyn leasehold::backend::Doctor, dyn leasehold_core::Doctor);
same_type!(leasehold::backend::Entry, leasehold_core::Entry);
same_type!(leasehold::backend::Expiry, leasehold_core::Expiry);
same_type!(leasehold::backend::Fencing, leasehold_core::Fencing);
same_type!(leasehold::backend::Grant, leasehold_core::Grant);
same_type!(dyn leasehold::backend::Ledger, dyn leasehold_core::Ledger);
same_type!(leasehold::backend::LockDelay, leasehold_core::Aftermath);
same_type!(leasehold::backend::LockMode, leasehold_core::Share);
same_type!(leasehold::backend::LockModeSupport, leasehold_core::Shares);
same_type!(leasehold::backend::LockName, leasehold_core::LockName);
same_type!(leasehold::backend::Moment, leasehold_core::Moment);
same_type!(leasehold::backend::OnResult<'static, u8>, leasehold_core::OnResult<'static, u8>);
same_type!(leasehold::backend::Owner, leasehold_core::Owner);
same_type!(leasehold::backend::Queue, leasehold_core::Line);
same_type!(leasehold::backend::QueuePolicy, leasehold_core::Turn);
same_type!(leasehold::backend::Queueing, leasehold_core::Queueing);
same_type!(leasehold::backend::Reach, leasehold_core::Reach);
same_type!(leasehold::backend::Release, leasehold_core::Release);
same_type!(leasehold::backend::ReleaseMode, leasehold_core::Leave);
same_type!(leasehold::backend::Renew, leasehold_core::Renew);
same_type!(leasehold::backend::Renewal, leasehold_core::Renewal);
const _: Duration = leasehold::backend::SHORT_GRANT;
same_type!(leasehold::backend::ServerTime, leasehold_core::ServerTime);
same_type!(leasehold::backend::Snapshot, leasehold_core::Snapshot);
same_type!(leasehold::backend::State, leasehold_core::State);
same_type!(dyn leasehold::backend::Store, dyn leasehold_core::Store);
same_type!(leasehold::backend::SuspectedLoss, leasehold_core::Doubt);
const _: Duration = leasehold::backend::TOMBSTONE_TTL;
same_type!(leasehold::backend::Tenure, leasehold_core::Tenure);
same_type!(leasehold::backend::Token, leasehold_core::Token);
same_type!(leasehold::backend::TokenSource, leasehold_core::Minting);
same_type!(leasehold::backend::Verdict, leasehold_core::Verdict);
const _: Duration = leasehold::backend::WAITER_TTL;
same_type!(leasehold::backend::Wake, leasehold_core::Wake);
fn leasehold_backend_admit(ahead: &[LockMode], mine: LockMode) -> Verdict { leasehold::backend::admit(ahead, mine) }
#[expect(unused_imports, reason = "it pins the path")]
use leasehold::backend::async_trait as _;
same_type!(leasehold::blocking::FailOpenLock, leasehold::blocking::OpenLock);
same_type!(leasehold::blocking::FallbackLease, leasehold::blocking::Backed);
same_type!(leasehold::blocking::FallbackLock, leasehold::blocking::BackedLock);
same_type!(leasehold::blocking::LockPair, leasehold::blocking::Both);
fn leasehold_config_redact(text: &str) -> String { leasehold::config::redact(text) }
const _: u8 = leasehold_conformance::CLAUSES;
same_type!(leasehold_conformance::EventKind, leasehold_conformance::Happened);
same_type!(leasehold_conformance::FaultRates, leasehold_conformance::Odds);
same_type!(leasehold_conformance::InjectedFault, leasehold_conformance::Mishap);
same_type!(leasehold_conformance::MinActivity, leasehold_conformance::Least);
fn leasehold_conformance_corpus_check(target: &str, property: fn(&[u8])) { leasehold_conformance::corpus::check(target, property) }
same_type!(leasehold_conformance::direct::RequestCounts, leasehold_conformance::by_hand::Asked);
const _: Duration = leasehold_conformance::direct::TIMEOUT;
fn leasehold_conformance_direct_claim(name: &str) -> Claim { leasehold_conformance::direct::claim(name) }
fn leasehold_conformance_direct_count_queue_requests(stores: [&dyn Store; 2], waiters: usize, share: LockMode, on_queued: impl FnOnce()) -> impl Future<Output = RequestCounts> { leasehold_conformance::direct::count_queue_requests(stores, waiters, share, on_queued) }
fn leasehold_conformance_direct_count_queue_requests_is_send(stores: [&dyn Store; 2], waiters: usize, share: LockMode, on_queued: impl FnOnce() + Send + Sync) -> impl Future<Output = RequestCounts> + Send { leasehold_conformance::direct::count_queue_requests(stores, waiters, share, on_queued) }
fn leasehold_conformance_direct_end(store: &dyn Store, claim: &Claim) -> impl Future<Output = Release> + Send { leasehold_conformance::direct::end(store, claim) }
fn leasehold_conformance_direct_granted(store: &dyn Store, claim: &Claim) -> impl Future<Output = Token> + Send { leasehold_conformance::direct::granted(store, claim) }
fn leasehold_conformance_direct_renewed(store: &dyn Store, claim: &Claim, token: Token) -> impl Future<Output = leasehold_core::Result<Renewal>> + Send { leasehold_conformance::direct::renewed(store, claim, token) }
fn leasehold_conformance_direct_soon<T>(what: &str, future: impl Future<Output = T>) -> impl Future<Output = T> { leasehold_conformance::direct::soon(what, future) }
fn leasehold_conformance_direct_soon_is_send<T: Send>(what: &str, future: impl Future<Output = T> + Send + Sync) -> impl Future<Output = T> + Send { leasehold_conformance::direct::soon(what, future) }
fn leasehold_conformance_direct_waits(store: &dyn Store, claim: &Claim) -> impl Future<Output = Cursor> + Send { leasehold_conformance::direct::waits(store, claim) }
same_type!(leasehold_core::BatchResult, leasehold_core::Together);
same_type!(leasehold_core::BatchState, leasehold_core::Joint);
same_type!(leasehold_core::ClaimStatus, leasehold_core::Standing);
same_type!(leasehold_core::Cooldown, leasehold_core::Closure);
same_type!(leasehold_core::LockDelay, leasehold_core::Aftermath);
same_type!(leasehold_core::LockMode, leasehold_core::Share);
same_type!(leasehold_core::LockModeError, leasehold_core::ShareError);
same_type!(leasehold_core::LockModeSupport, leasehold_core::Shares);
const _: Duration = leasehold_core::MAX_DURATION;
const _: Duration = leasehold_core::MAX_HANDOFF_TIME;
same_type!(leasehold_core::Marker, leasehold_core::Mark);
same_type!(leasehold_core::MarkerKind, leasehold_core::MarkKind);
same_type!(leasehold_core::MarkerOutcome, leasehold_core::MarkOutcome);
same_type!(leasehold_core::Notification, leasehold_core::Word);
same_type!(leasehold_core::NotificationCounts, leasehold_core::Told);
same_type!(leasehold_core::Queue, leasehold_core::Line);
same_type!(leasehold_core::QueueEntry, leasehold_core::Member);
same_type!(leasehold_core::QueuePolicy, leasehold_core::Turn);
same_type!(leasehold_core::Readiness, leasehold_core::Ruling);
same_type!(leasehold_core::Rejection, leasehold_core::Overruled);
same_type!(leasehold_core::ReleaseMode, leasehold_core::Leave);
same_type!(leasehold_core::StopDeadlines, leasehold_core::Timetable);
same_type!(leasehold_core::StoredCooldown, leasehold_core::Shut);
same_type!(leasehold_core::Subscription, leasehold_core::Listening);
same_type!(leasehold_core::SuspectedLoss, leasehold_core::Doubt);
const _: Duration = leasehold_core::TOMBSTONE_TTL;
same_type!(leasehold_core::TokenSource, leasehold_core::Minting);
const _: Duration = leasehold_core::WAITER_TTL;
same_type!(leasehold_core::WaiterRegistry, leasehold_core::Waits);
same_type!(leasehold_core::WaiterTag, leasehold_core::Called);
fn leasehold_core_encoding_read(line: &[u8]) -> Option<Vec<String>> { leasehold_core::encoding::read(line) }
fn leasehold_core_encoding_write(fields: &[&str]) -> Vec<u8> { leasehold_core::encoding::write(fields) }
same_type!(leasehold_core::quorum::RenewalOutcome, leasehold_core::quorum::Upshot);
same_type!(leasehold_core::quorum::RenewalVote, leasehold_core::quorum::Word);
fn leasehold_core_quorum_renewal_outcome(nodes: usize, votes: &[RenewalVote]) -> RenewalOutcome { leasehold_core::quorum::renewal_outcome(nodes, votes) }
same_type!(leasehold_history::Check<u8>, leasehold_conformance::Check<u8>);
same_type!(leasehold_history::ClaimKey, leasehold_conformance::ClaimKey);
same_type!(leasehold_history::EventKind, leasehold_conformance::Happened);
same_type!(leasehold_history::Failure, leasehold_conformance::Failure);
same_type!(leasehold_history::FaultKind, leasehold_conformance::FaultKind);
same_type!(leasehold_history::FileError, leasehold_conformance::FileError);
same_type!(leasehold_history::HistoryWriter, leasehold_conformance::HistoryWriter);
same_type!(leasehold_history::MinActivity, leasehold_conformance::Least);
same_type!(leasehold_history::Record, leasehold_conformance::Record);
same_type!(leasehold_history::RecordError, leasehold_conformance::RecordError);
same_type!(leasehold_history::Report, leasehold_conformance::Report);
same_type!(leasehold_history::Violation, leasehold_conformance::Violation);
fn leasehold_history_check_history(records: &[Record]) -> Report { leasehold_history::check_history(records) }
#[expect(unused_imports, reason = "it pins the path")]
use leasehold_history::ensure as _;
fn leasehold_history_read_history(path: impl AsRef<Path>) -> Result<Vec<Record>, FileError> { leasehold_history::read_history(path) }
same_type!(leasehold_sql::Failure, leasehold_sql::Fail);
same_type!(leasehold_sql::ListenCallback<'static>, leasehold_sql::Heard<'static>);
same_type!(leasehold_sql::Migration, leasehold_sql::Step);
const _: &str = leasehold_sql::PROBE;
same_type!(leasehold_sql::Recovery, leasehold_sql::What);
same_type!(leasehold_sql::ShedlockSql, leasehold_sql::ShedlockWords);
same_type!(leasehold_witness::BoxError, leasehold_witness::Trouble);
same_type!(leasehold_witness::MemoryRecorder, leasehold_witness::Pen);
same_type!(leasehold_witness::Worker, leasehold_witness::Fighter);
same_type!(leasehold_witness::Workload, leasehold_witness::Ground);
same_type!(leasehold_witness::WriteTotals, leasehold_witness::Books);
same_type!(leasehold_witness::contender::ContenderArgs, leasehold_witness::contender::Part);
same_type!(leasehold_witness::contender::FileRecorder, leasehold_witness::contender::Diary);
same_type!(leasehold_witness::contention::ContentionResult, leasehold_witness::fight::Fought);
same_type!(leasehold_witness::contention::ContentionTest, leasehold_witness::fight::Fight);
fn leasehold_witness_contention_run(test: &ContentionTest, client: &Leasehold, folder: &Path, command: &dyn Fn(&ContenderArgs) -> tokio::process::Command) -> impl Future<Output = Result<ContentionResult, BoxError>> { leasehold_witness::contention::run(test, client, folder, command) }
fn leasehold_witness_latency_handovers(history: &[Record]) -> Vec<Duration> { leasehold_witness::latency::handovers(history) }
fn leasehold_witness_latency_quantile(sorted: &[Duration], fraction: f64) -> Duration { leasehold_witness::latency::quantile(sorted, fraction) }
fn leasehold_witness_latency_takeovers(history: &[Record]) -> Vec<Duration> { leasehold_witness::latency::takeovers(history) }
