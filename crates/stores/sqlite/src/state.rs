//! The worker thread, which owns the connection and runs all transactions, and the handle to it.

mod cleanup;
pub(crate) mod db;
pub(crate) mod excerpt;
pub(crate) mod fork;
pub(crate) mod group_commit;
mod post_commit;
mod progress;
pub(crate) mod transaction;
pub(crate) mod worker;

use std::path::PathBuf;

use leasehold_core::{Code, LockName, Op, Result, StoreErrorKind};

use self::db::Db;
use self::group_commit::Operation;
use self::worker::Worker;
use crate::conn::retry::Cancelled;
use crate::error::{self, Failure};

/// Sends jobs to the worker thread, and adds context to their errors.
pub(crate) struct Client {
    pub(crate) worker: Worker,
    /// The absolute path of the database file.
    pub(crate) path: PathBuf,
    /// The store's name in error messages.
    pub(crate) label: String,
    /// The process that opened the store. A forked child must not use the connection.
    pid: u32,
}

impl Client {
    pub(crate) fn new(worker: Worker, path: PathBuf, label: String) -> Self {
        Self { worker, path, label, pid: std::process::id() }
    }

    /// Runs a job on the worker thread.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        op: Op,
        name: Option<&LockName>,
        job: impl FnOnce(&mut Db, Cancelled<'_>) -> error::Result<T> + Send + 'static,
    ) -> Result<T> {
        let result = match self.check_not_forked() {
            Ok(()) => self.worker.run(op, job).await,
            Err(fork) => Err(fork),
        };
        result.map_err(|failure| failure.into_error(op, name, &self.label))
    }

    /// Runs an operation in a transaction shared with concurrent operations.
    pub(crate) async fn run_batched<T: Send + 'static>(&self, op: Op, operation: Operation<T>) -> Result<T> {
        let name = operation.name.clone();
        let result = match self.check_not_forked() {
            Ok(()) => self.worker.run_batched(operation).await,
            Err(fork) => Err(fork),
        };
        result.map_err(|failure| failure.into_error(op, Some(&name), &self.label))
    }

    /// Like [`run_batched`](Self::run_batched), for many operations, which the worker receives at once.
    pub(crate) async fn run_all<T: Send + 'static>(
        &self,
        op: Op,
        operations: Vec<Operation<T>>,
        on_result: impl Fn(usize, Result<T>),
    ) {
        let names: Vec<_> = operations.iter().map(|operation| operation.name.clone()).collect();
        let report = |index: usize, result: error::Result<T>| {
            on_result(
                index,
                result.map_err(|failure| failure.into_error(op, Some(&names[index]), &self.label)),
            );
        };
        match self.check_not_forked().and_then(|()| self.worker.submit(operations)) {
            Ok(responses) => {
                for (index, response) in responses.enumerate() {
                    report(index, response.await);
                }
            }
            Err(failure) => (0..names.len()).for_each(|index| report(index, Err(failure.clone()))),
        }
    }

    /// Fails in a forked child, which has no worker thread.
    fn check_not_forked(&self) -> error::Result<()> {
        if std::process::id() == self.pid {
            return Ok(());
        }
        let message = "this process is a fork of the one that opened the store";
        Err(Failure::new(StoreErrorKind::Unexpected, message)
            .code(Code::FORKED)
            .help("open the store after the fork"))
    }

    /// Closes the database. Does nothing in a forked child.
    pub(crate) async fn close(&self) -> Result<()> {
        if std::process::id() != self.pid {
            return Ok(());
        }
        self.worker.close().await.map_err(|failure| failure.into_error(Op::Close, None, &self.label))
    }
}
