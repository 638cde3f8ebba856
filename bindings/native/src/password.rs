//! Gets passwords from the binding. The engine asks on a thread for that purpose, which wakes the binding and waits
//! for its answer.

use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

use leasehold::{Builder, Result};

use crate::handles::{Table, new_handle};
use crate::message::{Reply, Request};
use crate::worker::{Handle, Worker};

/// The engine gives up much earlier. This only ends the thread.
const MAX_WAIT: Duration = Duration::from_secs(600);

/// The latest question to each source. An answer is a password or the reason that there is none.
static QUESTIONS: Table<Sender<Result<String, String>>> = Table::new();

/// Replies with the handle of a new source. It is woken like a call whenever its password is needed.
pub fn new_source(_: Handle, _: Request<'_>) -> Result<Reply> {
    Ok(Reply::done().number(new_handle()))
}

pub(crate) fn ask(builder: Builder, source: Handle) -> Builder {
    let worker = Worker::current();
    builder.password_callback(move || {
        let (question, answer) = channel();
        worker.enter(|| QUESTIONS.insert(source, question));
        worker.wake(source);
        Ok(answer.recv_timeout(MAX_WAIT)??)
    })
}

/// It does nothing if no question is open.
pub fn answer(source: Handle, mut request: Request<'_>) -> Result<Reply> {
    let answer = if request.flag() { Ok(request.text()) } else { Err(request.text()) };
    drop(QUESTIONS.remove(source).map(|question| question.send(answer)));
    Ok(Reply::done())
}

/// Fails the questions that a worker has not answered.
pub(crate) fn end_worker(worker: &Worker) {
    drop(QUESTIONS.remove_all(worker));
}
