//! Remembers when pauses began and ended, so that a job is not blamed for the runs that a pause has kept from it.
//!
//! A pause's marker ends with it. So each pattern also has a marker under `lh:pauses:past`, which describes its latest
//! pause and outlasts it. Where it is missing, the job's skips show when it was last paused.

use std::time::Duration;

use futures_util::future::BoxFuture;
use leasehold_core::{Ledger, LockName, MAX_DURATION, Marker, MarkerKind, NameError, Result};
use serde::{Deserialize, Serialize};

use super::current;
use crate::client::Leasehold;
use crate::client::ledger::AsyncLedger;
use crate::config::Pattern;
use crate::history::{History, micros, millis};
use crate::jobs::facts::retry::may_pass;
use crate::markers;

/// How long a pause is remembered after its end. It covers a quarterly job.
const KEEP: Duration = Duration::from_secs(100 * 86_400);
/// By how much a pause may end before its description says so, which is written later.
const END_TOLERANCE: Duration = Duration::from_secs(5);

/// A marker's text. Its times count from when the marker was written.
#[derive(Debug, Serialize, Deserialize)]
struct Text {
    began_ago_ms: u64,
    left_ms: u64,
}

/// A pause, in wall-clock microseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Span {
    began: u64,
    ended: u64,
}

impl Span {
    fn of(marker: &Marker, now: u64) -> Option<Self> {
        let Text { began_ago_ms, left_ms } = serde_json::from_str(&marker.text).ok()?;
        let written = now.saturating_sub(micros(marker.age));
        Some(Self {
            began: written.saturating_sub(began_ago_ms.saturating_mul(1000)),
            ended: written.saturating_add(left_ms.saturating_mul(1000)),
        })
    }
}

fn name(client: &Leasehold) -> Result<LockName, NameError> {
    LockName::parse("lh:pauses:past")?.within(client.namespace())
}

/// The pauses of a namespace that have ended.
#[derive(Debug, Default)]
pub(crate) struct PastPauses(Vec<(Pattern, Span)>);

impl PastPauses {
    /// Reads them, after the current pauses. In this order, a pause that is ending is among one of the two.
    pub(crate) async fn read(client: &Leasehold) -> Result<Self> {
        let markers = match markers::list(client, MarkerKind::Job, &name(client)?).await {
            Err(error) if may_pass(&error) => return Err(error),
            // Past pauses that cannot be read must not hide the jobs.
            read => read.unwrap_or_default(),
        };
        Ok(Self::of(&markers, client.clock().wall_micros()))
    }

    /// Parses the markers, which were read at the wall-clock time `now`.
    fn of(markers: &[Marker], now: u64) -> Self {
        let parse = |marker: &Marker| {
            let span = Span::of(marker, now).filter(|span| span.ended <= now + micros(END_TOLERANCE))?;
            Some((Pattern::parse(&marker.key).ok()?, span))
        };
        Self(markers.iter().filter_map(parse).collect())
    }

    /// Returns the pauses that match `name`, as pauses with the pattern `shown`.
    pub(crate) fn renamed(&self, name: &str, shown: &Pattern) -> Self {
        let matching = self.0.iter().filter(|(pattern, _)| pattern.matches(name));
        Self(matching.map(|(_, span)| (shown.clone(), *span)).collect())
    }

    /// Returns those that excuse a job, whose history is as of `now`. A pause does so until a later run fails for good.
    pub(crate) fn excuses(&self, name: &str, history: &History, now: u64) -> Excuses {
        let before = |age: Duration| now.saturating_sub(micros(age));
        // A skip proves that a due run was kept from the job, whenever that pause began.
        let skipped = history.paused_ago.map(|ago| Span { began: 0, ended: before(ago) });
        let matching = self.0.iter().filter(|(pattern, _)| pattern.matches(name)).map(|(_, span)| *span);
        let failure = history.failed.as_ref().filter(|run| run.retry_within.is_none());
        let failed_from = failure.map_or(0, |run| before(run.started_ago()));
        let mut spans: Vec<_> = matching.chain(skipped).filter(|span| span.ended > failed_from).collect();
        spans.sort_unstable();
        Excuses(spans)
    }
}

/// The past pauses of one job, in the order in which they began.
#[derive(Debug, Default)]
pub(crate) struct Excuses(Vec<Span>);

impl Excuses {
    /// Moves a deadline past each pause that began before it. `after` returns the deadline that follows a pause's end.
    pub(crate) fn extend(&self, deadline: u64, after: impl Fn(u64) -> Option<u64>) -> u64 {
        self.0.iter().fold(deadline, |deadline, span| {
            after(span.ended).filter(|_| span.began <= deadline).map_or(deadline, |later| later.max(deadline))
        })
    }
}

/// Notes that the pause of this pattern has `left` to go, if there is such a pause. Call it after writing a pause, and
/// with zero before removing one, so that no reader finds a pause gone without a trace.
///
/// It makes one attempt, and only logs a failure: the pause itself does not depend on it.
pub async fn remember(client: &Leasehold, pattern: &Pattern, left: Duration) {
    let (Ok(pauses), Ok(name)) = (current::name(client), name(client)) else { return };
    let key = pattern.as_str().to_owned();
    let now = client.clock().wall_micros();
    let request = Remember { pauses, name, key, by: client.owner().id(), left, now };
    if let Err(error) = client.with_ledger(request).await {
        tracing::debug!(target: "leasehold::job", %error, "cannot store when the pause ends");
    }
}

struct Remember {
    pauses: LockName,
    name: LockName,
    key: String,
    by: String,
    left: Duration,
    now: u64,
}

impl AsyncLedger<()> for Remember {
    fn run(self, ledger: &dyn Ledger) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let Self { pauses, name, key, by, left, now } = self;
            let find = |markers: Vec<Marker>| markers.into_iter().find(|marker| marker.key == key);
            let Some(pause) = find(ledger.markers(MarkerKind::Pause, &pauses).await?) else { return Ok(()) };
            let kind = MarkerKind::Job;
            let old = find(ledger.markers(kind, &name).await?);
            if old.is_some() {
                ledger.unmark(kind, &name, &key).await?;
            }
            // A pause that replaces another goes on from that one's beginning.
            let began = now.saturating_sub(micros(pause.age));
            let replaced = old.and_then(|old| Span::of(&old, now)).filter(|old| old.ended >= began);
            let began = replaced.map_or(began, |old| old.began.min(began));
            let text = Text { began_ago_ms: (now - began) / 1000, left_ms: millis(left) };
            let text = serde_json::to_string(&text).unwrap_or_default();
            let lasting = left.saturating_add(KEEP).min(MAX_DURATION);
            ledger.mark(&Marker { kind, name, key, by, text, lasting, age: Duration::ZERO }).await.map(drop)
        })
    }
}
