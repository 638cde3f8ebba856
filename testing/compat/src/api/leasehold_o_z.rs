//! `leasehold`, names from O to Z.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::fmt::{Debug, Display};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use leasehold::{
    Event, Held, Lease, Lock, Observer, Once, OnceOutcome, OnceRun, OpenLock, OpenRun, Outcome, Period,
    Quorum, QuorumBuilder, Remembered, RwLock, Scope, Setup, Stuck, Term, Zone,
};
use leasehold::config::OnceAfter;
use leasehold_core::{Busy, Clock, ConfigError, Doctor, Error, LockName, Lost, Store, StoreUrl, Token};

const _: Option<&dyn Observer> = None;
fn observer_supertraits<T: Observer>(value: T) -> impl Debug + Send + Sync + 'static { value }
#[derive(Debug)]
struct MinimalObserver;
impl Observer for MinimalObserver {
    fn on(&self, _: &Event) { unreachable!() }
}

fn once_remember(this: Once, lasting: Duration) -> Once { Once::remember(this, lasting) }
fn once_tz(this: Once, zone: impl AsRef<str>) -> Once { Once::tz(this, zone) }
fn once_after(this: Once, after: OnceAfter) -> Once { Once::after(this, after) }
fn once_ttl(this: Once, ttl: Duration) -> Once { Once::ttl(this, ttl) }
fn once_max_hold(this: Once, most: Duration) -> Once { Once::max_hold(this, most) }
fn once_note(this: Once, note: impl AsRef<str>) -> Once { Once::note(this, note) }
fn once_run<T, E>(this: &Once, work: impl AsyncFnOnce(&OnceRun) -> leasehold_core::Result<T, E>) -> impl Future<Output = leasehold_core::Result<OnceOutcome<T, E>>> { Once::run::<T, E>(this, work) }
fn once_run_is_send<T: Send + Sync, E: Send + Sync>(this: &Once) -> impl Future<Output = leasehold_core::Result<OnceOutcome<T, E>>> + Send { Once::run::<T, E>(this, async |_| unreachable!()) }
fn once_run_within<T, E>(this: &Once, wait: Duration, work: impl AsyncFnOnce(&OnceRun) -> leasehold_core::Result<T, E>) -> impl Future<Output = leasehold_core::Result<OnceOutcome<T, E>>> { Once::run_within::<T, E>(this, wait, work) }
fn once_run_within_is_send<T: Send + Sync, E: Send + Sync>(this: &Once, wait: Duration) -> impl Future<Output = leasehold_core::Result<OnceOutcome<T, E>>> + Send { Once::run_within::<T, E>(this, wait, async |_| unreachable!()) }
fn once_forget(this: &Once) -> impl Future<Output = leasehold_core::Result<bool>> + Send { Once::forget(this) }
implements!(Once: Send + Sync + Unpin + Debug + Clone);
implements!(leasehold::blocking::Once: From<Once>);

fn once_outcome_variants<T, E>(this: &OnceOutcome<T, E>) {
    match this {
        OnceOutcome::Ran(f0) => { let _: &leasehold_core::Result<T, E> = f0; }
        OnceOutcome::AlreadyDone { by, age, remembered, .. } => { let _: &String = by; let _: &Duration = age; let _: &Option<Remembered> = remembered; }
        OnceOutcome::InProgress(f0) => { let _: &Box<Busy> = f0; }
    }
}
implements!(OnceOutcome<u8, u8>: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone);

fn once_run_lease(this: &OnceRun) -> &Lease { OnceRun::lease(this) }
fn once_run_token(this: &OnceRun) -> Token { OnceRun::token(this) }
fn once_run_check(this: &OnceRun) -> leasehold_core::Result<Token, Lost> { OnceRun::check(this) }
fn once_run_remember_text(this: &OnceRun, text: impl Into<String>) -> leasehold_core::Result<()> { OnceRun::remember_text(this, text) }
fn once_run_remember_value(this: &OnceRun, value: &impl serde::Serialize) -> leasehold_core::Result<()> { OnceRun::remember_value(this, value) }
implements!(OnceRun: Send + Sync + Unpin + Debug);

fn open_lock_acquire(this: &OpenLock) -> impl Future<Output = leasehold_core::Result<Held>> + Send { OpenLock::acquire(this) }
fn open_lock_acquire_within(this: &OpenLock, wait: Duration) -> impl Future<Output = leasehold_core::Result<Held>> + Send { OpenLock::acquire_within(this, wait) }
fn open_lock_attempt(this: &OpenLock) -> impl Future<Output = leasehold_core::Result<Held>> + Send { OpenLock::attempt(this) }
fn open_lock_run<T>(this: &OpenLock, work: impl AsyncFnOnce(&Held) -> T) -> impl Future<Output = leasehold_core::Result<T>> { OpenLock::run::<T>(this, work) }
fn open_lock_run_is_send<T: Send + Sync>(this: &OpenLock) -> impl Future<Output = leasehold_core::Result<T>> + Send { OpenLock::run::<T>(this, async |_| unreachable!()) }
fn open_lock_run_within<T>(this: &OpenLock, wait: Duration, work: impl AsyncFnOnce(&Held) -> T) -> impl Future<Output = leasehold_core::Result<T>> { OpenLock::run_within::<T>(this, wait, work) }
fn open_lock_run_within_is_send<T: Send + Sync>(this: &OpenLock, wait: Duration) -> impl Future<Output = leasehold_core::Result<T>> + Send { OpenLock::run_within::<T>(this, wait, async |_| unreachable!()) }
fn open_lock_try_run<T>(this: &OpenLock, work: impl AsyncFnOnce(&Held) -> T) -> impl Future<Output = leasehold_core::Result<Outcome<T>>> { OpenLock::try_run::<T>(this, work) }
fn open_lock_try_run_is_send<T: Send + Sync>(this: &OpenLock) -> impl Future<Output = leasehold_core::Result<Outcome<T>>> + Send { OpenLock::try_run::<T>(this, async |_| unreachable!()) }
implements!(OpenLock: Send + Sync + Unpin + Debug + Clone);
implements!(leasehold::blocking::OpenLock: From<OpenLock>);

fn open_run_name(this: &OpenRun) -> &LockName { OpenRun::name(this) }
fn open_run_why(this: &OpenRun) -> &Error { OpenRun::why(this) }
implements!(OpenRun: Send + Sync + Unpin + Debug);

fn outcome_variants<T>(this: &Outcome<T>) {
    match this {
        Outcome::Ran(f0) => { let _: &T = f0; }
        Outcome::Skipped(f0) => { let _: &Box<Busy> = f0; }
    }
}
implements!(Outcome<u8>: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq);

fn period_variants(this: &Period) {
    match this {
        Period::Hourly => {}
        Period::Daily => {}
        Period::Weekly => {}
        Period::Monthly => {}
        Period::Every(f0) => { let _: &Duration = f0; }
        Period::Text(f0) => { let _: &String = f0; }
        _ => {}
    }
}
fn period_slot(this: &Period, wall_micros: u64, zone: &Zone) -> String { Period::slot(this, wall_micros, zone) }
fn period_keep(this: &Period) -> Duration { Period::keep(this) }
implements!(Period: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq + FromStr<Err = ConfigError> + Display);

fn quorum_new(nodes: Vec<Arc<dyn Store>>) -> leasehold_core::Result<Quorum> { Quorum::new(nodes) }
fn quorum_builder(nodes: Vec<Arc<dyn Store>>) -> QuorumBuilder { Quorum::builder(nodes) }
implements!(Quorum: Send + Sync + Unpin + Doctor + Clone + Store + Display + Debug);

fn quorum_builder_clock(this: QuorumBuilder, clock: Clock) -> QuorumBuilder { QuorumBuilder::clock(this, clock) }
fn quorum_builder_node_timeout(this: QuorumBuilder, node_timeout: Duration) -> QuorumBuilder { QuorumBuilder::node_timeout(this, node_timeout) }
fn quorum_builder_longest_ttl(this: QuorumBuilder, longest_ttl: Duration) -> QuorumBuilder { QuorumBuilder::longest_ttl(this, longest_ttl) }
fn quorum_builder_label(this: QuorumBuilder, label: impl Into<String>) -> QuorumBuilder { QuorumBuilder::label(this, label) }
fn quorum_builder_build(this: QuorumBuilder) -> leasehold_core::Result<Quorum> { QuorumBuilder::build(this) }
implements!(QuorumBuilder: Send + Sync + Unpin + Debug + Clone);

fn remembered_text(this: &Remembered) -> &str { Remembered::text(this) }
fn remembered_value<T: serde::de::DeserializeOwned>(this: &Remembered) -> leasehold_core::Result<T> { Remembered::value::<T>(this) }
implements!(Remembered: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq);

fn rw_lock_read(this: &RwLock) -> Lock { RwLock::read(this) }
fn rw_lock_write(this: &RwLock) -> Lock { RwLock::write(this) }
fn rw_lock_upgradeable(this: &RwLock) -> Lock { RwLock::upgradeable(this) }
implements!(RwLock: Send + Sync + Unpin + Debug + Clone);
implements!(leasehold::blocking::RwLock: From<RwLock>);

fn scope_lock(this: &Scope, name: impl AsRef<str>) -> Lock { Scope::lock(this, name) }
fn scope_label(this: &Scope) -> &str { Scope::label(this) }
implements!(Scope: Send + Sync + Unpin + Clone + Debug);
implements!(leasehold::blocking::Scope: From<Scope>);

fn setup_fields(this: &Setup) {
    let _: &String = &this.schema;
    let _: &String = &this.grants;
}
implements!(Setup: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq);

fn call_setup(url: &StoreUrl) -> leasehold_core::Result<Setup> { leasehold::setup(url) }

fn stuck_fields(this: &Stuck) {
    let _: &String = &this.who;
    let _: &LockName = &this.holds;
    let _: &LockName = &this.waits_for;
}
implements!(Stuck: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq + Display);

fn term_name(this: &Term) -> &LockName { Term::name(this) }
fn term_token(this: &Term) -> Token { Term::token(this) }
fn term_owner_id(this: &Term) -> &str { Term::owner_id(this) }
fn term_remaining(this: &Term) -> Duration { Term::remaining(this) }
fn term_check(this: &Term) -> leasehold_core::Result<Token, Lost> { Term::check(this) }
fn term_cancelled(this: &Term) -> tokio_util::sync::CancellationToken { Term::cancelled(this) }
fn term_ends(this: &Term) -> impl Future<Output = Lost> + Send { Term::ends(this) }
fn term_resign(this: Term) -> impl Future<Output = leasehold_core::Result<()>> + Send { Term::resign(this) }
implements!(Term: Send + Sync + Unpin + Debug);
implements!(leasehold::blocking::Term: From<Term>);

implements!(Zone: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq + Default + FromStr<Err = ConfigError> + Display);
