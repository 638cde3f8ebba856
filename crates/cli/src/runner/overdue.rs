//! The `--overdue` warning. It usually arrives as cron mail, so it includes what to do.

use leasehold::config::exact;
use leasehold::history::Outcome;
use leasehold::jobs::Overdue;
use leasehold::{Busy, Clock, Code, LockName};
use leasehold_query::format::{command_line, humanize, sanitize, utc_seconds};

use crate::output::error::format_rows;
use crate::output::printer::Printer;
use crate::runner::plan::Plan;

/// Prints the warning.
pub(crate) fn warn(plan: &Plan, overdue: &Overdue, busy: Option<&Busy>, clock: &Clock, printer: Printer) {
    let command = |subcommand: &str| plan.command_line(subcommand, busy);
    printer.notice("", text(&plan.name, overdue, busy, clock, &command));
}

/// Formats the warning. `command` returns the command line of a subcommand for this lock.
fn text(
    name: &LockName,
    overdue: &Overdue,
    busy: Option<&Busy>,
    clock: &Clock,
    command: &dyn Fn(&str) -> String,
) -> String {
    let Overdue { limit, history } = overdue;
    let since = humanize(history.since_last_success().unwrap_or_default());
    let limit = exact(*limit);
    let mut text = match &history.ok {
        Some(_) => format!("{name} is overdue: last successful run ended {since} ago (limit {limit})"),
        None => {
            format!("{name} is overdue: no successful run since its first record {since} ago (limit {limit})")
        }
    };
    let mut rows: Vec<(&str, String)> = Vec::new();
    let holder = busy.and_then(|busy| busy.holder.as_ref());
    if let Some(holder) = holder {
        let usual = history
            .median_duration()
            .map_or_else(String::new, |usual| format!(", usual {}", humanize(usual)));
        let start = clock.wall_micros().saturating_sub(u64::try_from(holder.held.as_micros()).unwrap_or(0));
        let start = utc_seconds(start).unwrap_or_default();
        let host = &holder.host;
        let program = &holder.program;
        let pid = if holder.pid == 0 { String::new() } else { format!(", pid {}", holder.pid) };
        rows.push((
            "holder",
            format!("{host}{pid}, {program}, since {start} ({}{usual})", humanize(holder.held)),
        ));
    }
    if history.skips > 0 {
        let times = history.skips;
        let hosts = history.hosts.len();
        let time = if times == 1 { "time" } else { "times" };
        let host = if hosts == 1 { "host" } else { "hosts" };
        rows.push(("skipped", format!("{times} {time} since then on {hosts} {host}")));
    }
    let failed = history.recent.first().filter(|run| !run.ok() && !run.was_stopped);
    match (holder, failed) {
        (Some(holder), _) => {
            let host = &holder.host;
            let pid = holder.pid;
            let token = holder.token;
            rows.push((
                "cause",
                format!("the job on {host} is probably hung: its lease is still being renewed"),
            ));
            // A client of the HTTP service has no process id, and `kill 0` would signal the caller's own group.
            let kill =
                if pid == 0 { String::new() } else { format!("{}     or     ", kill_command(host, pid)) };
            rows.push(("fix", format!("{kill}{} --token {token}", command("break"))));
        }
        (None, Some(run)) => {
            let code =
                run.code.filter(|code| *code != 0).map_or_else(String::new, |code| format!(" with {code}"));
            let how = match run.outcome {
                Outcome::AtMost => "was stopped by --at-most".to_owned(),
                Outcome::Lost => "lost its lease".to_owned(),
                Outcome::NotStarted => "could not be started".to_owned(),
                _ => format!("{}{code}", run.outcome.text()),
            };
            rows.push(("cause", format!("the job is failing: the last run ({}) {how}", run.host)));
            rows.push(("fix", command("status")));
        }
        (None, None) => rows.push(("fix", command("status"))),
    }
    rows.push(("help", format!("leasehold explain {}", Code::OVERDUE)));
    let rows: Vec<_> = rows.into_iter().map(|(label, text)| (label, sanitize(&text))).collect();
    text.push_str(&format_rows(rows.iter().map(|(label, text)| (*label, text))));
    text
}

/// Returns the command that stops a holder. The host comes from the store, so neither the shell nor ssh may
/// interpret it.
fn kill_command(host: &str, pid: u32) -> String {
    let pid = pid.to_string();
    let words = ["ssh"].into_iter().chain(host.starts_with('-').then_some("--")).chain([host, "kill", &pid]);
    command_line(words.map(AsRef::as_ref))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use leasehold::history::{EndedRun, History, PastRun};

    #[test]
    fn host_in_the_suggested_command_is_only_a_host() {
        assert_eq!(kill_command("web-1", 7), "ssh web-1 kill 7");
        assert_eq!(kill_command("$(id)", 7), "ssh '$(id)' kill 7");
        assert_eq!(kill_command("-v", 7), "ssh -- -v kill 7");
    }

    #[test]
    fn warning_shows_age_cause_and_action() {
        let name = LockName::parse("report:daily").unwrap();
        let ok = Some(EndedRun {
            ago: Duration::from_secs(111_600),
            host: "web-1".to_owned(),
            ms: 250_000,
            ..EndedRun::default()
        });
        let run = PastRun {
            outcome: Outcome::Failed,
            code: Some(3),
            ms: 9000,
            host: "web-3".to_owned(),
            was_stopped: false,
        };
        let mut history = History::default();
        history.ok = ok;
        history.skips = 1741;
        history.hosts = vec!["web-1".to_owned(), "web-2".to_owned()];
        history.recent = vec![run];
        let overdue = Overdue { limit: Duration::from_secs(93_600), history };
        let text = text(&name, &overdue, None, &Clock::frozen(), &str::to_owned);
        for line in [
            "report:daily is overdue: last successful run ended 31h00m ago (limit 26h)",
            "  skipped  1741 times since then on 2 hosts",
            "  cause    the job is failing: the last run (web-3) failed with 3",
            "  help     leasehold explain LH0051",
        ] {
            assert!(text.lines().any(|found| found == line), "{line}: {text}");
        }
        let how = |outcome: Outcome| {
            let run = PastRun { outcome, code: None, ms: 9000, host: "web-3".to_owned(), was_stopped: false };
            let mut history = overdue.history.clone();
            history.recent = vec![run];
            super::text(
                &name,
                &Overdue { limit: overdue.limit, history },
                None,
                &Clock::frozen(),
                &str::to_owned,
            )
        };
        assert!(how(Outcome::AtMost).contains("the last run (web-3) was stopped by --at-most\n"));
        assert!(how(Outcome::Lost).contains("the last run (web-3) lost its lease\n"));
    }
}
