//! Hands the ending of a command to the library's `finish`, and reports what that has stored.

use std::time::Duration;

use leasehold::history::RecordText;
use leasehold::jobs::{FinishedRun, HeldLease, RunEnd, Step, Warning, WorkResult};
use leasehold::{Code, Leasehold, Lost, LostReason, Result};

use super::{Bookkeeper, Stage};
use crate::output::error::Failure;
use crate::output::exit;
use crate::process::supervisor::{Ended, StopReason};
use crate::sys::signals;

/// What is left to report of a run that has been finished.
pub(crate) struct Released {
    /// The result of the release. `None` if nobody has waited for that.
    pub(crate) result: Option<Result<()>>,
    /// How the lease was lost before the command ended, if it was.
    pub(crate) lost: Option<Lost>,
    /// Whether its success is marked as done.
    pub(crate) is_marked: bool,
}

impl Bookkeeper<'_> {
    /// Describes a command that has ended, given the state of the lease when it did.
    pub(crate) fn end_of(&self, ended: &Ended, lease: Result<(), Lost>, is_signalled: bool) -> RunEnd {
        let stopped = ended.stopped.map(|(reason, _)| reason);
        let work = match stopped {
            Some(StopReason::NotRenewed | StopReason::Lost(_)) => WorkResult::StoppedForLoss,
            Some(StopReason::AtMost) => WorkResult::AtMost,
            Some(StopReason::Resigned) => WorkResult::Resigned,
            _ if ended.code() == exit::OK => WorkResult::Succeeded,
            _ if is_signalled || ended.interrupted_by.is_some() => WorkResult::Stopped,
            _ => WorkResult::Failed,
        };
        let lease = if let Some(StopReason::Lost(reason)) = stopped { Err(Lost::new(reason)) } else { lease };
        let info = self.info.borrow();
        let mut details = info.details(self.clock.now());
        if work == WorkResult::Stopped && self.has_scheduler() {
            details.error = Some(RecordText::STOPPED.to_owned());
        }
        RunEnd { lease, details, ..RunEnd::new(work, info.ran.unwrap_or_default()) }
    }

    /// Describes a command that could not be started. Without a `failure`, a signal came first.
    pub(crate) fn end_before_start(&self, failure: Option<&Failure>) -> RunEnd {
        let (work, lease) = match failure {
            None => (WorkResult::Stopped, Ok(())),
            Some(failure) if failure.code == Code::LOST => {
                (WorkResult::StoppedForLoss, Err(Lost::new(LostReason::Expired)))
            }
            Some(_) => (WorkResult::Failed, Ok(())),
        };
        let details = self.info.borrow().details(self.clock.now());
        RunEnd { lease, details, took: None, ..RunEnd::new(work, Duration::ZERO) }
    }

    /// Stores the ending and releases the lease. The record follows once the result has been printed.
    pub(crate) async fn finish(&self, client: &Leasehold, end: &RunEnd, lease: &impl HeldLease) -> Released {
        let Stage::Started(run) = self.stage.take() else {
            return Released { result: None, lost: end.lease.clone().err(), is_marked: false };
        };
        let FinishedRun {
            marked,
            is_done,
            has_marker,
            warning,
            cooldown,
            released,
            lost,
            record,
            unstored_loss,
            follow_up,
        } = run.finish(client, end, lease).await;
        self.stage.replace(Stage::Finished { record, has_marker, unstored_loss });
        self.follow_up.replace(follow_up);
        self.info.borrow_mut().is_done = is_done;
        self.info.borrow_mut().cooldown = Some(cooldown).filter(|left| !left.is_zero() && released.is_some());
        match (&marked, warning) {
            (Err(error), _) => self.printer.warn(format_args!("{}: {error}", self.unmarked())),
            (Ok(_), Some(warning)) => self.warn(warning),
            (Ok(true), None) => self.warn_if_interrupted(),
            (Ok(false), None) => {}
        }
        Released { result: released, lost, is_marked: marked.unwrap_or(false) }
    }

    /// Warns of what may be missing from the store, because a signal has ended this step.
    pub(crate) fn warn_of_interrupted(&self, step: Step) {
        const CAUSE: &str = "interrupted by a signal";
        let name = &self.plan.name;
        if step == Step::Mark {
            self.printer.warn(format_args!("{}: {CAUSE}", self.unmarked()));
        } else if self.plan.options.job.recovery.is_some() {
            self.printer.warn(format_args!("{name}: the ending of this attempt may not be stored: {CAUSE}"));
        } else {
            self.warn(Warning::MayStayDone(CAUSE.to_owned()));
        }
    }

    fn unmarked(&self) -> String {
        format!("{} is done, but could not be marked as done, so it may run again", self.plan.name)
    }

    /// Warns that a slot was marked as done by a command that may have stopped halfway.
    fn warn_if_interrupted(&self) {
        if let Some(signal) = self.info.borrow().interrupted_by.map(signals::name) {
            self.printer.warn(format_args!(
                "{} is marked as done, but its command exited with 0 after {signal} and may not have finished; \
                 --on-interrupt fail makes that a failure\n  undo     {}",
                self.plan.name,
                self.forget_command()
            ));
        }
    }
}
