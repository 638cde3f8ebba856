//! Makes `acquire` and `try` respect `leasehold pause`.

use std::time::Duration;

use leasehold::config::Origin;
use leasehold::{BootTime, Code, Leasehold, Marker};

use super::NOTHING_TAKEN;
use crate::context::global::Global;
use crate::context::{connect, settings};
use crate::output::error::Failure;
use crate::output::printer::Talk;
use crate::output::{exit, format};
use crate::query::{ledger, pauses};
use crate::runner::plan::Plan;
use crate::runner::store_timeout;

/// How often to poll a pause. It can be resumed early, and no store sends a notification for that.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Returns the pause that currently covers the lock. An unresponsive store costs one timeout.
pub(super) async fn current(client: &Leasehold, plan: &Plan) -> leasehold::Result<Option<Marker>> {
    let look = ledger::look(client, &plan.name, None, false);
    Ok(store_timeout::within(plan, client.clock().now(), plan.store.timeout.value, look).await?.paused)
}

/// Returns once the lock is no longer paused, or fails when the plan's wait ends at `deadline`.
pub(super) async fn wait_out(
    client: &Leasehold,
    plan: &Plan,
    first: Marker,
    deadline: Option<BootTime>,
    global: &Global,
    talk: Talk,
) -> Result<(), Failure> {
    let clock = client.clock();
    let left = || deadline.map_or(Duration::MAX, |deadline| deadline.since(clock.now()));
    if plan.wait.is_none() || left().is_zero() {
        return Err(refused(client, plan, &first, global));
    }
    talk.notice("", format_args!("waiting: {} is {}", plan.name, pauses::said(&first, clock)));
    loop {
        tokio::time::sleep(POLL_INTERVAL.min(left())).await;
        match current(client, plan).await {
            Ok(None) => return Ok(()),
            Ok(Some(mark)) if left().is_zero() => return Err(refused(client, plan, &mark, global)),
            Err(error) if left().is_zero() || !connect::is_down(&error) || !rides_out_outages(plan) => {
                return Err(connect::failure(&error, NOTHING_TAKEN, false));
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

fn refused(client: &Leasehold, plan: &Plan, mark: &Marker, global: &Global) -> Failure {
    let code = if plan.wait.is_some() { Code::TIMED_OUT } else { Code::BUSY };
    let message = format!("{} is {}", plan.name, pauses::said(mark, client.clock()));
    let failure = Failure { retryable: true, ..Failure::new(code, exit::TEMPFAIL, message) };
    let resume = settings::command(global, &["resume", &format::harmless(&mark.key)]);
    failure.row("effect", NOTHING_TAKEN).hint(format!("{resume}   ends the pause"))
}
