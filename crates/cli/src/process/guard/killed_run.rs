//! The history record that the guard writes for a `run` that was killed.

use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;

use leasehold::config::LockSettings;
use leasehold::history::{RecordText, millis};
use leasehold::jobs::schedule::Firing;
use leasehold::jobs::{RunKind, Runner, SavedAttempt, Started};
use leasehold::{BootTime, Leasehold, LockName, Owner, Token};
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
    /// Set if a scheduler has started it.
    #[serde(default)]
    firing: Option<Firing>,
    /// On the boot clock, in nanoseconds.
    started: u64,
    /// The parts of the run's owner that the guard does not share.
    pid: u32,
    tag: String,
    text: RecordText,
}

impl KilledRun {
    /// Encodes a run of `owner` for the guard. `text` has the details that are known already.
    pub(crate) fn encode(
        run: &Started,
        firing: Option<Firing>,
        owner: &Owner,
        started: BootTime,
        text: RecordText,
    ) -> String {
        let names = run.spec().names().map(ToString::to_string).collect();
        let attempt = SavedAttempt::of(run);
        let started = started.as_nanos();
        let pid = owner.pid;
        let tag = owner.tag.clone();
        serde_json::to_string(&Self { names, attempt, firing, started, pid, tag, text }).unwrap_or_default()
    }

    /// Finishes the run as killed, even if its command had exited with 0: nothing has marked it as done.
    pub(super) async fn record(encoded: &str, client: &Leasehold, progress: Progress) -> Option<()> {
        let Self { names, attempt: saved, firing, started, pid, tag, text } =
            serde_json::from_str(encoded).ok()?;
        let mut names = names.iter().filter_map(|name| LockName::parse(name).ok());
        let name = names.next()?;
        let mut spec = saved.restore(&name, names.collect(), &LockSettings::default(), RunKind::Job).ok()?;
        if let Some(firing) = firing {
            spec = firing.assign(spec);
        }
        let owner = Arc::new(Owner { pid, tag, ..client.owner().clone() });
        let runner = Runner { owner, token: text.token.and_then(Token::new)?, retry_for: Duration::ZERO };
        let elapsed = client.clock().now().since(BootTime::from_nanos(started));
        let (took, status) = match progress {
            Progress::NotStarted => (None, None),
            Progress::Ended(status) => (Some(elapsed), status),
        };
        let details = RecordText {
            error: Some(REASON.to_owned()),
            ms: Some(millis(elapsed)),
            exit_code: status.and_then(|status| status.code()).map(i64::from),
            signal: status.and_then(|status| status.signal()).map(i64::from),
            ..text
        };
        saved.record_as_killed(spec, client, runner, took, details).await.ok()
    }
}
