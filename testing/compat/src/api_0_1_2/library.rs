//! `leasehold`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use leasehold::config::{Config, LockSettings, OnFail, OnInterrupt, OnceAfter, Setting, SignalScope};
use leasehold::sim::{FaultStore, OnHost, Sim};
use leasehold::{
    Builder, Event, Job, JobOutcome, JobRun, Leasehold, Lock, LockAll, Once, Pruned, Quorum, Remembered, Skip,
};
use leasehold_core::wrapper::Wrapper;
use leasehold_core::{Busy, ConfigError, LockName, Op, SuspectedLoss, Sweeper};

fn builder_circuit_breaker(this: Builder, interval: Duration) -> Builder { Builder::circuit_breaker(this, interval) }
fn builder_history_keep(this: Builder, keep: Duration) -> Builder { Builder::history_keep(this, keep) }

fn event_variants(this: &Event) {
    match this {
        Event::AwaitingTakeover { name, left } => { let _: &LockName = name; let _: &Duration = left; }
        _ => {}
    }
}

fn job_period(this: Job, period: impl AsRef<str>) -> Job { Job::period(this, period) }
fn job_key(this: Job, key: impl AsRef<str>) -> Job { Job::key(this, key) }
fn job_tz(this: Job, zone: impl AsRef<str>) -> Job { Job::tz(this, zone) }
fn job_tolerance(this: Job, early: Duration) -> Job { Job::tolerance(this, early) }
fn job_remember(this: Job, duration: Duration) -> Job { Job::remember(this, duration) }
fn job_after(this: Job, after: OnceAfter) -> Job { Job::after(this, after) }
fn job_wait(this: Job, wait: Duration) -> Job { Job::wait(this, wait) }
fn job_at_least(this: Job, duration: Duration) -> Job { Job::at_least(this, duration) }
fn job_at_most(this: Job, limit: Duration) -> Job { Job::at_most(this, limit) }
fn job_overdue(this: Job, limit: Duration) -> Job { Job::overdue(this, limit) }
fn job_on_fail(this: Job, on_fail: OnFail) -> Job { Job::on_fail(this, on_fail) }
fn job_ttl(this: Job, ttl: Duration) -> Job { Job::ttl(this, ttl) }
fn job_note(this: Job, note: impl AsRef<str>) -> Job { Job::note(this, note) }
fn job_run<T, E>(this: &Job, work: impl AsyncFnOnce(&JobRun) -> leasehold_core::Result<T, E>) -> impl Future<Output = leasehold_core::Result<JobOutcome<T, E>>> { Job::run(this, work) }
fn job_forget(this: &Job) -> impl Future<Output = leasehold_core::Result<bool>> + Send { Job::forget(this) }
implements!(Job: Send + Sync + Unpin + Debug + Clone);

fn job_outcome_variants<T, E>(this: &JobOutcome<T, E>) {
    match this {
        JobOutcome::Ran(f0) => { let _: &leasehold_core::Result<T, E> = f0; }
        JobOutcome::Skipped(f0) => { let _: &Skip = f0; }
        _ => {}
    }
}
implements!(JobOutcome<u8, u8>: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone);

fn job_run_set_failure_reason(this: &JobRun, reason: impl AsRef<str>) { JobRun::set_failure_reason(this, reason) }

fn leasehold_job(this: &Leasehold, name: impl AsRef<str>) -> Job { Leasehold::job(this, name) }
fn leasehold_prune(this: &Leasehold, dry_run: bool, on_progress: impl FnMut(Pruned) + Send) -> impl Future<Output = leasehold_core::Result<Pruned>> { Leasehold::prune(this, dry_run, on_progress) }

fn lock_release_in_background(this: Lock) -> Lock { Lock::release_in_background(this) }

fn lock_all_release_in_background(this: LockAll) -> LockAll { LockAll::release_in_background(this) }

fn once_respect_pauses(this: Once, respect: bool) -> Once { Once::respect_pauses(this, respect) }

fn pruned_field_examined(this: &Pruned) { let _: &u64 = &this.examined; }
fn pruned_field_expired(this: &Pruned) { let _: &u64 = &this.expired; }
fn pruned_field_records(this: &Pruned) { let _: &u64 = &this.records; }
implements!(Pruned: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + Default + PartialEq + Eq);

implements!(Quorum: Sweeper);

fn skip_variants(this: &Skip) {
    match this {
        Skip::Held(f0) => { let _: &Box<Busy> = f0; }
        Skip::Cooldown(f0) => { let _: &Box<Busy> = f0; }
        Skip::Paused { by, note, left, .. } => { let _: &String = by; let _: &Option<String> = note; let _: &Duration = left; }
        Skip::Done { by, age, remembered, .. } => { let _: &String = by; let _: &Duration = age; let _: &Option<Remembered> = remembered; }
        _ => {}
    }
}
implements!(Skip: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone);

fn blocking_job_run<T, E>(this: &leasehold::blocking::Job, work: impl FnOnce(&leasehold::blocking::JobRun) -> leasehold_core::Result<T, E>) -> leasehold_core::Result<JobOutcome<T, E>> { leasehold::blocking::Job::run(this, work) }
implements!(leasehold::blocking::Job: Send + Sync + Unpin + Debug + Clone);

fn config_shortest_history_keep(this: &Config) -> Option<Duration> { Config::shortest_history_keep(this) }
fn config_warnings(this: &Config) -> impl Iterator<Item = String> { Config::warnings(this) }

fn lock_settings_field_once_tolerance(this: &LockSettings) { let _: &Option<Setting<Duration>> = &this.once_tolerance; }
fn lock_settings_field_respect_pauses(this: &LockSettings) { let _: &Option<Setting<bool>> = &this.respect_pauses; }
fn lock_settings_field_no_history(this: &LockSettings) { let _: &Option<Setting<bool>> = &this.no_history; }
fn lock_settings_field_history_keep(this: &LockSettings) { let _: &Option<Setting<Duration>> = &this.history_keep; }
fn lock_settings_field_on_interrupt(this: &LockSettings) { let _: &Option<Setting<OnInterrupt>> = &this.on_interrupt; }
fn lock_settings_field_signal_scope(this: &LockSettings) { let _: &Option<Setting<SignalScope>> = &this.signal_scope; }
fn lock_settings_field_stop_grace(this: &LockSettings) { let _: &Option<Setting<Duration>> = &this.stop_grace; }

fn config_parse_history_keep(text: &str) -> Result<Duration, ConfigError> { leasehold::config::parse_history_keep(text) }

fn fault_store_suspect_loss(this: &FaultStore, loss: SuspectedLoss) { FaultStore::suspect_loss(this, loss) }
fn fault_store_requests(this: &FaultStore, op: Op) -> usize { FaultStore::requests(this, op) }
implements!(FaultStore: Wrapper);

fn sim_faults(this: &Sim, host: &impl OnHost) -> Arc<FaultStore> { Sim::faults(this, host) }

fn job_run_is_send<T: Send + Sync, E: Send + Sync>(this: &Job) -> impl Future<Output = leasehold_core::Result<JobOutcome<T, E>>> + Send { Job::run::<T, E>(this, async |_| unreachable!()) }
fn leasehold_prune_is_send(this: &Leasehold, dry_run: bool, on_progress: impl FnMut(Pruned) + Send) -> impl Future<Output = leasehold_core::Result<Pruned>> + Send { Leasehold::prune(this, dry_run, on_progress) }

const _: OnInterrupt = OnInterrupt::Accept;
const _: OnInterrupt = OnInterrupt::Fail;
const _: &[&'static str] = OnInterrupt::WORDS;
const fn on_interrupt_word(this: OnInterrupt) -> &'static str { OnInterrupt::word(this) }
implements!(OnInterrupt: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Hash + FromStr + Display + serde::de::Deserialize<'static>);

const _: SignalScope = SignalScope::Main;
const _: SignalScope = SignalScope::Tree;
const _: &[&'static str] = SignalScope::WORDS;
const fn signal_scope_word(this: SignalScope) -> &'static str { SignalScope::word(this) }
implements!(SignalScope: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Hash + FromStr + Display + serde::de::Deserialize<'static>);
