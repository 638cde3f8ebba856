//! Collects the facts about one run for `--report` and the history record.

pub(crate) mod destination;

use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;

use leasehold::{BootTime, Busy, Clock, Code, RecordKind};
use serde_json::{Value, json};

use crate::output::error::Failure;
use crate::output::exit;
use crate::output::format::{millis, utc};
use crate::process::supervisor::Why;

/// Why a command was skipped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Skipped {
    Busy,
    Done,
    Paused,
    StoreDown,
}

impl Skipped {
    const fn word(self) -> &'static str {
        match self {
            Self::Busy => "busy",
            Self::Done => "done",
            Self::Paused => "paused",
            Self::StoreDown => "store_down",
        }
    }
}

/// The facts collected so far about one run.
#[derive(Debug, Default)]
pub(crate) struct Account {
    /// When the lock was requested, in wall-clock microseconds.
    pub(crate) asked_at: u64,
    pub(crate) waited: Option<Duration>,
    pub(crate) token: Option<u64>,
    pub(crate) holder: Option<String>,
    /// When the command started, on the boot clock and in wall-clock microseconds.
    pub(crate) started: Option<(BootTime, u64)>,
    pub(crate) ran: Option<Duration>,
    pub(crate) status: Option<ExitStatus>,
    /// Why the command was stopped, if it was.
    pub(crate) why: Option<Why>,
    pub(crate) skipped: Option<Skipped>,
    /// The `--once` slot, and whether it is known to be done.
    pub(crate) slot: Option<(String, bool)>,
    /// The length of the cooldown that the run left behind.
    pub(crate) shut: Option<Duration>,
    /// The holder that made the lock busy.
    pub(crate) busy: Option<Busy>,
    /// The last other holder that this run saw, whether or not it acquired the lock afterwards.
    pub(crate) seen: Option<Seen>,
}

/// Another holder's lease. It goes into this run's record because a holder that dies or is partitioned writes
/// no record of its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Seen {
    pub(crate) host: String,
    pub(crate) token: u64,
    /// When the lease was acquired, on the boot clock and in local wall-clock microseconds.
    pub(crate) since: (BootTime, u64),
}

impl Seen {
    /// Returns the holder of a busy lock, unless it is this client.
    pub(crate) fn of(busy: &Busy, clock: &Clock) -> Option<Self> {
        let holder = busy.holder.as_ref().filter(|holder| !holder.is_you)?;
        let (host, token) = (holder.host.clone(), holder.token.get());
        let wall = clock.wall_micros().saturating_sub(millis(holder.held).saturating_mul(1000));
        Some(Self { host, token, since: (clock.now().before(holder.held), wall) })
    }
}

impl Account {
    /// Returns the `outcome` value of the run.
    pub(crate) fn outcome(&self, result: &Result<u8, Failure>) -> &'static str {
        match (result, self.status) {
            _ if self.skipped.is_some() => "skipped",
            (Err(failure), _) => match failure.code {
                Code::LOST => "lost",
                Code::BUSY => "busy",
                Code::TIMED_OUT => "timed_out",
                Code::NOT_STARTED => "not_started",
                _ => "error",
            },
            (Ok(_), Some(_)) if self.why == Some(Why::AtMost) => "at_most",
            (Ok(_), Some(_)) if self.why == Some(Why::Resigned) => "resigned",
            (Ok(exit::OK), Some(_)) => "ok",
            (Ok(_), Some(_)) => "failed",
            (Ok(_), None) => "signalled",
        }
    }

    /// Returns the kind of history record to write, or `None` if an error or signal ended the run before it
    /// ran or skipped.
    pub(crate) fn kind(&self, result: &Result<u8, Failure>) -> Option<RecordKind> {
        match self.outcome(result) {
            "ok" | "failed" | "at_most" | "resigned" | "lost" | "not_started" => Some(RecordKind::Run),
            "skipped" | "busy" | "timed_out" => Some(RecordKind::Skip),
            _ => None,
        }
    }

    /// Builds the history record. It is short because the store retains it and other runs read it.
    pub(crate) fn record(&self, result: &Result<u8, Failure>, host: &str, now: BootTime) -> Value {
        let outcome = self.outcome(result);
        let seen = self.seen.as_ref().map(|Seen { host, token, since: (since, at) }| {
            json!({"host": host, "token": token, "started_at": utc(*at), "ms": millis(now.since(*since))})
        });
        let started = self.started.map(|(_, at)| at);
        json!({
            "v": 1, "host": host, "outcome": outcome, "ok": outcome == "ok", "reason": self.reason(),
            "token": self.token, "started_at": started.and_then(utc), "ms": self.ran.map(millis),
            "waited_ms": self.waited.map(millis), "exit_code": self.code(), "signal": self.signal(),
            "slot": self.slot.as_ref().map(|(slot, _)| slot), "held_by": seen,
        })
    }

    /// Builds the `--report` object. Every key is always present; unknown values are null.
    pub(crate) fn report(
        &self,
        result: &Result<u8, Failure>,
        name: &str,
        store: &str,
        period: Option<&str>,
    ) -> Value {
        let ended = self.started.zip(self.ran).map(|((_, at), ran)| at.saturating_add(millis(ran) * 1000));
        let (exit, error) = match result {
            Ok(code) => (*code, None),
            Err(failure) => {
                (failure.exit, Some(json!({"code": failure.code.to_string(), "message": failure.message})))
            }
        };
        let once =
            self.slot.as_ref().map(|(slot, done)| json!({"period": period, "slot": slot, "done": done}));
        json!({
            "v": 1, "name": name, "store": store, "outcome": self.outcome(result), "reason": self.reason(),
            "token": self.token, "holder": self.holder, "asked_at": utc(self.asked_at),
            "waited_ms": self.waited.map(millis), "started_at": self.started.and_then(|(_, at)| utc(at)),
            "ended_at": ended.and_then(utc), "ms": self.ran.map(millis), "exit_code": self.code(),
            "signal": self.signal(), "exit": exit, "once": once, "shut_ms": self.shut.map(millis),
            "error": error,
        })
    }

    fn reason(&self) -> Option<&'static str> {
        self.skipped.map(Skipped::word)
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
    use super::*;

    #[test]
    fn each_end_has_its_word_and_its_record() {
        let ended = |raw| Account { status: Some(ExitStatus::from_raw(raw)), ..Account::default() };
        let cut_short = Account { why: Some(Why::AtMost), ..ended(0) };
        let resigned = Account { why: Some(Why::Resigned), ..ended(15) };
        let skipped = Account { skipped: Some(Skipped::Done), ..Account::default() };
        let fails = |code| Err(Failure::new(code, 1, "x"));
        let now = BootTime::from_nanos(1);
        for (account, result, outcome, kind) in [
            (ended(0), Ok(0), "ok", Some(RecordKind::Run)),
            (ended(7 << 8), Ok(7), "failed", Some(RecordKind::Run)),
            (ended(9), Ok(137), "failed", Some(RecordKind::Run)),
            (cut_short, Ok(124), "at_most", Some(RecordKind::Run)),
            (resigned, Ok(143), "resigned", Some(RecordKind::Run)),
            (ended(0), fails(Code::LOST), "lost", Some(RecordKind::Run)),
            (skipped, Ok(0), "skipped", Some(RecordKind::Skip)),
            (Account::default(), fails(Code::BUSY), "busy", Some(RecordKind::Skip)),
            (Account::default(), fails(Code::UNREACHABLE), "error", None),
            (Account::default(), Ok(143), "signalled", None),
        ] {
            assert_eq!(account.outcome(&result), outcome);
            assert_eq!(account.kind(&result), kind, "{outcome}");
            assert_eq!(account.record(&result, "h", now)["ok"], outcome == "ok");
        }
        assert_eq!(ended(9).report(&Ok(137), "n", "s", None)["signal"], 9);
    }
}
