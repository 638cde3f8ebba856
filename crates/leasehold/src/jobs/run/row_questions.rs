//! Lets a job with `db` ask about its row before it has a lease.
//!
//! The engine has no connection, so whoever polls the begin of a run also answers its questions. No lease is held meanwhile.

use std::future::poll_fn;
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use futures_util::FutureExt as _;
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{Code, ConfigError, LockName, Marker, Result};
use tokio::sync::oneshot;

use crate::client::Leasehold;
use crate::jobs::facts::attempts::StoredAttempt;
use crate::jobs::facts::read::Facts;
use crate::jobs::outcome::AttemptEnd;
use crate::markers::{self, PeriodSlot, Relation, SlotMarker};

/// What the caller's database has for the slot of a run.
#[derive(Debug, Clone)]
pub(crate) enum RowState {
    /// The work has committed, and has left this text to remember.
    Done(Option<String>),
    /// A transaction is doing the work.
    Claimed,
    /// SQLite's write lock or a serialization failure is in the way, because of this work or of any other.
    Contended,
    /// The work has not committed, and the database cannot tell whether a transaction is doing it.
    Undecided,
    Missing,
}

/// Why a run asks.
#[derive(Debug, Clone)]
pub(crate) enum Occasion {
    /// A marker names the row with this `run`.
    Marked(String),
    /// Its lock is busy, so it also asks whether the row is claimed.
    Busy,
}

/// The row that a run asks about.
#[derive(Debug, Clone)]
pub(crate) struct RowQuery {
    pub(crate) client: Leasehold,
    /// The job's name, without its namespace.
    pub(crate) name: LockName,
    /// The key of the run's slot.
    pub(crate) slot: String,
    /// The marker that its success would write.
    pub(crate) marker: Option<SlotMarker>,
    /// How long the job waits for its lock, if that has a limit.
    pub(crate) wait: Option<Duration>,
    pub(crate) occasion: Occasion,
    /// Whether the connection has an open transaction.
    pub(crate) is_joined: bool,
}

/// A query for whose answer a run waits. If it is dropped, that run gets an error.
#[derive(Debug)]
pub(crate) struct Question {
    pub(crate) query: Box<RowQuery>,
    reply: oneshot::Sender<RowState>,
}

impl Question {
    pub(crate) fn answer(self, state: RowState) {
        // The run may have been stopped.
        drop(self.reply.send(state));
    }
}

/// Passes the questions of one caller's runs to that caller.
#[derive(Debug)]
pub(crate) struct Questions {
    pub(super) is_joined: bool,
    asked: Mutex<Option<Question>>,
    /// It is kept here, so that the tries of a scheduler know what its standby has found.
    overruled: Mutex<Option<Overruled>>,
}

impl Questions {
    /// The caller `is_joined` if its connection has an open transaction.
    pub(crate) fn new(is_joined: bool) -> Arc<Self> {
        Arc::new(Self { is_joined, asked: Mutex::default(), overruled: Mutex::default() })
    }

    /// Polls `begin` until it ends or has a question.
    pub(crate) async fn next<F: Future + Unpin>(&self, begin: &mut F) -> ControlFlow<F::Output, Question> {
        poll_fn(|context| {
            let polled = begin.poll_unpin(context);
            match (polled, self.asked.lock().ignore_poison().take()) {
                (Poll::Ready(begun), _) => Poll::Ready(ControlFlow::Break(begun)),
                (Poll::Pending, Some(question)) => Poll::Ready(ControlFlow::Continue(question)),
                (Poll::Pending, None) => Poll::Pending,
            }
        })
        .await
    }
}

/// One run's way to its row, and the marker that it has found not to count.
#[derive(Debug)]
pub(crate) struct RowCheck {
    pub(super) questions: Arc<Questions>,
    /// The key of its slot.
    slot: String,
}

/// A marker whose row is not in the caller's database.
#[derive(Debug, Clone)]
struct Overruled {
    slot: String,
    row: String,
    token: u64,
}

impl RowCheck {
    pub(super) fn new(questions: Arc<Questions>, slot: &PeriodSlot) -> Self {
        Self { questions, slot: slot.key().to_owned() }
    }

    pub(super) async fn ask(&self, query: RowQuery) -> Result<RowState> {
        let (reply, answer) = oneshot::channel();
        *self.questions.asked.lock().ignore_poison() = Some(Question { query: Box::new(query), reply });
        let unread =
            |_| ConfigError::new("the job's row in leasehold_done could not be read").code(Code::DATABASE);
        Ok(answer.await.map_err(unread)?)
    }

    fn overruled(&self) -> Option<Overruled> {
        self.questions
            .overruled
            .lock()
            .ignore_poison()
            .clone()
            .filter(|overruled| overruled.slot == self.slot)
    }

    pub(super) fn overrule(&self, marker: &Marker) {
        let token = markers::token_of(marker).map_or(0, |token| token.get());
        let overruled = markers::row_of(marker).map(|row| Overruled { slot: self.slot.clone(), row, token });
        *self.questions.overruled.lock().ignore_poison() = overruled;
    }

    /// Returns the `run` of the row that the overruled marker names.
    pub(super) fn overruled_row(&self) -> Option<String> {
        self.overruled().map(|overruled| overruled.row)
    }

    /// Removes the overruled marker from the facts.
    pub(super) fn weigh_marker(&self, facts: &mut Facts) {
        if let Some(row) = self.overruled_row() {
            facts.marker.take_if(|marker| markers::row_of(marker).as_ref() == Some(&row));
        }
    }

    /// Removes the attempts that have led to the overruled marker. It also removes a success whose run still has the lock,
    /// because only the marker that follows says whether there is a row to ask about.
    pub(super) fn weigh_attempts(&self, facts: &mut Facts) {
        let overruled = self.overruled().map_or(0, |overruled| overruled.token);
        let holder = facts.lock.holder().map(|holder| holder.token.get());
        let is_void = |StoredAttempt { text, .. }: &StoredAttempt| {
            let is_ending =
                text.end == Some(AttemptEnd::Succeeded) && holder.is_some_and(|it| it <= text.token);
            text.token <= overruled || is_ending
        };
        facts.attempts.retain(|attempt| attempt.relation != Relation::Same || !is_void(attempt));
    }
}
