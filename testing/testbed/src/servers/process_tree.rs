//! Finds and signals the child processes of a multi-process server.

use std::collections::HashMap;
use std::io;

use rustix::process::{Pid, Signal, kill_process};

use crate::wait;

/// Returns all descendants of `first`. Stop it beforehand so that it cannot fork during the scan.
pub(super) fn descendants(first: Pid) -> Vec<Pid> {
    let mut children: HashMap<Pid, Vec<Pid>> = HashMap::new();
    for entry in std::fs::read_dir("/proc").into_iter().flatten().flatten() {
        let pid = entry.file_name().to_str().and_then(|name| name.parse().ok()).and_then(Pid::from_raw);
        if let Some(pid) = pid
            && let Some((_, parent)) = read_stat(pid)
        {
            children.entry(parent).or_default().push(pid);
        }
    }
    let mut found = Vec::new();
    let mut left = vec![first];
    while let Some(parent) = left.pop() {
        let direct = children.remove(&parent).unwrap_or_default();
        left.extend(&direct);
        found.extend(direct);
    }
    found
}

/// Signals each process, ignoring those that have exited.
pub(super) fn signal(all: &[Pid], signal: Signal) {
    for pid in all {
        let _exited = kill_process(*pid, signal);
    }
}

/// Waits until all the processes have exited.
pub(super) fn wait_for_exit(all: &[Pid]) -> io::Result<()> {
    // Zombies count as exited: they hold no resources and may never be reaped.
    wait::try_until("all its processes end", || {
        Ok(all.iter().all(|pid| read_stat(*pid).is_none_or(|(state, _)| state == 'Z')))
    })
}

/// Returns the state and the parent of a process.
fn read_stat(pid: Pid) -> Option<(char, Pid)> {
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", pid.as_raw_nonzero())).ok()?;
    // The process name may contain spaces and parentheses.
    let mut words = stat.rsplit_once(") ")?.1.split(' ');
    Some((words.next()?.chars().next()?, Pid::from_raw(words.next()?.parse().ok()?)?))
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader};
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn grandchildren_are_found_and_end() {
        let mut shell = Command::new("sh");
        shell
            .args(["-c", "sh -c 'sleep 60 & echo up; wait'; true"])
            .stdout(Stdio::piped())
            .stderr(Stdio::null());
        let mut child = shell.spawn().unwrap();
        BufReader::new(child.stdout.take().unwrap()).read_line(&mut String::new()).unwrap();
        let all = descendants(Pid::from_raw(child.id().cast_signed()).unwrap());
        assert_eq!(all.len(), 2);
        signal(&all, Signal::KILL);
        wait_for_exit(&all).unwrap();
        child.wait().unwrap();
    }
}
