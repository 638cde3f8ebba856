//! The JSON object that `run --report` writes.

use leasehold::markers::PeriodSlot;
use leasehold_query::format::millis;
use leasehold_query::json::{ErrorCode, FencingToken, Time, V1, Version};
use leasehold_query::leftovers::LeftoverProcesses;
use schemars::JsonSchema;
use serde::Serialize;

use super::{Outcome, RunInfo, Skipped};
use crate::output::error::Failure;

/// The report of one run. Every key is always present, and unknown values are null.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct RunReport {
    v: Version,
    /// The lock name, without its namespace.
    name: String,
    /// The store URL, without secrets.
    store: String,
    outcome: Outcome,
    reason: Option<Skipped>,
    token: Option<FencingToken>,
    /// This run as a holder: `host/pid/tag`.
    holder: Option<String>,
    /// When the lock was requested.
    asked_at: Option<Time>,
    /// How long the run waited for the lock.
    waited_ms: Option<u64>,
    /// When the command started.
    started_at: Option<Time>,
    /// When the command ended.
    ended_at: Option<Time>,
    /// How long the command took.
    ms: Option<u64>,
    /// The command's exit code.
    exit_code: Option<i32>,
    /// The signal that ended the command.
    #[schemars(range(min = 0))]
    signal: Option<i32>,
    /// The termination signal that `leasehold` received while the command ran.
    #[schemars(range(min = 0))]
    interrupted_by: Option<i32>,
    leftovers: Option<LeftoverProcesses>,
    /// The exit code of `leasehold`.
    exit: u8,
    once: Option<ReportedSlot>,
    /// The length of the cooldown that `--at-least` left behind.
    shut_ms: Option<u64>,
    error: Option<ReportedError>,
}

/// The run's `--once` slot.
#[derive(Debug, Serialize, JsonSchema)]
struct ReportedSlot {
    period: Option<String>,
    slot: String,
    /// Whether the slot is known to be done.
    done: bool,
    /// The number of this run among the attempts at the slot. Null if the command did not start.
    attempt: Option<u32>,
}

/// The error that ended the run.
#[derive(Debug, Serialize, JsonSchema)]
struct ReportedError {
    code: ErrorCode,
    /// A description for people.
    message: String,
}

impl RunReport {
    pub(crate) fn new(
        info: &RunInfo,
        result: &Result<u8, Failure>,
        name: &str,
        store: &str,
        slot: Option<&PeriodSlot>,
    ) -> Self {
        let started = info.started.map(|(_, at)| at);
        let ended = started.zip(info.ran).map(|(at, ran)| at.saturating_add(millis(ran) * 1000));
        let (exit, error) = match result {
            Ok(code) => (*code, None),
            Err(Failure { code, message, exit, .. }) => {
                (*exit, Some(ReportedError { code: (*code).into(), message: message.clone() }))
            }
        };
        Self {
            v: V1,
            name: name.to_owned(),
            store: store.to_owned(),
            outcome: info.outcome(result),
            reason: info.skipped,
            token: info.token.map(FencingToken),
            holder: info.holder.clone(),
            asked_at: Time::from_micros(info.requested_at),
            waited_ms: info.waited.map(millis),
            started_at: started.and_then(Time::from_micros),
            ended_at: ended.and_then(Time::from_micros),
            ms: info.ran.map(millis),
            exit_code: info.code(),
            signal: info.signal(),
            interrupted_by: info.interrupted_by,
            leftovers: info.leftovers.clone().map(Into::into),
            exit,
            once: slot.map(|slot| ReportedSlot {
                period: Some(slot.period().to_string()),
                slot: slot.key().to_owned(),
                done: info.is_done,
                attempt: started.map(|_| info.attempt.unwrap_or(1)),
            }),
            shut_ms: info.cooldown.map(millis),
            error,
        }
    }
}
