//! Each row has how a run ends, and what that writes and records.

use super::*;
use crate::config::LockSettings;
use crate::jobs::outcome::WorkResult::{
    Abandoned, AtMost, Failed, Killed, Stopped, StoppedForLoss, Succeeded,
};
use crate::jobs::settings::JobOptions;

const TOOK: Duration = Duration::from_secs(3);

fn settings(kind: RunKind, options: JobOptions) -> JobSettings {
    let options = JobOptions { kind, once: "daily".parse().ok(), ..options };
    JobSettings::resolve(options, &LockSettings::default()).unwrap()
}

fn run(work: WorkResult, loss: Option<LostReason>) -> RunEnd {
    RunEnd { lease: loss.map_or(Ok(()), |reason| Err(Lost::new(reason))), ..RunEnd::new(work, TOOK) }
}

/// Returns the attempt's ending, the change of the marker and the outcome.
fn describe(run: &RunEnd, settings: &JobSettings) -> String {
    let FinalWrites { end, marker, .. } = settle(run, settings);
    let outcome = outcome(run, run.lease.as_ref().err(), marker == MarkerChange::Write);
    format!("{end:?} {marker:?} {}", outcome.map_or_else(|| "-".to_owned(), |outcome| outcome.to_string()))
}

#[test]
fn a_job_and_a_plain_lock_store_the_same_ending() {
    for (work, loss, expected) in [
        (Succeeded, None, "Succeeded Write ok"),
        (Failed, None, "Failed Keep failed"),
        (Failed, Some(LostReason::Expired), "Lost Keep failed"),
        (Failed, Some(LostReason::Broken), "Broken Keep failed"),
        (Stopped, None, "Stopped Keep failed"),
        (Stopped, Some(LostReason::Expired), "Stopped Keep failed"),
        (AtMost, None, "Failed Keep at_most"),
        (Killed, None, "Lost Keep failed"),
        (Abandoned, None, "Lost Keep -"),
        (StoppedForLoss, None, "Lost Keep lost"),
        (StoppedForLoss, Some(LostReason::Broken), "Broken Keep lost"),
        (Succeeded, Some(LostReason::Expired), "Lost Keep lost"),
        (Succeeded, Some(LostReason::Broken), "Broken Keep lost"),
        (Succeeded, Some(LostReason::HeldTooLong), "Failed Keep at_most"),
    ] {
        for kind in [RunKind::Job, RunKind::Lock] {
            let found = describe(&run(work, loss), &settings(kind, JobOptions::default()));
            assert_eq!(found, expected, "{work:?} {loss:?} {kind:?}");
        }
    }
}

#[test]
fn a_call_is_marked_as_done_even_after_a_loss() {
    let settings = settings(RunKind::Call, JobOptions::default());
    assert_eq!(describe(&run(Succeeded, Some(LostReason::Expired)), &settings), "Lost Write ok");
}

#[test]
fn only_a_failure_or_the_time_limit_withdraws_a_start_marker() {
    let options = JobOptions {
        once_after: Some(OnceAfter::Start),
        on_fail: Some(OnFail::Release),
        ..JobOptions::default()
    };
    let settings = settings(RunKind::Job, options);
    let expired = Some(LostReason::Expired);
    for (work, loss, expected) in [
        (Succeeded, None, "Succeeded Keep ok"),
        (Succeeded, expired, "Lost Keep lost"),
        (StoppedForLoss, expired, "Lost Keep lost"),
        (Killed, None, "Lost Keep failed"),
        (Failed, None, "Failed Withdraw failed"),
        (AtMost, None, "Failed Withdraw at_most"),
        (Succeeded, Some(LostReason::HeldTooLong), "Failed Withdraw at_most"),
        (Failed, expired, "Lost Withdraw failed"),
    ] {
        assert_eq!(describe(&run(work, loss), &settings), expected, "{work:?} {loss:?}");
    }
}

#[test]
fn nobody_waits_for_the_release_of_a_lease_that_could_not_be_renewed() {
    let settings = settings(RunKind::Job, JobOptions::default());
    for (work, loss, expected) in [
        (Succeeded, None, false),
        (Failed, Some(LostReason::Expired), true),
        (StoppedForLoss, None, true),
        (StoppedForLoss, Some(LostReason::Broken), false),
    ] {
        assert_eq!(settle(&run(work, loss), &settings).is_expiring, expected, "{work:?} {loss:?}");
    }
}

#[test]
fn work_that_never_began_leaves_no_marker_and_no_cooldown() {
    let options =
        JobOptions { once_after: Some(OnceAfter::Start), at_least: Some(10 * TOOK), ..JobOptions::default() };
    let settings = settings(RunKind::Job, options);
    for (work, expected) in [(Failed, "Failed Withdraw not_started"), (Stopped, "Stopped Withdraw -")] {
        let run = RunEnd { took: None, ..run(work, None) };
        assert_eq!(describe(&run, &settings), expected);
        assert_eq!(settle(&run, &settings).cooldown, Some(Duration::ZERO));
    }
    assert_eq!(settle(&run(Failed, None), &settings).cooldown, Some(9 * TOOK));
}

#[test]
fn a_loss_that_the_release_finds_is_recorded_as_the_marker_has_it() {
    let at_release = |reason| loss_at_release(&Lost::new(reason).into());
    assert!(at_release(LostReason::Expired).is_none());
    let lost = at_release(LostReason::Broken);
    assert_eq!(outcome(&run(Succeeded, None), lost.as_ref(), true), Some(Outcome::Ok));
    assert_eq!(outcome(&run(Succeeded, None), lost.as_ref(), false), Some(Outcome::Lost));
}

#[test]
fn a_success_is_marked_for_as_long_as_it_would_stand_by() {
    let with_standby =
        |time| settings(RunKind::Job, JobOptions { standby: Some(time), ..JobOptions::default() });
    for (usual, standby, expected) in [(30, 7200, 7200), (30, 10, 30), (30, 0, 30), (0, 7200, 0)] {
        let time = marker_retry_time(Duration::from_secs(usual), &with_standby(Duration::from_secs(standby)));
        assert_eq!(time.as_secs(), expected, "{usual} {standby}");
    }
}
