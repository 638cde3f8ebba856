//! Makes `acquire` and `try` respect `leasehold pause`.

use std::time::Duration;

use leasehold::config::Origin;
use leasehold::{BootTime, Code, Leasehold, Marker};
use leasehold_query::format;
use leasehold_query::{ledger, pauses};

use super::NOT_ACQUIRED;
use crate::context::global::Global;
use crate::context::{connect, settings};
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::printer::Printer;
use crate::runner::plan::Plan;
use crate::runner::store_timeout;

/// Returns the pause that currently covers the lock. An unresponsive store costs one timeout.
pub(super) async fn current(client: &Leasehold, plan: &Plan) -> leasehold::Result<Option<Marker>> {
    let read = ledger::read_state(client, &plan.name, None, false);
    Ok(store_timeout::within_timeout(plan, client, client.clock().now(), read).await?.paused)
}

/// Returns once the lock is no longer paused, or fails when the plan's wait ends at `deadline`.
pub(super) async fn wait_until_resumed(
    client: &Leasehold,
    plan: &Plan,
    first: Marker,
    deadline: Option<BootTime>,
    global: &Global,
    printer: Printer,
) -> Result<(), Failure> {
    let clock = client.clock();
    let left = || deadline.map_or(Duration::MAX, |deadline| deadline.since(clock.now()));
    if plan.wait.is_none() || left().is_zero() {
        return Err(paused_failure(client, plan, &first, global));
    }
    printer.notice("", format_args!("waiting: {} is {}", plan.name, pauses::describe(&first, clock)));
    loop {
        tokio::time::sleep(pauses::POLL_INTERVAL.min(left())).await;
        match current(client, plan).await {
            Ok(None) => return Ok(()),
            Ok(Some(marker)) if left().is_zero() => {
                return Err(paused_failure(client, plan, &marker, global));
            }
            Err(error) if error.is_server_full() && !left().is_zero() => {}
            Err(error) if left().is_zero() || !error.is_interruption() || !rides_out_outages(plan) => {
                return Err(connect::failure(&error, NOT_ACQUIRED, false));
            }
            Ok(Some(_)) | Err(_) => {}
        }
    }
}

/// Returns whether to keep waiting through an outage. An explicit store timeout limits an outage even during
/// a wait.
fn rides_out_outages(plan: &Plan) -> bool {
    plan.store.timeout.origin == Origin::Default
}

fn paused_failure(client: &Leasehold, plan: &Plan, marker: &Marker, global: &Global) -> Failure {
    let code = if plan.wait.is_some() { Code::TIMED_OUT } else { Code::BUSY };
    let message = format!("{} is {}", plan.name, pauses::describe(marker, client.clock()));
    let failure = Failure { retryable: true, ..Failure::new(code, exit::TEMPFAIL, message) };
    let resume = settings::command(global, &["resume", &format::sanitize(&marker.key)]);
    failure.row("effect", NOT_ACQUIRED).hint(format!("{resume}   ends the pause"))
}
