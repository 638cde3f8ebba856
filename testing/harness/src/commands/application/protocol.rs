//! The lines that the interpreter reads and prints.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[derive(Debug, Deserialize)]
pub(super) struct Request {
    pub(super) store: String,
    #[serde(flatten)]
    pub(super) settings: Settings,
    pub(super) plain: bool,
    pub(super) strict: bool,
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
    Job { name: String, period: Option<String>, body: Vec<Step> },
    PlainCall { name: String, unrelated: bool, body: Vec<Step> },
    PlainJob { name: String, unrelated: bool, body: Vec<Step> },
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
    Give { form: ValueForm, receipt: String },
    Duplicate { account: String },
    LoadVersioned { account: String },
    StoreVersioned { account: String },
    Rival { statement: String },
    AsUser { name: String, body: Vec<Step> },
    ShowUser,
    ShowSettings,
    NoteInDriverTransaction { name: String, commits: bool },
}

#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ValueForm {
    Struct,
    NotANumber,
    PairsAsKeys,
    LargeText,
}

/// What a step gives. Each kind has a receipt.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum Value {
    Receipt(String),
    Measured { receipt: String, large: u64, ratio: f64, remark: Option<String> },
    ByPair(BTreeMap<(u8, u8), String>),
}

impl Value {
    pub(super) fn new(form: ValueForm, receipt: &str) -> Self {
        let receipt = receipt.to_owned();
        match form {
            ValueForm::Struct => Self::Measured { receipt, large: u64::MAX, ratio: 0.1 + 0.2, remark: None },
            ValueForm::NotANumber => Self::Measured { receipt, large: 0, ratio: f64::NAN, remark: None },
            ValueForm::PairsAsKeys => Self::ByPair(BTreeMap::from([((1, 2), receipt)])),
            ValueForm::LargeText => {
                Self::Measured { receipt, large: 0, ratio: 0.0, remark: Some("x".repeat(70_000)) }
            }
        }
    }

    /// Returns the caller's `response`.
    pub(super) fn describe(&self) -> String {
        format!("{self:?}").chars().take(200).collect()
    }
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
    Unrelated,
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
