//! Commands that get only the processor time that all others leave unused. They need Linux, with util-linux.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Linux may share the processors equally among sessions, and then a process's priority counts only inside its own.
/// Each backend of PostgreSQL, for example, has its own session. This script gives a whole session the lowest priority.
const LOWER_SESSION: &str = r#"{ echo 19 > /proc/self/autogroup; } 2> /dev/null; exec "$@""#;
/// The numbers of two fields in proc_pid_stat(5).
const STATE_FIELD: usize = 3;
const POLICY_FIELD: usize = 41;
const SCHED_IDLE: &str = "5";

/// Returns a command that runs `program` at idle priority, as the leader of a new session and process group.
pub(crate) fn command(program: &str) -> Command {
    let mut command = Command::new("setsid");
    command.args(["chrt", "--idle", "0", "sh", "-c", LOWER_SESSION, "sh", program]);
    command
}

/// Counts the threads of our commands of idle priority that are running or waiting for a processor.
pub(crate) fn runnable_threads() -> usize {
    let has_idle_priority = |process: &PathBuf| field(process, POLICY_FIELD).as_deref() == Some(SCHED_IDLE);
    let commands = children(Path::new("/proc/self")).filter(has_idle_priority);
    commands.map(|process| runnable_threads_with_descendants(&process)).sum()
}

fn runnable_threads_with_descendants(process: &Path) -> usize {
    let own = threads(process).filter(|thread| field(thread, STATE_FIELD).as_deref() == Some("R")).count();
    own + children(process).map(|child| runnable_threads_with_descendants(&child)).sum::<usize>()
}

fn threads(process: &Path) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(process.join("task")).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn children(process: &Path) -> impl Iterator<Item = PathBuf> {
    threads(process).flat_map(|thread| {
        let ids = fs::read_to_string(thread.join("children")).unwrap_or_default();
        ids.split_whitespace().map(|id| Path::new("/proc").join(id)).collect::<Vec<_>>()
    })
}

/// Reads a field of the `stat` of a process or thread, unless that has ended. The second field may contain spaces.
fn field(directory: &Path, number: usize) -> Option<String> {
    let stat = fs::read_to_string(directory.join("stat")).ok()?;
    let (_, from_third_field) = stat.rsplit_once(") ")?;
    from_third_field.split(' ').nth(number - 3).map(str::to_owned)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::io::{BufRead as _, BufReader};
    use std::process::Stdio;
    use std::time::Duration;

    use super::*;
    use crate::stopwatch::Stopwatch;
    use crate::sys;

    #[test]
    fn counts_the_busy_descendants_of_a_command_of_idle_priority() {
        let script = ["-c", "while :; do :; done & echo started; wait"];
        let mut normal = Command::new("sh");
        sys::in_new_group(&mut normal);
        let mut children = [normal, command("sh")].map(|mut command| {
            let mut child = command.args(script).stdout(Stdio::piped()).spawn().unwrap();
            BufReader::new(child.stdout.take().unwrap()).read_line(&mut String::new()).unwrap();
            child
        });
        // The shell itself is runnable until it waits.
        let stopwatch = Stopwatch::start();
        let mut counted = runnable_threads();
        while counted != 1 && stopwatch.elapsed() < Duration::from_secs(60) {
            std::thread::sleep(Duration::from_millis(10));
            counted = runnable_threads();
        }
        for child in &mut children {
            sys::kill_group(child.id()).unwrap();
            child.wait().unwrap();
        }
        assert_eq!(counted, 1);
    }
}
