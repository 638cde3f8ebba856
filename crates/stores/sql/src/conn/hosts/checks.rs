//! Puts the hosts' answers into words, for errors, warnings and `doctor`.

use leasehold_core::{Check, Code};

use super::standing::{History, Replication, Report};
use crate::error::Failure;

const NAME: &str = "hosts";

/// Returns the error for a client that can use none of the hosts.
pub(super) fn failure(names: &[String], reports: &[Report], history: &History, silence: Failure) -> Failure {
    let refusals = reports.iter().filter_map(|report| match report {
        Report::Failed(failure) | Report::ReadOnly(_, failure) => Some(failure.clone()),
        Report::Silent | Report::Writable(_) => None,
    });
    let is_silent = reports.iter().any(|report| matches!(report, Report::Silent));
    let passed_over = names.iter().zip(reports).filter_map(|(name, report)| {
        Some(if history.is_superseded(report.standing()?) {
            Failure::disconnected(format!("{name} is a former primary, and its successor is unavailable"))
                .help(
                    "bring the newer primary back; if you have discarded it on purpose, restart this process",
                )
        } else {
            Failure::disconnected(format!("{name} is a running replica, and no primary is available"))
                .help("bring the primary back, or promote the replica by stopping its replication")
        })
    });
    let all = refusals.chain(is_silent.then_some(silence)).chain(passed_over);
    all.fold(Failure::disconnected("the URL has no server"), Failure::or_later)
}

/// Returns a warning if a client that misses one host would take its locks on another server.
pub(super) fn rivals(names: &[String], reports: &[Report], history: &History) -> Option<Check> {
    let Some(hosts) = history.rivals(reports) else { return cut_off_replica(names, reports, history) };
    let [one, other] = hosts.map(|host| &names[host]);
    let message = format!(
        "{one} and {other} both accept writes: a client that misses one can take a held lock on the other"
    );
    let replication = |host: &usize| reports[*host].standing().map(|standing| standing.replication);
    let fix = if hosts.iter().any(|host| replication(host) == Some(Replication::Hidden)) {
        "make all but the primary read-only, or grant REPLICATION CLIENT so that a replica can be recognized"
    } else {
        "make all but the primary read-only"
    };
    Some(Check::warning(NAME, Code::FAILOVER, message, fix))
}

/// Returns a warning if the only usable host has a source and may not have been promoted, as while its primary restarts.
fn cut_off_replica(names: &[String], reports: &[Report], history: &History) -> Option<Check> {
    let [(host, standing)] = history.usable(reports)[..] else { return None };
    let is_host_missing = reports.iter().any(|report| matches!(report, Report::Silent | Report::Failed(_)));
    (standing.replication == Replication::Disconnected && is_host_missing).then(|| {
        let message = format!(
            "{} is a writable replica without its source, and is used as if it had been promoted: if the source returns, \
             a lock can have two holders, and the replication can stop",
            names[host]
        );
        Check::warning(NAME, Code::FAILOVER, message, "make it read-only, or finish its promotion by removing its source")
    })
}

/// Returns `doctor`'s verdict: the worst finding, or else each host's role.
pub(super) fn verdict(names: &[String], reports: &[Report], history: &History) -> Check {
    let hosts = || names.iter().zip(reports);
    let writable = || hosts().filter_map(|(name, report)| Some((name, report.standing()?)));
    if let Some((name, _)) = writable().find(|(_, standing)| history.is_superseded(standing)) {
        let message = format!(
            "{name} is a former primary that accepts writes: a client that misses the new one can take a held lock there"
        );
        return Check::failed(NAME, Code::FAILOVER, message, "stop it, and rebuild it as a standby");
    }
    if let Some(warning) = rivals(names, reports, history) {
        return warning;
    }
    let usable = history.usable(reports);
    let primary = usable.first().map(|(_, standing)| *standing);
    if let Some((name, _)) = writable().find(|(_, it)| it.is_replica() && Some(*it) != primary) {
        let message = format!(
            "{name} is a replica that accepts writes: clients may use it whenever its replication is interrupted"
        );
        return Check::warning(NAME, Code::FAILOVER, message, "make it read-only");
    }
    let roles = hosts().map(|(name, report)| match report {
        Report::Silent => format!("{name} does not respond"),
        Report::Failed(failure) => format!("{name} is unavailable ({})", failure.message()),
        Report::ReadOnly(..) => format!("{name} is read-only"),
        Report::Writable(_) => format!("{name} accepts writes"),
    });
    let roles = roles.collect::<Vec<_>>().join(", ");
    if reports.iter().any(|report| matches!(report, Report::Silent | Report::Failed(_))) {
        return Check::warning(NAME, Code::UNREACHABLE, roles, "repair that host, or remove it from the URL");
    }
    Check::ok(NAME, roles)
}
