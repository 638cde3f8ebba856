//! The history record that the guard writes for a `run` that was killed.

use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;
use std::time::Duration;

use leasehold::config::LockSettings;
use leasehold::history::{RecordText, millis};
use leasehold::jobs::{Attempt, End, Runner, SavedAttempt};
use leasehold::{BootTime, Leasehold, LockName, Owner, RecordKind, Token};
use serde::{Deserialize, Serialize};

/// The reason in the record.
const REASON: &str = "leasehold was killed";

/// How far the command got.
#[derive(Debug, Clone, Copy)]
pub(super) enum Progress {
    NotStarted,
    /// A replacement guard is not the command's parent, and does not learn its status.
    Ended(Option<ExitStatus>),
}

/// What is known of a run when its command starts.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct KilledRun {
    /// The primary lock and then the others, without their namespace.
    names: Vec<String>,
    attempt: SavedAttempt,
    /// On the boot clock, in nanoseconds.
    started: u64,
    /// The parts of the run's owner that the guard does not share.
    pid: u32,
    tag: String,
    text: RecordText,
}

impl KilledRun {
    /// Encodes a run of `owner` for the guard. `text` has the details that are known already.
    pub(crate) fn encode(attempt: &Attempt, owner: &Owner, started: BootTime, text: RecordText) -> String {
        let names = attempt.names().map(ToString::to_string).collect();
        let attempt = attempt.save();
        let started = started.as_nanos();
        let pid = owner.pid;
        let tag = owner.tag.clone();
        serde_json::to_string(&Self { names, attempt, started, pid, tag, text }).unwrap_or_default()
    }

    /// Records the run as failed, even if its command had exited with 0: nothing has marked it as done.
    pub(super) async fn record(encoded: &str, client: &Leasehold, progress: Progress) -> Option<()> {
        let Self { names, attempt: saved, started, pid, tag, text } = serde_json::from_str(encoded).ok()?;
        let mut names = names.iter().filter_map(|name| LockName::parse(name).ok());
        let name = names.next()?;
        let attempt = saved.restore(&name, names.collect(), &LockSettings::default()).ok()?;
        let owner = Owner { pid, tag, ..client.owner().clone() };
        if let Some(token) = text.token.and_then(Token::new) {
            saved
                .resume(&attempt, client, Runner { owner: &owner, token, retry_for: Duration::ZERO })
                .ok()?;
        }
        if attempt.settings().recovery.is_some() {
            attempt.note_end(client, End::Lost);
            // Without this ending, a standby finds that the attempt has vanished.
            attempt.mark_failed(client, Duration::ZERO).await;
        }
        let (outcome, status) = match progress {
            Progress::NotStarted => ("not_started", None),
            Progress::Ended(status) => ("failed", status),
        };
        let text = RecordText {
            outcome: Some(outcome.to_owned()),
            error: Some(REASON.to_owned()),
            ms: Some(millis(client.clock().now().since(BootTime::from_nanos(started)))),
            exit_code: status.and_then(|status| status.code()).map(i64::from),
            signal: status.and_then(|status| status.signal()).map(i64::from),
            ..text
        };
        attempt.record(client, &owner, RecordKind::Run, text).await.ok().map(drop)
    }
}
