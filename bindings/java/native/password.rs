//! Gets passwords from Java. The engine asks on a thread for that purpose, which wakes Java and waits for its answer.

use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

use leasehold::{Builder, Result};

use crate::call;
use crate::handles::{Handle, Table, new_handle};
use crate::message::{Reply, Request};

/// The engine gives up much earlier. This only ends the thread.
const MAX_WAIT: Duration = Duration::from_secs(600);

/// The latest question to each source. An answer is a password or the reason that there is none.
static QUESTIONS: Table<Sender<Result<String, String>>> = Table::new();

/// Replies with the handle of a new source. It is woken like a call whenever its password is needed.
pub(crate) fn new_source(_: Handle, _: Request<'_>) -> Result<Reply> {
    Ok(Reply::done().number(new_handle()))
}

pub(crate) fn ask(builder: Builder, source: Handle) -> Builder {
    builder.password_callback(move || {
        let (question, answer) = channel();
        QUESTIONS.insert(source, question);
        call::wake(source);
        Ok(answer.recv_timeout(MAX_WAIT)??)
    })
}

/// It does nothing if no question is open.
pub(crate) fn answer(source: Handle, mut request: Request<'_>) -> Result<Reply> {
    let answer = if request.flag() { Ok(request.text()) } else { Err(request.text()) };
    drop(QUESTIONS.remove(source).map(|question| question.send(answer)));
    Ok(Reply::done())
}
