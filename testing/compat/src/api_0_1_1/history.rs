//! `leasehold_history`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::fmt::Debug;

use leasehold_core::{BootTime, Claim, Clock};
use leasehold_history::{EventKind, Record, Recorder};

fn recorder_new(clock: Clock) -> Recorder { Recorder::new(clock) }
fn recorder_tell(this: &Recorder, process: u32, claim: u64, what: EventKind) -> BootTime { Recorder::tell(this, process, claim, what) }
fn recorder_asked(this: &Recorder, process: u32, number: u64, attempt: u32, claim: &Claim) { Recorder::asked(this, process, number, attempt, claim) }
fn recorder_fault(this: &Recorder, process: u32, what: &str) { Recorder::fault(this, process, what) }
fn recorder_records(this: &Recorder) -> Vec<Record> { Recorder::records(this) }
implements!(Recorder: Send + Sync + Unpin + Debug);
