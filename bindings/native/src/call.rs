//! An operation in progress. It advances only while the binding polls it, and is cancelled when it is dropped.

use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use leasehold::bindings::IgnorePoison as _;
use leasehold::bindings::{Parker, poll_blocking};
use leasehold::{Clock, Result};

use crate::handles::{Table, new_handle};
use crate::message::{Reply, Request, Status};
use crate::worker::{Handle, Worker};

/// How long a thread waits here, where it cannot be interrupted. Most calls end sooner, and so need no second thread.
const NATIVE_WAIT: Duration = Duration::from_millis(20);

static CALLS: Table<Arc<Call>> = Table::new();

struct Call {
    /// `None` once the call has ended.
    future: Mutex<Option<BoxFuture<'static, Result<Reply>>>>,
    signal: Arc<Signal>,
}

/// Wakes the thread that waits in [`block`]. If there is none, the wake-up goes to the worker's queue.
#[derive(Debug)]
struct Signal {
    call: Handle,
    worker: Arc<Worker>,
    parker: Parker,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        if !self.parker.unpark() {
            self.worker.wake(self.call);
        }
    }
}

impl Call {
    /// Returns the result if this poll has produced it.
    fn poll(&self, is_blocking: bool) -> Option<Result<Reply>> {
        // Taken out, so that a panic drops it.
        let mut slot = self.future.lock().ignore_poison();
        let mut future = slot.take()?;
        let waker = Waker::from(self.signal.clone());
        let context = &mut Context::from_waker(&waker);
        let polled =
            if is_blocking { poll_blocking(future.as_mut(), context) } else { future.poll_unpin(context) };
        let Poll::Ready(result) = polled else {
            *slot = Some(future);
            return None;
        };
        CALLS.remove(self.signal.call);
        Some(result)
    }
}

/// Creates a call, and returns the reply that names it.
pub(crate) fn start(future: impl Future<Output = Result<Reply>> + Send + 'static) -> Result<Reply> {
    Ok(Reply::done().number(add(future)))
}

/// Creates a call.
pub(crate) fn add(future: impl Future<Output = Result<Reply>> + Send + 'static) -> Handle {
    let call = new_handle();
    let signal = Arc::new(Signal { call, worker: Worker::current(), parker: Parker::default() });
    CALLS.insert(call, Arc::new(Call { future: Mutex::new(Some(future.boxed())), signal }));
    call
}

fn pending() -> Result<Reply> {
    Ok(Reply::new(Status::Pending))
}

/// Polls without waiting. A call that has ended is reported as pending.
pub fn poll(call: Handle, _: Request<'_>) -> Result<Reply> {
    let Some(call) = CALLS.read(call, Arc::clone) else { return pending() };
    call.signal.parker.leave();
    call.poll(false).unwrap_or_else(pending)
}

/// Polls for a thread that does nothing else until the call ends. It also waits a little.
pub fn block(call: Handle, _: Request<'_>) -> Result<Reply> {
    let Some(call) = CALLS.read(call, Arc::clone) else { return pending() };
    call.signal.parker.attend();
    let clock = Clock::system();
    let mut until = None;
    loop {
        if let Some(result) = call.poll(true) {
            return result;
        }
        let now = clock.now();
        if !call.signal.parker.wait(until.get_or_insert(now.after(NATIVE_WAIT)).since(now)) {
            return pending();
        }
    }
}

/// Drops a call. It does nothing once the call has ended.
pub fn cancel(call: Handle, _: Request<'_>) -> Result<Reply> {
    if let Some(call) = CALLS.remove(call) {
        drop(call.future.lock().ignore_poison().take());
    }
    Ok(Reply::done())
}

/// Ends the current or the next wait of [`next_woken`].
pub fn interrupt(_: Handle, _: Request<'_>) -> Result<Reply> {
    Worker::current().woken.interrupt();
    Ok(Reply::done())
}

/// Waits until calls are woken, and returns them.
pub fn next_woken(handle: Handle, request: Request<'_>) -> Result<Reply> {
    Worker::current().woken.wait();
    take_woken(handle, request)
}

/// Returns the calls that have been woken, without waiting.
pub fn take_woken(_: Handle, _: Request<'_>) -> Result<Reply> {
    Ok(Reply::done().list(Worker::current().woken.take(), Reply::number))
}

/// Cancels a worker's calls.
pub(crate) fn end_worker(worker: &Worker) {
    drop(CALLS.remove_all(worker));
}
