//! `leasehold` and `leasehold::blocking`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::time::Duration;

use leasehold::{Job, JobRun, Leasehold, blocking};

fn job_stop_grace(this: Job, limit: Duration) -> Job { Job::stop_grace(this, limit) }
fn job_run_period_date(this: &JobRun) -> Option<String> { JobRun::period_date(this) }
fn leasehold_failover_ttl(this: &Leasehold) -> Option<Duration> { Leasehold::failover_ttl(this) }

fn blocking_job_stop_grace(this: blocking::Job, limit: Duration) -> blocking::Job { blocking::Job::stop_grace(this, limit) }
fn blocking_job_run_period_date(this: &blocking::JobRun) -> Option<String> { blocking::JobRun::period_date(this) }
fn blocking_leasehold_failover_ttl(this: &blocking::Leasehold) -> Option<Duration> { blocking::Leasehold::failover_ttl(this) }
