//! `leasehold_witness`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use leasehold_history::MinActivity;
use leasehold_witness::contention::{ContentionResult, ContentionTest};
use leasehold_witness::{BoxError, Worker};

fn worker_hold_briefly(this: &Worker) { Worker::hold_briefly(this) }

fn contention_result_check_recovery(this: &ContentionResult, test: &ContentionTest) -> Result<(), BoxError> { ContentionResult::check_recovery(this, test) }

fn contention_test_least(this: &ContentionTest) -> MinActivity { ContentionTest::least(this) }
