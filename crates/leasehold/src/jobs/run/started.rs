//! A run whose work has begun, and what follows it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt as _;
use leasehold_core::Result;
use tokio_util::sync::CancellationToken;

use super::record::{self, Circumstances, PendingRecord};
use super::requested::Requested;
use super::spec::{self, RunSpec};
use super::standby::Standby;
use super::start::Findings;
use super::writes::Writes;
use crate::client::Leasehold;
use crate::history::RecordText;
use crate::jobs::decide::limits;
use crate::jobs::decide::observations::PreviousAttempt;
use crate::jobs::decide::settle::{self, FinalWrites};
use crate::jobs::facts::attempts::AttemptText;
use crate::jobs::facts::definition::Definition;
use crate::jobs::facts::record::PendingPast;
use crate::jobs::outcome::{AttemptEnd, GiveUp, RunEnd};

/// A run whose start is stored.
#[derive(Debug)]
#[must_use = "a run that has started must be finished"]
pub struct Started {
    pub(super) writes: Writes,
    pub(super) findings: Findings,
    /// A library's run that reaches its time limit is recorded while its work goes on.
    is_recorded: AtomicBool,
    /// Cancelled once the run has ended, and has no [loss](super::lost) left to record.
    pub(super) loss_recorded: CancellationToken,
}

/// What follows a run that has ended.
#[derive(Debug, Default)]
pub enum FollowUp {
    /// Nothing for this caller: the run has succeeded or was stopped, stores no attempts, or has a scheduler.
    #[default]
    None,
    /// It has failed or lost its lease, and an attempt is left.
    Retry {
        /// That attempt.
        run: Requested,
        /// The time until it is due.
        delay: Duration,
    },
    /// It was the last attempt, and has not succeeded. The caller reports that, because standbys end in silence.
    Final(GiveUp),
}

impl Started {
    pub(super) fn new(writes: Writes, findings: Findings) -> Self {
        Self {
            writes,
            findings,
            is_recorded: AtomicBool::new(false),
            loss_recorded: CancellationToken::new(),
        }
    }

    /// Returns what the run is for.
    #[must_use]
    pub fn spec(&self) -> &Arc<RunSpec> {
        &self.writes.spec
    }

    /// Returns the number of this run among the attempts at its slot. It is 1 for a job that stores none.
    #[must_use]
    pub fn number(&self) -> u32 {
        spec::number(self.writes.count())
    }

    /// Returns the variables that tell the command of this run its period and attempt. `None` removes one.
    #[must_use]
    pub fn variables(&self) -> [(&'static str, Option<String>); 5] {
        self.spec().variables_of(Some(self.writes.runner.token), self.writes.count())
    }

    /// Stores that the lease now lasts until the time limit. If the attempt leaves no ending, it has then failed at that
    /// limit, and has not died. This is for a holder that cannot store its ending at the limit itself.
    pub async fn expect_limit(&self, client: &Leasehold) -> Result<()> {
        let Some(attempt) = self.writes.attempt.clone() else { return Ok(()) };
        let Some((series, lasting)) = self.spec().series(client)? else { return Ok(()) };
        let text = AttemptText { reaches_limit: true, ..attempt };
        series.put(&text, lasting, self.spec().retry_budget(client, Duration::ZERO), || false).await.map(drop)
    }

    /// Returns how it has ended, if it has.
    pub(crate) fn end(&self) -> Option<AttemptEnd> {
        self.writes.ended().map(|(end, _)| end)
    }

    /// Returns what follows it, as far as it has ended.
    pub(crate) fn follow_up(&self) -> FollowUp {
        let spec = self.spec();
        let (Some(attempt), Some((end, ended_at)), Some(recovery)) =
            (&self.writes.attempt, self.writes.ended(), &spec.settings.recovery)
        else {
            return FollowUp::None;
        };
        let delay = match limits::delay_after(attempt.count, end, recovery) {
            Ok(delay) => delay,
            Err(why) => return FollowUp::Final(why),
        };
        if matches!(end, AttemptEnd::Succeeded | AttemptEnd::Stopped) || spec.is_scheduled() {
            return FollowUp::None;
        }
        let mut standby = Standby::new(spec.clone());
        let text = AttemptText { end: Some(end), ..attempt.clone() };
        standby.observations.previous = Some(PreviousAttempt { text, ended_at });
        standby.observations.has_failed = self.findings.has_caller_failed;
        if end == AttemptEnd::Lost {
            standby.previous_recorded = Some(self.loss_recorded.clone());
        }
        FollowUp::Retry { run: Requested(Box::new(standby)), delay }
    }

    /// Decides what the ending writes, and notes it, so that the next attempt can follow before it is stored.
    pub(super) fn settle(&self, client: &Leasehold, end: &RunEnd) -> FinalWrites {
        let final_writes = settle::settle(end, &self.spec().settings);
        self.writes.note_end(client, final_writes.end);
        final_writes
    }

    /// Prepares its record. That is empty if the run has had its record.
    pub(super) fn record(
        &self,
        client: &Leasehold,
        text: Option<RecordText>,
        past: Option<PendingPast>,
    ) -> PendingRecord {
        let was_recorded = self.is_recorded.swap(true, Ordering::Relaxed);
        let (Some(mut text), false) = (text, was_recorded) else { return PendingRecord::default() };
        let Writes { spec, runner, attempt, .. } = &self.writes;
        // A run that has lost its lease has had no release.
        self.writes.remove_work_marker(client).now_or_never();
        text.token = Some(runner.token.get());
        text.firing_at = spec.firing_at();
        if let (Some(attempt), Some(end)) = (attempt, self.end()) {
            text = record::with_attempt(spec, text, attempt.count, end);
        }
        let circumstances = Circumstances {
            past,
            newest_attempt: self.findings.newest_attempt,
            was_stopped: self.end() == Some(AttemptEnd::Stopped),
            is_last_attempt: matches!(self.follow_up(), FollowUp::Final(_)),
            warning: self.findings.changed_definition.clone().and_then(Definition::zone_warning),
        };
        record::of_own_run(client, spec, &runner.owner, text, circumstances)
    }
}
