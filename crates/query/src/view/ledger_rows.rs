//! Formats a lock's markers, recent runs and pauses for `status` and `list`.

use std::time::Duration;

use leasehold::{Clock, Marker, Snapshot};

use crate::format::{host_of, humanize, micros, utc_seconds};
use crate::ledger::LedgerState;
use crate::{jobs, pauses, view};
use leasehold::history::{PastRun, RecordText};
use leasehold::jobs::OnceSettings;
use leasehold::jobs::list::JobStatus;

/// Returns the additional rows of `status`.
pub fn rows(
    ledger_state: &LedgerState,
    once: Option<&OnceSettings>,
    job: Option<&JobStatus>,
    clock: &Clock,
) -> Vec<(&'static str, String)> {
    let mut rows = Vec::new();
    if let Some(marker) = &ledger_state.paused {
        rows.push(("paused", pauses::describe(marker, clock)));
        if job.map_or(ledger_state.history.ignores_pauses, |job| job.ignores_pauses) {
            rows.push((
                "warning",
                format!("this job ignores pauses and will still run; {}", jobs::RESPECT_PAUSES),
            ));
        }
    }
    if let Some(slot) = view::slot(ledger_state, once) {
        let now =
            slot.done.as_ref().map_or_else(|| "not done yet".to_owned(), |marker| format_done(marker, clock));
        let earlier = ledger_state.markers.iter().find(|marker| slot.done.as_ref() != Some(*marker));
        let earlier = earlier
            .map_or_else(String::new, |marker| format!(" · {} {}", marker.key, format_done(marker, clock)));
        rows.push(("once", format!("{} {now}{earlier}", label(&slot))));
    }
    let history = &ledger_state.history;
    if !history.recent.is_empty() {
        rows.push(("recent", history.recent.iter().map(format_run).collect::<Vec<_>>().join(" · ")));
    }
    if let Some(success) = job.map_or(&history.ok, |job| &job.last_success) {
        let skips = match history.skips {
            0 => String::new(),
            1 => ", skipped once since".to_owned(),
            times => format!(", skipped {times} times since"),
        };
        rows.push(("last ok", format!("ended {} ago on {}{skips}", humanize(success.ago), success.host)));
    }
    rows.extend(job.and_then(jobs::describe_overdue).map(|text| ("overdue", text)));
    rows
}

/// Formats when and where a slot was done. Omits the date if the slot's key already shows it.
fn format_done(marker: &Marker, clock: &Clock) -> String {
    let at = clock.wall_micros().saturating_sub(micros(marker.age));
    let at = utc_seconds(at).unwrap_or_default();
    let time = at.split_once(' ').filter(|(day, _)| marker.key.starts_with(day)).map(|(_, time)| time);
    format!("done {} by {}", time.unwrap_or(&at), host_of(&marker.by))
}

fn format_run(run: &PastRun) -> String {
    let took = humanize(Duration::from_millis(run.ms));
    if run.ok() {
        return format!("ok {took}");
    }
    if run.was_stopped {
        return format!("{} {took} ({})", RecordText::STOPPED, run.host);
    }
    let code = run.code.map_or_else(String::new, |code| format!("exit {code}, "));
    format!("{} {took} ({code}{})", run.outcome.text().to_uppercase(), run.host)
}

/// Returns the pause or cooldown note of a lock with no holder.
pub fn note(snapshot: &Snapshot, ledger_state: &LedgerState) -> Option<String> {
    if let Some(marker) = &ledger_state.paused {
        return pauses::note(marker).map(|note| format!("{note:?}"));
    }
    snapshot.closed.as_ref().and_then(|closed| closed.note.text().map(str::to_owned))
}

/// A constant key is its own period and its only slot, so it is named once.
fn label(slot: &view::Slot) -> String {
    if slot.period == slot.slot {
        format!("key {}:", slot.slot)
    } else {
        format!("{}: {}", slot.period, slot.slot)
    }
}

#[cfg(test)]
mod tests {
    use leasehold::history::Outcome;

    use super::*;

    #[test]
    fn a_stopped_run_is_not_shown_as_failed() {
        let host = "web-1".to_owned();
        let run = PastRun { outcome: Outcome::Failed, code: Some(143), ms: 2000, host, was_stopped: false };
        assert_eq!(format_run(&run), "FAILED 2.0s (exit 143, web-1)");
        assert_eq!(format_run(&PastRun { was_stopped: true, ..run }), "stopped 2.0s (web-1)");
    }

    #[test]
    fn a_key_is_named_once() {
        let label_of = |period: &str, slot: &str| {
            label(&view::Slot { period: period.into(), slot: slot.into(), done: None })
        };
        assert_eq!(label_of("v42", "v42"), "key v42:");
        assert_eq!(label_of("daily", "2027-01-03"), "daily: 2027-01-03");
    }
}
