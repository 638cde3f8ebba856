//! Finds the names that different crontabs give different commands.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use leasehold_core::LockName;
use serde_json::json;

use crate::jobs::facts::commands::Hashes;
use crate::jobs::facts::key::Fingerprint;

/// A job's name that running crontabs with different names give different commands.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct NameConflict {
    /// The job's name, without the namespace.
    pub job: String,
    /// The names of the two or more crontabs that have the job, in order.
    pub crontabs: Vec<String>,
}

impl NameConflict {
    /// What to do about a conflict.
    pub const FIX: &str = "give each line its own name, unless they share it on purpose";
}

impl fmt::Display for NameConflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} has different commands in the crontabs ", self.job)?;
        if let Some((last, others)) = self.crontabs.split_last() {
            write!(f, "{} and {last}", others.join(", "))?;
        }
        f.write_str(", so a run of one can skip or delay the other's")
    }
}

/// Hashes the commands of a crontab's lines. A job with several lines gets one hash, whatever their order.
pub(crate) fn hashes(lines: Vec<(LockName, String)>) -> Hashes {
    let mut commands = BTreeMap::<_, BTreeSet<_>>::new();
    for (job, command) in lines {
        commands.entry(job.to_string()).or_default().insert(command);
    }
    let mut hashes = Hashes::new();
    for (job, commands) in commands {
        let hash = Fingerprint::new(&job, json!(commands).to_string().as_bytes()).shortened();
        hashes.insert(job, hash);
    }
    hashes
}

/// Returns the conflicts, in the order of their jobs. `running` has the name of a crontab once for each of its versions.
///
/// Two versions of one crontab never conflict. If a job has two crontabs and two commands, then some version of one
/// crontab differs from some version of another.
pub(crate) fn find(running: &[(&str, Hashes)]) -> Vec<NameConflict> {
    let mut jobs = BTreeMap::<_, (BTreeSet<_>, BTreeSet<_>)>::new();
    for (crontab, hashes) in running {
        for (job, hash) in hashes {
            let (crontabs, commands) = jobs.entry(job).or_default();
            crontabs.insert(*crontab);
            commands.insert(hash);
        }
    }
    let mut conflicts = Vec::new();
    for (job, (crontabs, commands)) in jobs {
        if crontabs.len() > 1 && commands.len() > 1 {
            let crontabs = crontabs.into_iter().map(str::to_owned).collect();
            conflicts.push(NameConflict { job: job.clone(), crontabs });
        }
    }
    conflicts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_different_commands_in_different_crontabs_conflict() {
        // Each word is a running version: its crontab, and a letter for the command of each line of the job.
        for (situation, running, expected) in [
            ("different commands", "shop=a blog=b", "blog shop"),
            ("the same command", "shop=a blog=a", ""),
            ("a deployment", "shop=a shop=b", ""),
            ("a deployment beside a crontab without the job", "shop=a shop=b blog=", ""),
            ("a deployment that changes a shared command", "shop=a shop=b blog=a", "blog shop"),
            ("several lines in any order", "shop=ab blog=bab", ""),
            ("one of three differs", "shop=a blog=a wiki=b", "blog shop wiki"),
        ] {
            let line = |command: char| (LockName::parse("backup").unwrap(), command.to_string());
            let versions = running.split(' ').map(|version| version.split_once('=').unwrap());
            let running: Vec<_> = versions
                .map(|(crontab, lines)| (crontab, hashes(lines.chars().map(line).collect())))
                .collect();
            let found: String = find(&running).iter().map(|conflict| conflict.crontabs.join(" ")).collect();
            assert_eq!(found, expected, "{situation}");
        }
    }

    /// Hosts with different versions must agree on the hash.
    #[test]
    fn the_hash_of_a_command_is_stable() {
        let lines = vec![(LockName::parse("backup").unwrap(), "./backup".to_owned())];
        assert_eq!(hashes(lines)["backup"], "d2e54216dee72c1a");
    }
}
