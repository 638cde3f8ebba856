//! How a request of `leasehold trigger`, its answer and its result are stored.
//!
//! The request is in the [list](super::requests) that every scheduler reads, until it is closed. The rest is under the
//! job's `lh:triggers:..`: the answer as `ID`, the result of the last run as `ID.end`, and a scheduler's conclusion as
//! `ID.closed`. A marker cannot be changed, so all schedulers follow the first answer, and a request is either taken or
//! withdrawn.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use jiff::Timestamp;
use jiff::civil::{Date, DateTime};
use leasehold_core::{Code, ConfigError, LockName, Marker, MarkerKind, MarkerOutcome, Result};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::requests;
use crate::client::Leasehold;
use crate::history::{Outcome, digest};
use crate::markers::{self, Put, Work};

/// For how long a request is pursued.
pub(crate) const LIFETIME: Duration = Duration::from_secs(86_400);

/// The time by which an operator names a firing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FiringTime(pub(crate) When);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum When {
    /// A day in the schedule's zone.
    Day(Date),
    /// A time in the schedule's zone.
    Local(DateTime),
    /// A time with an offset.
    Instant(Timestamp),
}

impl FromStr for FiringTime {
    type Err = ConfigError;

    fn from_str(text: &str) -> Result<Self, ConfigError> {
        let day = text.parse().ok().filter(|_| !text.contains(['T', 't', ' '])).map(When::Day);
        let time = || text.parse().map(When::Instant).or_else(|_| text.parse().map(When::Local)).ok();
        day.or_else(time).map(Self).ok_or_else(|| {
            ConfigError::new("expected a date, or a date and a time")
                .code(Code::VALUE)
                .help("write 2026-12-29, 2026-12-29T02:00 or 2026-12-29T01:00:00Z")
        })
    }
}

impl fmt::Display for FiringTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            When::Day(day) => day.fmt(f),
            When::Local(time) => time.fmt(f),
            When::Instant(time) => time.fmt(f),
        }
    }
}

/// What an operator has asked for.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Request {
    pub(crate) job: String,
    /// A [`FiringTime`]. `None` is the latest firing.
    pub(crate) time: Option<String>,
    pub(crate) again: bool,
    /// The period to prefer, if several lines have the job's name.
    pub(crate) period: Option<String>,
}

/// A request in the list.
#[derive(Debug, Clone)]
pub(crate) struct Listed {
    pub(crate) id: String,
    pub(crate) request: Request,
    pub(crate) age: Duration,
    pub(crate) left: Duration,
}

/// What makes a run that of a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Trigger {
    /// The request's id, under which its attempts are counted.
    pub(crate) id: String,
    /// Whether the firing's own marker does not stop it. It then has a marker of its own.
    pub(crate) is_rerun: bool,
    /// Whether a firing of a later slot has come.
    #[serde(default)]
    pub(crate) is_earlier: bool,
}

/// A request that a scheduler has taken.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Order {
    /// It has the id of an earlier request, if that is equal and still open.
    pub(crate) trigger: Trigger,
    pub(crate) again: bool,
    /// The time of the firing, in wall-clock microseconds.
    pub(crate) at: u64,
    /// That time as its schedule shows it.
    pub(crate) firing: String,
    pub(crate) work: Work,
}

/// What has become of a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "answer", rename_all = "snake_case")]
pub(crate) enum Answer {
    Taken(Box<Order>),
    Done { at: u64, firing: String },
    NoFiring { problem: String },
    MayHaveRun { firing: String },
    Started { firing: String },
    Withdrawn,
}

/// How the runs of a request have ended.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TriggerResult {
    /// Why the work is not done, such as `exit 3`. `None` is a success.
    pub failure: Option<String>,
    /// How the last run has ended.
    pub outcome: Option<Outcome>,
    /// The exit code of the last run's command, or 128 plus the signal that ended it.
    pub exit_code: Option<i64>,
    /// The host of the last run.
    pub host: Option<String>,
}

/// Who reports a result.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Source {
    /// The last run, which knows the details.
    Run,
    /// A scheduler, in case that run cannot.
    Scheduler,
}

impl Source {
    fn key(self, id: &str) -> String {
        match self {
            Self::Run => format!("{id}.end"),
            Self::Scheduler => format!("{id}.closed"),
        }
    }
}

impl Request {
    /// Adds it to the list, and returns its id.
    pub(crate) async fn add(&self, client: &Leasehold) -> Result<String> {
        let id = requests::new_key(&self.job);
        put(client, requests::name(client)?, id.clone(), &json!({"trigger": self})).await?;
        Ok(id)
    }
}

impl Listed {
    /// Returns `None` for a request of another kind.
    pub(crate) fn of(marker: &Marker) -> Option<Self> {
        #[derive(Deserialize)]
        struct Text {
            trigger: Request,
        }
        let Text { trigger: request } = serde_json::from_str(&marker.text).ok()?;
        Some(Self { id: marker.key.clone(), request, age: marker.age, left: marker.lasting })
    }
}

impl Trigger {
    /// Returns the name under which a rerun has its marker.
    pub(crate) fn marker_name(&self) -> Option<LockName> {
        LockName::parse(&format!("lh:reruns:{}", self.id)).ok().filter(|_| self.is_rerun)
    }
}

/// An answer, as it was read.
#[derive(Debug, Clone)]
pub(crate) struct StoredAnswer {
    pub(crate) answer: Answer,
    /// The id of the client that gave it.
    pub(crate) by: String,
    pub(crate) age: Duration,
}

impl StoredAnswer {
    fn of(marker: &Marker) -> Self {
        // This version cannot act on an answer that only a later one gives.
        let answer = parse(marker).unwrap_or(Answer::Withdrawn);
        Self { answer, by: marker.by.clone(), age: marker.age }
    }
}

/// The answers and results of one job's requests.
#[derive(Debug)]
pub(crate) struct Replies(Vec<Marker>);

impl Replies {
    pub(crate) async fn read(client: &Leasehold, job: &LockName) -> Result<Self> {
        markers::list(client, MarkerKind::Once, &name(client, job)?).await.map(Self)
    }

    pub(crate) fn answer(&self, id: &str) -> Option<StoredAnswer> {
        self.find(id).map(StoredAnswer::of)
    }

    pub(crate) fn result(&self, id: &str, source: Source) -> Option<TriggerResult> {
        parse(self.find(&source.key(id))?)
    }

    pub(crate) fn is_closed(&self, id: &str) -> bool {
        [Source::Run, Source::Scheduler].into_iter().any(|source| self.find(&source.key(id)).is_some())
    }

    /// Returns the orders that were closed less than this long ago.
    pub(crate) fn closed_within(&self, time: Duration) -> Vec<Order> {
        let closed_for = |id: &str| {
            let results = [Source::Run, Source::Scheduler].map(|source| self.find(&source.key(id)));
            results.into_iter().flatten().map(|marker| marker.age).max()
        };
        let orders = self.0.iter().filter_map(|marker| match parse(marker)? {
            Answer::Taken(order) if order.trigger.id == marker.key => Some(*order),
            Answer::Taken(_)
            | Answer::Done { .. }
            | Answer::NoFiring { .. }
            | Answer::MayHaveRun { .. }
            | Answer::Started { .. }
            | Answer::Withdrawn => None,
        });
        orders.filter(|order| closed_for(&order.trigger.id).is_some_and(|age| age < time)).collect()
    }

    fn find(&self, key: &str) -> Option<&Marker> {
        self.0.iter().find(|marker| marker.key == key)
    }
}

/// Answers a request, and returns the answer that stands.
pub(crate) async fn answer(
    client: &Leasehold,
    job: &LockName,
    id: &str,
    answer: Answer,
) -> Result<StoredAnswer> {
    Ok(match put(client, name(client, job)?, id.to_owned(), &answer).await? {
        MarkerOutcome::Made => StoredAnswer { answer, by: client.owner().id(), age: Duration::ZERO },
        MarkerOutcome::Already(first) => StoredAnswer::of(&first),
    })
}

/// Stores the result of a request, after which no scheduler pursues it. The next reader removes it from the list.
pub(crate) async fn close(
    client: &Leasehold,
    job: &LockName,
    id: &str,
    (source, result): (Source, TriggerResult),
) -> Result<()> {
    put(client, name(client, job)?, source.key(id), &result).await.map(drop)
}

fn name(client: &Leasehold, job: &LockName) -> Result<LockName> {
    Ok(LockName::parse(&format!("lh:triggers:{}", digest(job.as_str())))?.within(client.namespace())?)
}

fn parse<T: DeserializeOwned>(marker: &Marker) -> Option<T> {
    serde_json::from_str(&marker.text).ok()
}

/// It is retried, because storing a marker twice changes nothing.
fn put<T: Serialize>(
    client: &Leasehold,
    name: LockName,
    key: String,
    text: &T,
) -> impl Future<Output = Result<MarkerOutcome>> + Send {
    let mut text = json!(text);
    text["v"] = 1.into();
    let by = client.owner().id();
    let text = text.to_string();
    let kind = MarkerKind::Once;
    client.read_ledger(Put(Marker { kind, name, key, by, text, lasting: LIFETIME, age: Duration::ZERO }))
}
