//! The lines that the interpreter reads and prints.

use serde::{Deserialize, Serialize};

#[derive(Debug, Deserialize)]
pub(super) struct Request {
    pub(super) store: String,
    #[serde(flatten)]
    pub(super) settings: Settings,
    pub(super) callers: Vec<Vec<Step>>,
}

/// What a connection is opened with.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize)]
pub(super) struct Settings {
    pub(super) database: Login,
    pub(super) isolation: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize)]
#[serde(tag = "dialect", rename_all = "lowercase")]
pub(super) enum Login {
    Postgres(Server),
    MySql(Server),
    Sqlite { database: String },
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize)]
pub(super) struct Server {
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) user: String,
    pub(super) password: String,
    pub(super) database: String,
}

/// The steps that need no transaction of the caller's, which `run_in` cannot join.
#[derive(Debug, Deserialize)]
#[serde(tag = "do", rename_all = "snake_case")]
pub(super) enum Step {
    Respond { body: Vec<Step> },
    Call { name: String, body: Vec<Step> },
    Job { name: String, body: Vec<Step> },
    Lock { name: String, db: bool, body: Vec<Step> },
    Book { payment: String, receipt: String },
    Debit { account: String },
    Read,
    Note { name: String },
    NoteElsewhere { name: String },
    Tenant { name: String },
    Savepoint { body: Vec<Step> },
    SwallowError,
    Commit,
    Fail,
    Take(Take),
    Catch { body: Vec<Step> },
    Elsewhere { body: Vec<Step> },
    Together { branches: Vec<Vec<Step>> },
    Probe { name: String },
    Mark { name: String },
    WaitFor { name: String },
    Sleep { millis: u64 },
}

/// A lock with all its options. Times are in milliseconds.
#[derive(Debug, Deserialize)]
pub(super) struct Take {
    pub(super) names: Vec<String>,
    pub(super) kind: Kind,
    pub(super) form: Form,
    pub(super) reentrant: bool,
    pub(super) ttl: u64,
    pub(super) wait: Option<u64>,
    pub(super) body: Vec<Step>,
}

#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Kind {
    Mutex,
    Read,
    Write,
    Semaphore,
    All,
}

#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Form {
    Block,
    Db,
    Acquire,
}

#[derive(Debug, Serialize)]
pub(super) struct Response {
    pub(super) callers: Vec<Outcome>,
    pub(super) log: Vec<String>,
}

#[derive(Debug, Serialize)]
pub(super) struct Outcome {
    pub(super) response: Option<String>,
    pub(super) error: Option<String>,
    pub(super) events: Vec<String>,
}
