//! `leasehold`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::fmt::{Debug, Display};
use std::ops::ControlFlow;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::time::{Duration, SystemTime};

use leasehold::config::{
    Descendants, LockSettings, LogTo, OnBusy, OnFail, OnLost, OnceAfter, Pattern, Scope, Setting, StoreDown,
    Wait,
};
use leasehold::{
    AfterTerm, Election, Idempotent, Job, JobOutcome, JobRun, Lease, Leasehold, Skip, StopHandle, Term,
};

fn election_lead_with<V: AfterTerm>(this: &Election, work: impl AsyncFnOnce(Term) -> V + Clone) -> impl Future<Output = leasehold_core::Result<V::Stop>> { Election::lead_with(this, work) }

fn idempotent_fingerprint(this: Idempotent, content: impl AsRef<[u8]>) -> Idempotent { Idempotent::fingerprint(this, content) }
fn idempotent_wait(this: Idempotent, wait: Duration) -> Idempotent { Idempotent::wait(this, wait) }
fn idempotent_remember(this: Idempotent, duration: Duration) -> Idempotent { Idempotent::remember(this, duration) }
fn idempotent_ttl(this: Idempotent, ttl: Duration) -> Idempotent { Idempotent::ttl(this, ttl) }
fn idempotent_note(this: Idempotent, note: impl AsRef<str>) -> Idempotent { Idempotent::note(this, note) }
fn idempotent_run<T, E>(this: &Idempotent, work: impl AsyncFnOnce(&Lease) -> leasehold_core::Result<T, E>) -> impl Future<Output = leasehold_core::Result<leasehold_core::Result<T, E>>> where T: serde::Serialize + serde::de::DeserializeOwned { Idempotent::run(this, work) }
fn idempotent_forget(this: &Idempotent) -> impl Future<Output = leasehold_core::Result<bool>> + Send { Idempotent::forget(this) }
implements!(Idempotent: Send + Sync + Unpin + Debug + Clone);

fn job_standby(this: Job, time: Duration) -> Job { Job::standby(this, time) }
fn job_retries(this: Job, count: u32) -> Job { Job::retries(this, count) }
fn job_retry_delay(this: Job, delay: Duration) -> Job { Job::retry_delay(this, delay) }
fn job_run_retrying<T, E>(this: &Job, work: impl AsyncFnOnce(&JobRun) -> leasehold_core::Result<T, E> + Clone) -> impl Future<Output = leasehold_core::Result<JobOutcome<T, E>>> { Job::run_retrying(this, work) }
fn job_catch_up(this: Job, limit: Duration) -> Job { Job::catch_up(this, limit) }
fn job_stopped_by(this: Job, handle: &StopHandle) -> Job { Job::stopped_by(this, handle) }
fn job_schedule<T, E: Display>(this: &Job, work: impl AsyncFnOnce(&JobRun) -> leasehold_core::Result<T, E> + Clone) -> impl Future<Output = leasehold_core::Result<()>> { Job::schedule(this, work) }

fn job_outcome_into_result<T, E>(this: JobOutcome<T, E>) -> leasehold_core::Result<Option<T>, E> { JobOutcome::into_result(this) }

fn job_run_attempt(this: &JobRun) -> u32 { JobRun::attempt(this) }
fn job_run_period_start(this: &JobRun) -> Option<SystemTime> { JobRun::period_start(this) }

fn leasehold_idempotent(this: &Leasehold, key: impl AsRef<str>) -> Idempotent { Leasehold::idempotent(this, key) }

fn skip_variants(this: &Skip) {
    match this {
        Skip::GaveUp { why, .. } => { let _: &String = why; }
        _ => {}
    }
}

fn stop_handle_new() -> StopHandle { StopHandle::new() }
fn stop_handle_stop(this: &StopHandle) { StopHandle::stop(this) }
implements!(StopHandle: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Default);

fn term_until_cancelled(this: &Term) -> impl Future<Output = ()> + Send { Term::until_cancelled(this) }

implements!(Descendants: serde::Deserialize<'static>);

fn lock_settings_field_standby(this: &LockSettings) { let _: &Option<Setting<Duration>> = &this.standby; }
fn lock_settings_field_retries(this: &LockSettings) { let _: &Option<Setting<u32>> = &this.retries; }
fn lock_settings_field_retry_delay(this: &LockSettings) { let _: &Option<Setting<Duration>> = &this.retry_delay; }

implements!(LogTo: serde::Deserialize<'static>);

implements!(OnBusy: serde::Deserialize<'static>);

implements!(OnFail: serde::Deserialize<'static>);

implements!(OnLost: serde::Deserialize<'static>);

implements!(OnceAfter: serde::Deserialize<'static>);

implements!(Pattern: serde::Deserialize<'static>);

implements!(Scope: serde::Deserialize<'static>);

implements!(StoreDown: serde::Deserialize<'static>);

implements!(Wait: serde::Deserialize<'static>);

implements!(Result<ControlFlow<u8>, u16>: AfterTerm<Stop = Result<u8, u16>>);

fn election_lead_with_is_send(this: &Election) -> impl Future + Send { Election::lead_with(this, async |_| ()) }
fn idempotent_run_is_send<E: Send + Sync>(this: &Idempotent) -> impl Future + Send { Idempotent::run::<u8, E>(this, async |_| unreachable!()) }
fn job_run_retrying_is_send<T: Send + Sync, E: Send + Sync>(this: &Job) -> impl Future + Send { Job::run_retrying::<T, E>(this, async |_| unreachable!()) }
fn job_schedule_is_send<T: Send + Sync, E: Display + Send + Sync>(this: &Job) -> impl Future + Send { Job::schedule::<T, E>(this, async |_| unreachable!()) }

#[cfg(feature = "metrics")]
implements!(leasehold::Metrics: Send + Sync + Unpin + Debug);
