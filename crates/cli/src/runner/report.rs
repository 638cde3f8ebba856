//! Collects the facts about one run for `--report` and the history record.

pub(crate) mod destination;
pub(crate) mod json;

use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;

use leasehold::history::{self, Leftovers, RecordText, SeenRun, SkipReason, is_placeholder};
use leasehold::{BootTime, Busy, Clock, Code};
use leasehold_query::format::{micros, millis, utc};
use leasehold_query::json::display_json_name;
use schemars::JsonSchema;
use serde::Serialize;

use crate::output::error::Failure;
use crate::output::exit;
use crate::process::supervisor::StopReason;

/// Why the command was skipped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Skipped {
    Busy,
    Done,
    Paused,
    StoreDown,
    GaveUp,
}

/// How the run ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Outcome {
    /// The command exited with 0.
    Ok,
    /// The command exited with another code, or was ended by a signal.
    Failed,
    /// The command was stopped by `--at-most`.
    AtMost,
    /// The leader was asked to step down. Only `lead` ends this way, and it writes no report.
    #[schemars(skip)]
    Resigned,
    /// The lease was lost.
    Lost,
    /// The command could not be started.
    NotStarted,
    /// The command was skipped; see `reason`.
    Skipped,
    /// The run failed because the lock was busy.
    Busy,
    /// The wait for the lock timed out.
    TimedOut,
    /// A signal ended the run before the command started.
    Signalled,
    /// Another error ended the run; see `error`.
    Error,
}

display_json_name!(Skipped);
display_json_name!(Outcome);

/// The facts collected so far about one run.
#[derive(Debug, Default)]
pub(crate) struct RunInfo {
    /// When the lock was requested, in wall-clock microseconds.
    pub(crate) requested_at: u64,
    pub(crate) waited: Option<Duration>,
    pub(crate) token: Option<u64>,
    pub(crate) holder: Option<String>,
    /// Its number among the attempts at its slot, once its start is stored.
    pub(crate) attempt: Option<u32>,
    /// Whether its slot is known to be done.
    pub(crate) is_done: bool,
    /// When the command started, on the boot clock and in wall-clock microseconds.
    pub(crate) started: Option<(BootTime, u64)>,
    pub(crate) ran: Option<Duration>,
    pub(crate) status: Option<ExitStatus>,
    /// Why the command was stopped, if it was.
    pub(crate) stop_reason: Option<StopReason>,
    /// The termination signal that arrived while the command ran.
    pub(crate) interrupted_by: Option<i32>,
    /// Why the run failed, if the command's status does not say it.
    pub(crate) error: Option<String>,
    pub(crate) leftovers: Option<Leftovers>,
    pub(crate) skipped: Option<Skipped>,
    /// The length of the cooldown that the run left behind.
    pub(crate) cooldown: Option<Duration>,
    /// The holder that made the lock busy.
    pub(crate) busy: Option<Busy>,
    /// The last other holder that this run saw, whether or not it acquired the lock afterwards.
    pub(crate) seen: Option<SeenHolder>,
}

/// Another holder's lease. It goes into this run's record because a holder that dies or is partitioned writes
/// no record of its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SeenHolder {
    pub(crate) host: String,
    pub(crate) token: u64,
    /// When the lease was acquired, on the boot clock and in local wall-clock microseconds.
    pub(crate) since: (BootTime, u64),
}

impl SeenHolder {
    /// Returns the holder of a busy lock, unless it is this client or no run.
    pub(crate) fn of(busy: &Busy, clock: &Clock) -> Option<Self> {
        let holder = busy.holder.as_ref().filter(|holder| !holder.is_you && !is_placeholder(holder))?;
        let host = holder.host.clone();
        let token = holder.token.get();
        let wall = clock.wall_micros().saturating_sub(micros(holder.held));
        Some(Self { host, token, since: (clock.now().before(holder.held), wall) })
    }
}

impl RunInfo {
    /// Returns the `outcome` value of the run.
    pub(crate) fn outcome(&self, result: &Result<u8, Failure>) -> Outcome {
        match (result, self.status) {
            _ if self.skipped.is_some() => Outcome::Skipped,
            (Err(failure), _) => match failure.code {
                Code::LOST => Outcome::Lost,
                Code::BUSY => Outcome::Busy,
                Code::TIMED_OUT => Outcome::TimedOut,
                Code::NOT_STARTED => Outcome::NotStarted,
                _ => Outcome::Error,
            },
            (Ok(_), Some(_)) if self.stop_reason == Some(StopReason::AtMost) => Outcome::AtMost,
            (Ok(_), Some(_)) if self.stop_reason == Some(StopReason::Resigned) => Outcome::Resigned,
            (Ok(exit::OK), Some(_)) => Outcome::Ok,
            (Ok(_), Some(_)) => Outcome::Failed,
            (Ok(_), None) => Outcome::Signalled,
        }
    }

    /// Returns the record of a run that the library has not finished: it was skipped, or its command had no lease. `None` if
    /// an error or a signal came first.
    pub(crate) fn record(&self, result: &Result<u8, Failure>, now: BootTime) -> Option<RecordText> {
        let outcome = match self.outcome(result) {
            Outcome::Ok => history::Outcome::Ok,
            Outcome::Failed => history::Outcome::Failed,
            Outcome::AtMost => history::Outcome::AtMost,
            Outcome::Resigned => history::Outcome::Resigned,
            Outcome::Lost => history::Outcome::Lost,
            Outcome::NotStarted => history::Outcome::NotStarted,
            Outcome::Skipped => history::Outcome::Skipped,
            Outcome::Busy => history::Outcome::Busy,
            Outcome::TimedOut => history::Outcome::TimedOut,
            Outcome::Signalled | Outcome::Error => return None,
        };
        let reason = self.skipped.map(|reason| match reason {
            Skipped::Busy => SkipReason::Busy,
            Skipped::Done => SkipReason::Done,
            Skipped::Paused => SkipReason::Paused,
            Skipped::StoreDown => SkipReason::StoreDown,
            Skipped::GaveUp => SkipReason::GaveUp,
        });
        Some(RecordText { outcome: Some(outcome), reason, ..self.details(now) })
    }

    /// Returns what the history record says besides the outcome. It is short because the store retains it and other runs
    /// read it.
    pub(crate) fn details(&self, now: BootTime) -> RecordText {
        let seen = |SeenHolder { host, token, since: (since, at) }: &SeenHolder| {
            let held = now.since(*since);
            SeenRun::new(host, *token, held, at.saturating_add(micros(held)))
        };
        RecordText {
            token: self.token,
            started_at: self.started.and_then(|(_, at)| utc(at)),
            ms: self.ran.map(millis),
            waited_ms: self.waited.map(millis),
            exit_code: self.code().map(i64::from),
            signal: self.signal().map(i64::from),
            interrupted_by: self.interrupted_by,
            error: self.error.clone(),
            leftovers: self.leftovers.clone(),
            held_by: self.seen.as_ref().map(seen),
            ..RecordText::default()
        }
    }

    fn code(&self) -> Option<i32> {
        self.status.and_then(|status| status.code())
    }

    fn signal(&self) -> Option<i32> {
        self.status.and_then(|status| status.signal())
    }
}

#[cfg(test)]
mod tests {
    use leasehold::RecordKind;

    use super::*;

    #[test]
    fn maps_results_to_outcomes_and_record_kinds() {
        let ended = |raw| RunInfo { status: Some(ExitStatus::from_raw(raw)), ..RunInfo::default() };
        let at_most = RunInfo { stop_reason: Some(StopReason::AtMost), ..ended(0) };
        let resigned = RunInfo { stop_reason: Some(StopReason::Resigned), ..ended(15) };
        let skipped = RunInfo { skipped: Some(Skipped::Done), ..RunInfo::default() };
        let fails = |code| Err(Failure::new(code, 1, "x"));
        let now = BootTime::from_nanos(1);
        for (info, result, outcome, kind) in [
            (ended(0), Ok(0), "ok", Some(RecordKind::Run)),
            (ended(7 << 8), Ok(7), "failed", Some(RecordKind::Run)),
            (ended(9), Ok(137), "failed", Some(RecordKind::Run)),
            (at_most, Ok(124), "at_most", Some(RecordKind::Run)),
            (resigned, Ok(143), "resigned", Some(RecordKind::Run)),
            (ended(0), fails(Code::LOST), "lost", Some(RecordKind::Run)),
            (skipped, Ok(0), "skipped", Some(RecordKind::Skip)),
            (RunInfo::default(), fails(Code::BUSY), "busy", Some(RecordKind::Skip)),
            (RunInfo::default(), fails(Code::UNREACHABLE), "error", None),
            (RunInfo::default(), Ok(143), "signalled", None),
        ] {
            assert_eq!(info.outcome(&result).to_string(), outcome);
            let recorded = info.record(&result, now).and_then(|text| text.outcome);
            assert_eq!(recorded.as_ref().map(history::Outcome::kind), kind, "{outcome}");
            assert!(recorded.is_none_or(|recorded| recorded.to_string() == outcome), "{outcome}");
        }
        let report = json::RunReport::new(&ended(9), &Ok(137), "n", "s", None);
        assert_eq!(serde_json::json!(report)["signal"], 9);
    }
}
