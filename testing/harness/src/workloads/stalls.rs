//! The stall test on any store, run until it has taken every path.

use std::time::Duration;

use leasehold_conformance::{Check, MinActivity, Report, check_history, ensure};
use leasehold_witness::stalls::{self, StallResult, StallTest};

/// Longer than a waiter's short grant, so that a stall can end between the two.
const TTL: Duration = Duration::from_secs(3);
/// A machine that has not taken every path after this long never will.
const OVERTIME: Duration = Duration::from_secs(120);

/// Runs a stall test for at least `lasting`, and checks it.
///
/// # Errors
///
/// Fails for a violation, a path that is never taken, or a caller that gets no lease after its stall.
pub async fn run_on(store: &str, lasting: Duration) -> Check<(StallResult, Report)> {
    let mut test = StallTest::new("stalls", TTL, lasting);
    test.overtime = OVERTIME;
    let run =
        stalls::run(&test, async |builder| builder.timeout(Duration::from_secs(20)).connect(store).await);
    let result = Box::pin(run).await?;
    let report = check_history(&result.history);
    report.judge(&MinActivity { contended: 1, ..MinActivity::default() })?;
    ensure!(result.untested.is_empty(), "not reached: {}; {report}", result.untested.join(", "));
    Ok((result, report))
}
