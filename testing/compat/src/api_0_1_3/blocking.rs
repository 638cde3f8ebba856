//! `leasehold::blocking`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::fmt::{Debug, Display};
use std::time::{Duration, SystemTime};

use leasehold::blocking::{
    FailOpenLock, FallbackLease, FallbackLock, Idempotent, Job, JobRun, Lease, Leasehold, LockPair, Term,
};
use leasehold::{JobOutcome, StopHandle};

implements!(FailOpenLock: From<leasehold::FailOpenLock>);

implements!(FallbackLease: From<leasehold::FallbackLease>);

implements!(FallbackLock: From<leasehold::FallbackLock>);

fn blocking_idempotent_fingerprint(this: Idempotent, content: impl AsRef<[u8]>) -> Idempotent { Idempotent::fingerprint(this, content) }
fn blocking_idempotent_wait(this: Idempotent, wait: Duration) -> Idempotent { Idempotent::wait(this, wait) }
fn blocking_idempotent_remember(this: Idempotent, duration: Duration) -> Idempotent { Idempotent::remember(this, duration) }
fn blocking_idempotent_ttl(this: Idempotent, ttl: Duration) -> Idempotent { Idempotent::ttl(this, ttl) }
fn blocking_idempotent_note(this: Idempotent, note: impl AsRef<str>) -> Idempotent { Idempotent::note(this, note) }
fn blocking_idempotent_forget(this: &Idempotent) -> leasehold_core::Result<bool> { Idempotent::forget(this) }
fn blocking_idempotent_run<T, E>(this: &Idempotent, work: impl FnOnce(&Lease) -> leasehold_core::Result<T, E>) -> leasehold_core::Result<leasehold_core::Result<T, E>> where T: serde::Serialize + serde::de::DeserializeOwned { Idempotent::run(this, work) }
fn blocking_idempotent_into_async(this: Idempotent) -> leasehold::Idempotent { Idempotent::into_async(this) }
implements!(Idempotent: Send + Sync + Unpin + Debug + Clone + From<leasehold::Idempotent>);

fn blocking_job_standby(this: Job, time: Duration) -> Job { Job::standby(this, time) }
fn blocking_job_retries(this: Job, count: u32) -> Job { Job::retries(this, count) }
fn blocking_job_retry_delay(this: Job, delay: Duration) -> Job { Job::retry_delay(this, delay) }
fn blocking_job_catch_up(this: Job, limit: Duration) -> Job { Job::catch_up(this, limit) }
fn blocking_job_stopped_by(this: Job, handle: &StopHandle) -> Job { Job::stopped_by(this, handle) }
fn blocking_job_run_retrying<T, E>(this: &Job, work: impl FnMut(&JobRun) -> leasehold_core::Result<T, E>) -> leasehold_core::Result<JobOutcome<T, E>> { Job::run_retrying(this, work) }
fn blocking_job_schedule<T, E: Display>(this: &Job, work: impl FnMut(&JobRun) -> leasehold_core::Result<T, E>) -> leasehold_core::Result<()> { Job::schedule(this, work) }

fn blocking_job_run_attempt(this: &JobRun) -> u32 { JobRun::attempt(this) }
fn blocking_job_run_period_start(this: &JobRun) -> Option<SystemTime> { JobRun::period_start(this) }

fn blocking_leasehold_idempotent(this: &Leasehold, key: impl AsRef<str>) -> Idempotent { Leasehold::idempotent(this, key) }

implements!(LockPair: From<leasehold::LockPair>);

fn blocking_term_until_cancelled(this: &Term) { Term::until_cancelled(this) }
