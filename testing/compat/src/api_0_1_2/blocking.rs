//! The methods of `leasehold::blocking` that macros generate.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::time::Duration;

use leasehold::Pruned;
use leasehold::blocking::{Builder, Job, JobRun, Leasehold, Lock, LockAll, Once};
use leasehold::config::{OnFail, OnceAfter};

fn builder_circuit_breaker(this: Builder, interval: Duration) -> Builder { Builder::circuit_breaker(this, interval) }
fn builder_history_keep(this: Builder, keep: Duration) -> Builder { Builder::history_keep(this, keep) }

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
fn job_forget(this: &Job) -> leasehold::Result<bool> { Job::forget(this) }
fn job_into_async(this: Job) -> leasehold::Job { Job::into_async(this) }
implements!(Job: From<leasehold::Job>);

fn job_run_set_failure_reason(this: &JobRun, reason: impl AsRef<str>) { JobRun::set_failure_reason(this, reason) }

fn leasehold_job(this: &Leasehold, name: impl AsRef<str>) -> Job { Leasehold::job(this, name) }
fn leasehold_prune(this: &Leasehold, dry_run: bool, on_progress: impl FnMut(Pruned) + Send) -> leasehold::Result<Pruned> { Leasehold::prune(this, dry_run, on_progress) }

fn lock_release_in_background(this: Lock) -> Lock { Lock::release_in_background(this) }

fn lock_all_release_in_background(this: LockAll) -> LockAll { LockAll::release_in_background(this) }

fn once_respect_pauses(this: Once, respect: bool) -> Once { Once::respect_pauses(this, respect) }
