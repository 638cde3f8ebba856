//! Finds out whether the store accepts a schedule's client.

use std::sync::Arc;

use futures_util::FutureExt as _;
use leasehold_core::{Error, LockName, Op, Result, Store};

use crate::client::Leasehold;

/// Fails if the store refuses the client in a way that waiting cannot help. A schedule would otherwise look healthy, and
/// never run.
pub(crate) async fn check_login(client: &Leasehold, job: &str) -> Result<()> {
    let schedulers = &client.client.schedulers;
    if !schedulers.is_login_check_due(client.clock().now()) {
        return Ok(());
    }
    let name = LockName::parse(job)?.within(client.namespace())?;
    let target = name.clone();
    let inspect = move |store: Arc<dyn Store>| {
        let target = target.clone();
        async move { store.inspect(&target).await }.boxed()
    };
    let mut inspected = client.client.request(Op::Inspect, Some(name.clone()), inspect.clone()).await;
    // An unknown error may be a refusal, but counts as one only if it lasts for the client's timeout.
    if inspected.as_ref().is_err_and(|error| error.is_unrecognized() && !error.is_interruption()) {
        inspected = client.client.request_with_retry(Op::Inspect, Some(name), inspect).await;
    }
    match inspected {
        Err(error @ Error::Store(_)) if !error.is_worth_waiting_out() => return Err(error),
        Err(Error::Store(_)) => schedulers.note_unanswered_login(client.clock().now()),
        // The schedule of a closed client ends by itself.
        _ => {}
    }
    Ok(())
}
