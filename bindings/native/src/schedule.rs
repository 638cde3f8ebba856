//! Schedules. The binding asks for each run, and ends it like that of any other job.

use std::sync::Arc;
use std::time::Duration;

use leasehold::Result;
use leasehold::bindings::schedule::Schedule;

use crate::handles::Table;
use crate::message::{Reply, Request};
use crate::worker::{Handle, Worker};
use crate::{call, client, job, lookup};

/// The schedules that have not been stopped, with the names of their jobs.
static SCHEDULES: Table<Arc<(String, Schedule)>> = Table::new();

/// Creates a job's schedule, and replies with its handle.
pub fn new(client: Handle, mut request: Request<'_>) -> Result<Reply> {
    let (description, options) = job::read_scheduled(&mut request)?;
    let schedule = Schedule::new(&description, &client::get(client)?, &options)?;
    Ok(Reply::done().number(SCHEDULES.add(Arc::new((description.name().to_owned(), schedule)))))
}

/// Starts a call that fails if the store refuses the client. The schedule is then stopped.
pub fn check(schedule: Handle, _: Request<'_>) -> Result<Reply> {
    let named = SCHEDULES.read(schedule, Arc::clone);
    call::start(async move {
        if let Some(named) = named
            && let Err(error) = named.1.check_login().await
        {
            SCHEDULES.remove(schedule);
            return Err(error);
        }
        Ok(Reply::done())
    })
}

/// Starts a call that ends when the given time has passed since a stop or a close.
pub fn after_grace(schedule: Handle, mut request: Request<'_>) -> Result<Reply> {
    let grace = request.duration().unwrap_or_default();
    let over = SCHEDULES.read(schedule, |named| named.1.after_grace(grace));
    call::start(async move {
        if let Some(over) = over {
            over.await;
        }
        Ok(Reply::done())
    })
}

/// Takes the lease of the previous run. The result says whether there is another, and then describes it. With the option
/// `reads_rows`, it may also be a lookup.
pub fn next_run(schedule: Handle, mut request: Request<'_>) -> Result<Reply> {
    job::leave_retry_to_schedule(request.number());
    let named = SCHEDULES.read(schedule, Arc::clone);
    let lookups = named.as_deref().map(|(_, schedule)| schedule.lookups()).unwrap_or_default();
    call::start(lookup::drive(lookups, async move {
        if let Some((name, schedule)) = named.as_deref()
            && let Some(run) = schedule.next_run().await
        {
            return Ok(job::describe_run(Reply::done(), name, run).await);
        }
        Ok(Reply::done().flag(false))
    }))
}

/// It does nothing a second time.
pub fn stop(schedule: Handle, _: Request<'_>) -> Result<Reply> {
    if let Some((_, schedule)) = SCHEDULES.remove(schedule).as_deref() {
        schedule.stop();
    }
    Ok(Reply::done())
}

/// Replies with times since the epoch. A schedule that has been stopped has none.
pub fn firings_after(schedule: Handle, mut request: Request<'_>) -> Result<Reply> {
    let after = request.duration().unwrap_or_default().as_micros().try_into().unwrap_or(u64::MAX);
    let count = request.number().try_into().unwrap_or_default();
    let named = SCHEDULES.read(schedule, Arc::clone);
    let firings = named.as_deref().map(|(_, schedule)| schedule.firings_after(after, count));
    let write = |reply: Reply, micros| reply.duration(Some(Duration::from_micros(micros)));
    Ok(Reply::done().list(firings.unwrap_or_default(), write))
}

/// Stops a worker's schedules.
pub(crate) fn end_worker(worker: &Worker) {
    for (_, named) in SCHEDULES.remove_all(worker) {
        named.1.stop();
    }
}
