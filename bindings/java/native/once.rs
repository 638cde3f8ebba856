//! Jobs that run once. Java runs the job between `begin` and `end`.

use std::ops::ControlFlow;

use leasehold::bindings::once::{Description, check_period};
use leasehold::{Lost, LostReason, OnceOutcome, Result};

use crate::handles::Handle;
use crate::message::{Reply, Request};
use crate::{call, client, convert, lease};

fn read_description(request: &mut Request<'_>) -> Result<Description> {
    let (name, period, tz) = (request.text(), request.optional_text(), request.optional_text());
    period.iter().try_for_each(|period| check_period(period, "oncePer"))?;
    let (remember, ttl, wait) = (request.duration(), request.duration(), request.duration());
    Ok(Description { name, period, remember, ttl, tz, wait })
}

/// The result is `run` and a lease, or says why the job should not run.
pub(crate) fn begin(client: Handle, mut request: Request<'_>) -> Result<Reply> {
    let (client, description) = (client::get(client)?, read_description(&mut request)?);
    call::start(async move {
        Ok(match description.begin(&client).await? {
            ControlFlow::Continue(attempt) => {
                let (reply, leases) = (Reply::done().text("run"), vec![attempt.lease()]);
                lease::hold(reply, &[description.name], leases, Some(attempt)).await
            }
            ControlFlow::Break(OnceOutcome::AlreadyDone { by, age, .. }) => {
                Reply::done().text("done").text(&by).duration(Some(age))
            }
            ControlFlow::Break(OnceOutcome::InProgress(busy)) => {
                convert::busy(Reply::done().text("busy"), &busy)
            }
            ControlFlow::Break(OnceOutcome::Ran(_)) => unreachable!("`begin` does not run the job"),
        })
    })
}

/// Marks the job as done if it succeeded under a valid lease, and releases the lease.
pub(crate) fn end(lease: Handle, mut request: Request<'_>) -> Result<Reply> {
    let attempt = lease::take(lease).and_then(|held| held.attempt).ok_or(Lost::new(LostReason::Released))?;
    let succeeded = request.flag();
    call::start(async move { attempt.end(succeeded).await.map(|()| Reply::done()) })
}

pub(crate) fn forget(client: Handle, mut request: Request<'_>) -> Result<Reply> {
    let once = read_description(&mut request)?.once(&client::get(client)?);
    call::start(async move { Ok(Reply::done().flag(once.forget().await?)) })
}
