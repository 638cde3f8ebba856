//! Group commit: concurrent operations share a transaction, because `BEGIN` and `COMMIT` dominate the cost of
//! a small one.

use leasehold_core::LockName;
use tokio::sync::oneshot;

use crate::error::{Failure, Result};
use crate::state::db::{Db, WriteOptions};
use crate::state::transaction::Transaction;

/// Maximum operations per transaction. More would block other processes for too long.
pub(crate) const MAX_BATCH: usize = 64;

/// The body of an operation. It may run again after a rollback.
type Work<T> = Box<dyn FnMut(&mut Transaction<'_>) -> Result<T> + Send>;

/// An operation on one lock's queue.
pub(crate) struct Operation<T> {
    pub(crate) name: LockName,
    pub(crate) options: WriteOptions,
    /// Whether the operation needs this client's liveness file, which is then created if missing.
    pub(crate) needs_liveness: bool,
    pub(crate) work: Work<T>,
}

impl<T: Send + 'static> Operation<T> {
    /// Pairs the operation with a channel for its result.
    pub(crate) fn into_item(self) -> (Box<dyn BatchItem>, oneshot::Receiver<Result<T>>) {
        let (reply, response) = oneshot::channel();
        (Box::new(Pending { operation: self, output: None, reply }), response)
    }
}

struct Pending<T> {
    operation: Operation<T>,
    output: Option<T>,
    reply: oneshot::Sender<Result<T>>,
}

/// An operation with its result type erased.
pub(crate) trait BatchItem: Send {
    fn name(&self) -> &LockName;
    fn options(&self) -> WriteOptions;
    fn needs_liveness(&self) -> bool;
    /// Returns whether the operation can be abandoned: its caller is gone and it is not a release.
    fn is_cancelled(&self) -> bool;
    fn work(&mut self, tx: &mut Transaction<'_>) -> Result<()>;
    /// Sends the result to the caller.
    fn respond(self: Box<Self>, done: Result<()>);
}

impl<T: Send + 'static> BatchItem for Pending<T> {
    fn name(&self) -> &LockName {
        &self.operation.name
    }

    fn options(&self) -> WriteOptions {
        self.operation.options
    }

    fn needs_liveness(&self) -> bool {
        self.operation.needs_liveness
    }

    fn is_cancelled(&self) -> bool {
        !self.operation.options.releases && self.reply.is_closed()
    }

    fn work(&mut self, tx: &mut Transaction<'_>) -> Result<()> {
        self.output = Some((self.operation.work)(tx)?);
        Ok(())
    }

    fn respond(self: Box<Self>, done: Result<()>) {
        let Self { operation: _, output, reply } = *self;
        let not_executed =
            || Failure::new(leasehold_core::StoreErrorKind::Unexpected, "a batched request was not executed");
        // If the caller is gone, it treats the outcome as unknown.
        let _ = reply.send(done.and_then(|()| output.ok_or_else(not_executed)));
    }
}

impl Db {
    /// Runs the operations in order, in few transactions. Two operations on one lock get separate ones, so that
    /// observers can see each. Calls `between` after each transaction.
    pub(crate) fn run_batched(&mut self, mut items: Vec<Box<dyn BatchItem>>, between: impl Fn(&mut Self)) {
        while !items.is_empty() {
            let limit = items.len().min(MAX_BATCH);
            let repeats = |at: &usize| items[..*at].iter().any(|earlier| earlier.name() == items[*at].name());
            let rest = items.split_off((1..limit).find(repeats).unwrap_or(limit));
            self.run_together(std::mem::replace(&mut items, rest));
            between(self);
        }
    }

    /// Runs all operations in one transaction. If one of them makes it fail, runs each separately.
    fn run_together(&mut self, mut items: Vec<Box<dyn BatchItem>>) {
        let done = self.try_batch(&mut items);
        let caused_by_one = |failure: &Failure| !failure.busy && !failure.is_unknown();
        let run_separately = items.len() > 1 && done.as_ref().is_err_and(caused_by_one);
        for mut item in items {
            let done =
                if run_separately { self.try_batch(std::slice::from_mut(&mut item)) } else { done.clone() };
            item.respond(done);
        }
    }

    fn try_batch(&mut self, items: &mut [Box<dyn BatchItem>]) -> Result<()> {
        if items.iter().any(|item| item.needs_liveness()) {
            self.liveness.register()?;
        }
        let options = WriteOptions {
            durable: items.iter().any(|item| item.options().durable),
            releases: items.iter().any(|item| item.options().releases),
            yields: items.iter().all(|item| item.options().yields),
        };
        let items = std::cell::RefCell::new(items);
        let cancelled = || items.try_borrow().is_ok_and(|items| items.iter().all(|item| item.is_cancelled()));
        self.write(options, &cancelled, |tx| items.borrow_mut().iter_mut().try_for_each(|item| item.work(tx)))
    }
}
