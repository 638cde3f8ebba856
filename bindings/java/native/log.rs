//! Queues the engine's log events for `System.Logger`, which a Java thread feeds from here.

use leasehold::Result;
use leasehold::bindings::log::forward;

use crate::handles::Handle;
use crate::message::{Reply, Request};
use crate::queue::Queue;

static RECORDS: Queue<(u8, String)> = Queue::new(10_000);

pub(crate) fn set_level(_: Handle, mut request: Request<'_>) -> Result<Reply> {
    forward(request.number().try_into().unwrap_or(u8::MAX), |level, text| RECORDS.push((level, text)));
    Ok(Reply::done())
}

/// Waits until there are records, without taking them.
pub(crate) fn await_records(_: Handle, _: Request<'_>) -> Result<Reply> {
    RECORDS.wait();
    Ok(Reply::done())
}

/// Ends the current or the next wait of [`await_records`].
pub(crate) fn interrupt(_: Handle, _: Request<'_>) -> Result<Reply> {
    RECORDS.interrupt();
    Ok(Reply::done())
}

/// Takes the records that there are now.
pub(crate) fn take_records(_: Handle, _: Request<'_>) -> Result<Reply> {
    Ok(Reply::done().list(RECORDS.take(), |reply, (level, text)| reply.number(level.into()).text(&text)))
}
