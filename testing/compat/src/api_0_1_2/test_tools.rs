//! `leasehold_conformance`, `leasehold_history` and `leasehold_witness`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::fmt::Debug;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::time::Duration;

use leasehold::{Builder, Leasehold};
use leasehold_conformance::{Chaos, Fixture};
use leasehold_core::wrapper::Wrapper;
use leasehold_core::{BootTime, Marker, MarkerKind, Store};
use leasehold_history::{Check, ClaimKey, EventKind, Record, Recorder, Violation};
use leasehold_witness::contender::{ContenderArgs, FileRecorder};
use leasehold_witness::stalls::{StallResult, StallTest};
use leasehold_witness::{BoxError, Worker};

fn chaos_injected(this: &Chaos) -> u64 { Chaos::injected(this) }
implements!(Chaos: Wrapper);

fn fixture_trims_skips_first(this: Fixture) -> Fixture { Fixture::trims_skips_first(this) }
fn fixture_observes_expiry(this: Fixture) -> Fixture { Fixture::observes_expiry(this) }

fn conformance_stages_count_stage_requests(store: &dyn Store, requests: impl Fn() -> u64) -> impl Future<Output = Vec<u64>> { leasehold_conformance::stages::count_stage_requests(store, requests) }

fn conformance_stages_marker(kind: MarkerKind, key: &str) -> Marker { leasehold_conformance::stages::marker(kind, key) }

const _: BootTime = leasehold_history::DELIVERED_LOST;

fn recorder_record(this: &Recorder, process: u32, claim: u64, what: EventKind) -> BootTime { Recorder::record(this, process, claim, what) }

fn violation_variants(this: &Violation) {
    match this {
        Violation::DeliveredLost { key } => { let _: &ClaimKey = key; }
        _ => {}
    }
}

fn worker_set_blocking(this: &Worker, blocking: bool) { Worker::set_blocking(this, blocking) }
fn worker_set_stalling(this: &Worker, stalling: bool) { Worker::set_stalling(this, stalling) }
fn worker_contend(this: &Worker, client: &Leasehold) -> impl Future<Output = Check> + Send { Worker::contend(this, client) }

fn contender_args_contend(this: &ContenderArgs, open: impl AsyncFn(Arc<FileRecorder>) -> Result<Leasehold, BoxError>) -> impl Future<Output = Result<(), BoxError>> { ContenderArgs::contend(this, open) }

fn witness_paths_counts(client: &Leasehold) -> Vec<(&'static str, u64)> { leasehold_witness::paths::counts(client) }

fn stall_result_field_history(this: &StallResult) { let _: &Vec<Record> = &this.history; }
fn stall_result_field_stalls(this: &StallResult) { let _: &u64 = &this.stalls; }
fn stall_result_field_paths(this: &StallResult) { let _: &Vec<(&'static str, u64)> = &this.paths; }
fn stall_result_field_untested(this: &StallResult) { let _: &Vec<&'static str> = &this.untested; }
implements!(StallResult: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Default);

fn stall_test_field_name(this: &StallTest) { let _: &String = &this.name; }
fn stall_test_field_ttl(this: &StallTest) { let _: &Duration = &this.ttl; }
fn stall_test_field_lasting(this: &StallTest) { let _: &Duration = &this.lasting; }
fn stall_test_field_overtime(this: &StallTest) { let _: &Duration = &this.overtime; }
fn stall_test_new(name: &str, ttl: Duration, lasting: Duration) -> StallTest { StallTest::new(name, ttl, lasting) }
implements!(StallTest: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone);

fn witness_stalls_run(test: &StallTest, open: impl AsyncFn(Builder) -> leasehold_core::Result<Leasehold>) -> impl Future<Output = leasehold_core::Result<StallResult>> { leasehold_witness::stalls::run(test, open) }
