//! Group commit: concurrent operations share a transaction, because `BEGIN` and `COMMIT` dominate the cost of
//! a small one.

use leasehold_core::LockName;
use tokio::sync::oneshot;

use crate::error::{Fail, Result};
use crate::state::db::{Db, How};
use crate::state::transaction::Round;

/// The body of an operation. It may run again after a rollback.
type Work<T> = Box<dyn FnMut(&mut Round<'_>) -> Result<T> + Send>;

/// An operation on one lock's queue.
pub(crate) struct Step<T> {
    pub(crate) name: LockName,
    pub(crate) how: How,
    /// Whether the operation needs this client's liveness FIFO, which is then created if missing.
    pub(crate) lives: bool,
    pub(crate) work: Work<T>,
}

impl<T: Send + 'static> Step<T> {
    /// Pairs the operation with the channel for its result.
    pub(crate) fn answering(self, answer: oneshot::Sender<Result<T>>) -> impl Part {
        Asked { step: self, made: None, answer }
    }
}

struct Asked<T> {
    step: Step<T>,
    made: Option<T>,
    answer: oneshot::Sender<Result<T>>,
}

/// An operation with its result type erased.
pub(crate) trait Part: Send {
    fn name(&self) -> &LockName;
    fn how(&self) -> How;
    fn lives(&self) -> bool;
    /// Returns whether the operation can be abandoned: its caller is gone and it is not a release.
    fn is_gone(&self) -> bool;
    fn work(&mut self, round: &mut Round<'_>) -> Result<()>;
    /// Sends the result to the caller.
    fn tell(self: Box<Self>, done: Result<()>);
}

impl<T: Send + 'static> Part for Asked<T> {
    fn name(&self) -> &LockName {
        &self.step.name
    }

    fn how(&self) -> How {
        self.step.how
    }

    fn lives(&self) -> bool {
        self.step.lives
    }

    fn is_gone(&self) -> bool {
        !self.step.how.gives && self.answer.is_closed()
    }

    fn work(&mut self, round: &mut Round<'_>) -> Result<()> {
        self.made = Some((self.step.work)(round)?);
        Ok(())
    }

    fn tell(self: Box<Self>, done: Result<()>) {
        let Self { step: _, made, answer } = *self;
        let nothing =
            || Fail::new(leasehold_core::StoreErrorKind::Unexpected, "a batched request was not executed");
        // If the caller is gone, it treats the outcome as unknown.
        let _ = answer.send(done.and_then(|()| made.ok_or_else(nothing)));
    }
}

impl Db {
    /// Runs all operations in one transaction. If one of them makes it fail, runs each separately.
    pub(crate) fn share(&mut self, mut parts: Vec<Box<dyn Part>>) {
        let done = self.try_share(&mut parts);
        let own = |fail: &Fail| !fail.busy && !fail.is_unknown();
        let alone = parts.len() > 1 && done.as_ref().is_err_and(own);
        for mut part in parts {
            let done = if alone { self.try_share(std::slice::from_mut(&mut part)) } else { done.clone() };
            part.tell(done);
        }
        self.tidy_seldom();
    }

    fn try_share(&mut self, parts: &mut [Box<dyn Part>]) -> Result<()> {
        if parts.iter().any(|part| part.lives()) {
            self.lives.mine()?;
        }
        let how = How {
            durable: parts.iter().any(|part| part.how().durable),
            gives: parts.iter().any(|part| part.how().gives),
        };
        let parts = std::cell::RefCell::new(parts);
        let gone = || parts.try_borrow().is_ok_and(|parts| parts.iter().all(|part| part.is_gone()));
        self.write(how, &gone, |round| parts.borrow_mut().iter_mut().try_for_each(|part| part.work(round)))
    }
}
