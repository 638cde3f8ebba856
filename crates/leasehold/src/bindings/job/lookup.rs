//! The reads that a job with `db` needs before it has a lease. The binding makes them on its own connection.

use std::ops::ControlFlow;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;

use crate::jobs::run::row_questions::{Question, Questions, RowQuery, RowState};

/// Interrupts the begin of a run whenever that needs its row. The default is for a job that never does.
#[derive(Debug, Clone, Default)]
pub struct Lookups(pub(in crate::bindings) Option<Arc<Questions>>);

impl Lookups {
    /// For a job with `db`. It `is_joined` if its connection has an open transaction.
    #[must_use]
    pub fn new(is_joined: bool) -> Self {
        Self(Some(Questions::new(is_joined)))
    }

    /// Awaits a future that begins a run with these lookups, until it ends or needs one.
    pub async fn drive<T>(self, begin: impl Future<Output = T> + Send + 'static) -> Progress<T> {
        self.resume(begin.boxed()).await
    }

    async fn resume<T>(self, mut begin: BoxFuture<'static, T>) -> Progress<T> {
        let Some(questions) = &self.0 else { return Progress::Ready(begin.await) };
        match questions.next(&mut begin).await {
            ControlFlow::Break(begun) => Progress::Ready(begun),
            ControlFlow::Continue(question) => {
                Progress::Lookup(Lookup { lookups: self, begin, question, found: Arc::default() })
            }
        }
    }
}

/// How far the begin of a run has got.
#[derive(Debug)]
pub enum Progress<T> {
    /// It has ended.
    Ready(T),
    /// The caller must read the job's row.
    Lookup(Lookup<T>),
}

/// A begin that holds no lease, and waits for its row. Run its [transaction](crate::bindings::db::Transaction::of_job_lookup), give
/// the connection back, and [go on](Self::go_on). Dropping it cancels the begin.
pub struct Lookup<T> {
    lookups: Lookups,
    begin: BoxFuture<'static, T>,
    question: Question,
    /// Set by the read.
    pub(in crate::bindings) found: Arc<OnceLock<RowState>>,
}

impl<T> Lookup<T> {
    pub(in crate::bindings) fn query(&self) -> &RowQuery {
        &self.question.query
    }

    /// Returns how long the read may wait for a connection of a pool.
    #[must_use]
    pub fn connection_wait(&self) -> Duration {
        self.query().connection_wait()
    }

    /// Goes on with what the read has found. If that has failed, a run fails, and a schedule asks again after a delay.
    pub async fn go_on(self) -> Progress<T> {
        let Self { lookups, begin, question, found } = self;
        match found.get() {
            Some(state) => question.answer(state.clone()),
            None => drop(question),
        }
        lookups.resume(begin).await
    }
}

impl<T> std::fmt::Debug for Lookup<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Lookup").field("query", self.query()).finish_non_exhaustive()
    }
}
