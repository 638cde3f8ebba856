//! `leasehold_conformance`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::any::Any;
use std::fmt::{Debug, Display};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::path::Path;
use std::process::ExitCode;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use leasehold_conformance::{
    Chaos, Check, ClaimKey, Failure, FaultKind, FileError, Fixture, Happened, HistoryWriter, LINES, Least,
    Mishap, Odds, Record, RecordError, Report, Subject, Suite, Violation,
};
use leasehold_conformance::by_hand::{Asked, PATIENCE};
use leasehold_conformance::faults::CAUGHT;
use leasehold_core::{
    BootTime, Capabilities, Claim, Clock, Cursor, Ledger, LockName, Op, Release, Renewal, Share, Store, Token,
    Turn,
};

fn asked_literal(turns: AtomicUsize, refreshes: AtomicUsize) -> Asked { Asked { turns, refreshes } }
implements!(Asked: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Default);

fn call_asked_by_a_line(stores: [&dyn Store; 2], waiters: usize, share: Share, begins: impl FnOnce()) -> impl Future<Output = Asked> { leasehold_conformance::by_hand::asked_by_a_line(stores, waiters, share, begins) }
fn call_asked_by_a_line_is_send(stores: [&dyn Store; 2], waiters: usize, share: Share, begins: impl FnOnce() + Send + Sync) -> impl Future<Output = Asked> + Send { leasehold_conformance::by_hand::asked_by_a_line(stores, waiters, share, begins) }

const _: &[(&str, &str, &str, &str)] = CAUGHT;

fn chaos_calm(inner: Arc<dyn Store>, clock: Clock) -> Chaos { Chaos::calm(inner, clock) }
fn chaos_new(inner: Arc<dyn Store>, clock: Clock, odds: Odds, seed: u64) -> Chaos { Chaos::new(inner, clock, odds, seed) }
fn chaos_cut_off(this: &Chaos, cut_off: bool) { Chaos::cut_off(this, cut_off) }
fn chaos_with_odds(this: &Chaos, odds: Odds) { Chaos::with_odds(this, odds) }
fn chaos_order(this: &Chaos, op: Op, mishap: Mishap) { Chaos::order(this, op, mishap) }
fn chaos_befell(this: &Chaos) -> u64 { Chaos::befell(this) }
implements!(Chaos: Send + Sync + Unpin + Store + Ledger + Display + Debug);

same_type!(Check<u8>, Result<u8, Failure>);
same_type!(Check, Result<(), Failure>);

fn call_check_history(records: &[Record]) -> Report { leasehold_conformance::check_history(records) }

fn call_claim(name: &str) -> Claim { leasehold_conformance::by_hand::claim(name) }

same_type!(ClaimKey, (u32, u64));

fn call_drop_after<T>(polls: usize, future: impl Future<Output = T>) -> impl Future<Output = Option<T>> { leasehold_conformance::drop_after::<T>(polls, future) }
fn call_drop_after_is_send<T: Send + Sync>(polls: usize, future: impl Future<Output = T> + Send + Sync) -> impl Future<Output = Option<T>> + Send { leasehold_conformance::drop_after::<T>(polls, future) }

fn call_end(store: &dyn Store, claim: &Claim) -> impl Future<Output = Release> + Send { leasehold_conformance::by_hand::end(store, claim) }

fn failure_new(why: impl Into<String>) -> Failure { Failure::new(why) }
fn failure_during(this: Failure, what: impl Display) -> Failure { Failure::during(this, what) }
implements!(Failure: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Clone + PartialEq + Eq + Display + Debug + From<std::io::Error>);

fn fault_kind_variants(this: &FaultKind) {
    match this {
        FaultKind::Killed => {}
        FaultKind::Stopped => {}
        FaultKind::Continued => {}
        FaultKind::Other(f0) => { let _: &String = f0; }
    }
}
implements!(FaultKind: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq);

fn file_error_variants(this: &FileError) {
    match this {
        FileError::Io(f0) => { let _: &std::io::Error = f0; }
        FileError::Header(f0) => { let _: &String = f0; }
        FileError::Line { number, error } => { let _: &usize = number; let _: &RecordError = error; }
        _ => {}
    }
}
implements!(FileError: Send + Sync + Unpin + Debug + Display + std::error::Error);

fn fixture_new(store: impl Store) -> Fixture { Fixture::new(store) }
fn fixture_second(this: Fixture, store: impl Store) -> Fixture { Fixture::second(this, store) }
fn fixture_clock(this: Fixture, clock: Clock) -> Fixture { Fixture::clock(this, clock) }
fn fixture_one_clock(this: Fixture) -> Fixture { Fixture::one_clock(this) }
fn fixture_of_several(this: Fixture) -> Fixture { Fixture::of_several(this) }
fn fixture_passes_on(this: Fixture) -> Fixture { Fixture::passes_on(this) }
fn fixture_guard(this: Fixture, guard: impl Any + Send + Sync) -> Fixture { Fixture::guard(this, guard) }
implements!(Fixture: Send + Sync + Unpin + Debug);

fn call_granted(store: &dyn Store, claim: &Claim) -> impl Future<Output = Token> + Send { leasehold_conformance::by_hand::granted(store, claim) }

fn happened_variants(this: &Happened) {
    match this {
        Happened::Asked { name, attempt, turn, share } => { let _: &LockName = name; let _: &u32 = attempt; let _: &Turn = turn; let _: &Share = share; }
        Happened::Queued => {}
        Happened::Granted { token, valid_until } => { let _: &Token = token; let _: &BootTime = valid_until; }
        Happened::Renewed { valid_until } => { let _: &BootTime = valid_until; }
        Happened::ReleaseCalled => {}
        Happened::Released => {}
        Happened::Lost => {}
        Happened::GaveUp => {}
        Happened::Fault(f0) => { let _: &FaultKind = f0; }
    }
}
implements!(Happened: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq);

fn history_writer_open(path: impl AsRef<Path>) -> std::io::Result<HistoryWriter> { HistoryWriter::open(path) }
fn history_writer_write(this: &mut HistoryWriter, record: &Record) -> std::io::Result<()> { HistoryWriter::write(this, record) }
implements!(HistoryWriter: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug);

fn call_hold(target: &str, property: fn(&[u8])) { leasehold_conformance::corpus::hold(target, property) }

fn least_literal(grants: u64, contended: u64, faults: u64) -> Least { Least { grants, contended, faults } }
implements!(Least: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Default);

const _: u8 = LINES;

fn call_main(name: &str, subject: impl Subject) -> ExitCode { leasehold_conformance::main(name, subject) }

fn mishap_variants(this: &Mishap) {
    match this {
        Mishap::LosesReply => {}
        Mishap::LosesRequest => {}
        Mishap::Refused => {}
        Mishap::Late(f0) => { let _: &Duration = f0; }
    }
}
implements!(Mishap: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq);

fn odds_literal(loses_reply: u8, loses_request: u8, refused: u8, late: (u8, Duration)) -> Odds { Odds { loses_reply, loses_request, refused, late } }
implements!(Odds: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Default);

const _: Duration = PATIENCE;

fn call_read_history(path: impl AsRef<Path>) -> Result<Vec<Record>, FileError> { leasehold_conformance::read_history(path) }

fn record_literal(at: BootTime, process: u32, claim: u64, what: Happened) -> Record { Record { at, process, claim, what } }
implements!(Record: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq + Display + FromStr<Err = RecordError>);

implements!(RecordError: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq + Display + std::error::Error);

fn call_renewed(store: &dyn Store, claim: &Claim, token: Token) -> impl Future<Output = leasehold_core::Result<Renewal>> + Send { leasehold_conformance::by_hand::renewed(store, claim, token) }

fn report_literal(records: u64, processes: u64, names: u64, claims: u64, grants: u64, renewals: u64, faults: u64, contended: u64, together: u64, tokens_compared: u64, turns_compared: u64, violations: Vec<Violation>) -> Report { Report { records, processes, names, claims, grants, renewals, faults, contended, together, tokens_compared, turns_compared, violations } }
fn report_judge(this: &Report, least: &Least) -> Check { Report::judge(this, least) }
implements!(Report: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq + Default + Display);

fn call_soon<T>(what: &str, happens: impl Future<Output = T>) -> impl Future<Output = T> { leasehold_conformance::by_hand::soon::<T>(what, happens) }
fn call_soon_is_send<T: Send + Sync>(what: &str, happens: impl Future<Output = T> + Send + Sync) -> impl Future<Output = T> + Send { leasehold_conformance::by_hand::soon::<T>(what, happens) }

fn subject_supertraits<T: Subject>(value: T) -> impl Send + Sync + 'static { value }
struct MinimalSubject;
impl Subject for MinimalSubject {
    fn fresh(&self) -> impl Future<Output = Check<Fixture>> { async { unreachable!() } }
}

fn suite_new(name: &str, subject: impl Subject) -> Suite { Suite::new(name, subject) }
fn suite_called(this: Suite, prefix: &str) -> Suite { Suite::called(this, prefix) }
fn suite_a_tenth(this: Suite) -> Suite { Suite::a_tenth(this) }
fn suite_as_one(this: Suite) -> Suite { Suite::as_one(this) }
fn suite_unless(this: Suite, missing: Option<String>) -> Suite { Suite::unless(this, missing) }
fn suite_really(this: Suite, really: impl Fn(Capabilities) -> Capabilities + Send + Sync + 'static) -> Suite { Suite::really(this, really) }
fn suite_known_broken(this: Suite, case: &'static str, why: &'static str) -> Suite { Suite::known_broken(this, case, why) }
fn suite_only(this: Suite, case: &'static str, why: &'static str) -> Suite { Suite::only(this, case, why) }
fn suite_main(this: Suite) -> ExitCode { Suite::main(this) }
fn suite_all(suites: impl IntoIterator<Item = Suite>) -> ExitCode { Suite::all(suites) }
implements!(Suite: Send + Sync + Unpin + Debug);

fn violation_variants(this: &Violation) {
    match this {
        Violation::Overlap { key, others } => { let _: &ClaimKey = key; let _: &Vec<ClaimKey> = others; }
        Violation::TokenTwice { keys } => { let _: &[ClaimKey; 2] = keys; }
        Violation::TokenOrder { keys } => { let _: &[ClaimKey; 2] = keys; }
        Violation::LineOrder { keys } => { let _: &[ClaimKey; 2] = keys; }
        Violation::Revived { key } => { let _: &ClaimKey = key; }
        Violation::GrantedTwice { key } => { let _: &ClaimKey = key; }
        Violation::Impossible { key, why } => { let _: &ClaimKey = key; let _: &&'static str = why; }
        _ => {}
    }
}
implements!(Violation: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq);

fn call_waits(store: &dyn Store, claim: &Claim) -> impl Future<Output = Cursor> + Send { leasehold_conformance::by_hand::waits(store, claim) }
