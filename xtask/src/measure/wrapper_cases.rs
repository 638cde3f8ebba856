//! The cases of `measure wrappers`. Each is a shell script that runs under every wrapper and reports a verdict.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::stopwatch::Stopwatch;
use crate::{Result, sys};

/// Timeout per case.
const CASE_TIMEOUT: Duration = Duration::from_secs(6);
/// Poll interval for a running script.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The prelude of all scripts. Each wrapper defines three functions: `hold` waits for the lock and runs a
/// command, `attempt` gives up quickly, and `limited` is `hold` with the wrapper's own command timeout, if
/// any.
const PRELUDE: &str = r#"
report() { echo "$*" >&3; exit 0; }
alive() { grep -qs ') [^ZX] ' "/proc/$1/stat"; }
wait_for() { # FILE TENTHS: waits until the file is not empty
    tenths=$2
    until [ -s "$1" ]; do
        [ "$tenths" -gt 0 ] || return 1
        tenths=$((tenths - 1)); sleep 0.1
    done
}
wait_started() { wait_for pid 15 || report 'fail the command did not start'; }
# Acquires the lock, and writes to `second` whether the first command is still running.
contender() { hold sh -c 'if grep -qs ") [^ZX] " "/proc/$(cat pid)/stat"; then echo overlap; else echo after; fi >second'; }
# The contender must not overlap with the process in `pid`, and must acquire the lock once that has exited.
check_exclusion() {
    if ! wait_for second 34 && alive "$(cat pid)"; then
        kill -CONT "$first" 2>/dev/null
        kill -KILL "$(cat pid)"
        wait_for second 10 && [ "$(cat second)" = after ] && report "pass the lock was held until $1 exited"
        report "fail the lock stayed held after $1 exited"
    fi
    case $(cat second) in
        after) report "pass $1 exited before the contender acquired the lock" ;;
        overlap) report "fail the contender overlapped with $1" ;;
        *) report "fail $1 exited, but the contender did not acquire the lock" ;;
    esac
}
"#;

/// One test case.
pub(super) struct Case {
    pub(super) description: &'static str,
    script: &'static str,
}

/// All cases. The TTL, where there is one, is 2 s.
pub(super) const CASES: &[Case] = &[
    Case {
        description: "SIGKILL of the wrapper: no other holder overlaps with the command",
        script: "hold sh -c 'echo $$ >pid; exec sleep 30' & first=$!
            wait_started; contender & kill -KILL $first; check_exclusion 'the command'",
    },
    Case {
        description: "SIGSTOP of the wrapper beyond the TTL: no other holder overlaps with the command",
        script: "hold sh -c 'echo $$ >pid; exec sleep 30' & first=$!
            wait_started; contender & kill -STOP $first; check_exclusion 'the command'",
    },
    Case {
        description: "SIGTERM to the wrapper: it is forwarded, and the lock is held until the command exits",
        script: r#"hold sh -c 'trap "echo got >term; sleep 0.5; exit 0" TERM; echo $$ >pid; while :; do sleep 0.1; done' &
            first=$!
            wait_started; contender & kill -TERM $first; wait_for second 34
            got=$(cat term 2>/dev/null); in=$(cat second 2>/dev/null)
            case $got-$in in
                got-after) report 'pass the command cleaned up, then the contender acquired the lock' ;;
                got-overlap) report 'fail forwarded, but the contender acquired the lock during cleanup' ;;
                -overlap) report 'fail not forwarded, and the contender overlapped with the command' ;;
                -) report 'fail not forwarded; the command kept running and holding the lock' ;;
                *) report 'fail the command exited without a chance to clean up' ;;
            esac"#,
    },
    Case {
        description: "A background child outlives the command: no other holder overlaps with it",
        script: "hold sh -c 'setsid sleep 30 </dev/null >/dev/null 2>&1 & echo $! >pid; sleep 0.2' & first=$!
            wait_started; contender & check_exclusion 'the child'",
    },
    Case {
        description: "The command's exit code 7 is propagated",
        script: "(hold sh -c 'exit 7'); code=$?
            [ $code = 7 ] && report 'pass exit code 7'; report \"fail exit code $code\"",
    },
    Case {
        description: "A killed command gives exit code 137",
        script: "(hold sh -c 'kill -KILL $$'); code=$?
            [ $code = 137 ] && report 'pass exit code 137'; report \"fail exit code $code\"",
    },
    Case {
        description: "A busy lock is reported with its holder",
        script: r#"hold sh -c 'echo $$ >pid; exec sleep 30' & first=$!
            wait_started; attempt true >output 2>&1
            grep -qwE "$first|$(cat pid)" output && report 'pass it names the holding process'
            [ -s output ] && report "fail it prints: $(tail -n 1 output)"
            report 'fail it prints nothing'"#,
    },
    Case {
        description: "The command sees an increasing fencing token",
        script: r#"env >env0
            for turn in 1 2 3; do (hold env >"env$turn"); done
            given=$(awk -F= '
                FILENAME == "env0" { was[$1] = 1; next }
                $1 == "_" || $1 in was { next }
                { added = 1 }
                $1 !~ /PID/ && $2 ~ /^[0-9]+$/ && $2 > last[$1] + 0 { last[$1] = $2 + 0; rises[$1]++ }
                END { for (name in rises) if (rises[name] == 3) { print name; exit } if (added) print "-" }
            ' env0 env1 env2 env3)
            case $given in
                '') report 'n/a it sets no variables' ;;
                -) report 'fail it sets variables, but none increases' ;;
                *) report "pass $given" ;;
            esac"#,
    },
    Case {
        description: "A hung command is stopped by the wrapper's timeout",
        script: "limited sh -c 'echo $$ >pid; exec sleep 30' & first=$!
            wait_started; contender & wait_for second 30 && check_exclusion 'the command'
            report 'fail the command was still running after 3 s'",
    },
];

/// A script's result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Verdict {
    pub(crate) status: &'static str,
    pub(crate) detail: String,
}

impl Verdict {
    fn parse(text: &str) -> Self {
        let statuses = ["pass", "fail", "n/a"];
        let found = statuses.iter().find_map(|status| Some((*status, text.strip_prefix(status)?.trim())));
        let (status, detail) = found.unwrap_or(("fail", "the script reported no verdict"));
        Self { status, detail: detail.to_owned() }
    }
}

impl Case {
    /// Runs the case in its own directory and kills any leftover processes.
    pub(super) fn run(&self, wrapper: &str, mut shell: Command, dir: &Path) -> Result<Verdict> {
        fs::create_dir_all(dir)?;
        let dir = fs::canonicalize(dir)?;
        let verdict = dir.join("verdict");
        let script = format!("exec 3>verdict\n{PRELUDE}\n{wrapper}\n{}\n", self.script);
        sys::in_new_group(shell.args(["-c", &script]).current_dir(&dir));
        shell.stdin(Stdio::null()).stdout(Stdio::null()).stderr(fs::File::create(dir.join("stderr"))?);
        let mut child = shell.spawn()?;
        let stopwatch = Stopwatch::start();
        while child.try_wait()?.is_none() && stopwatch.elapsed() < CASE_TIMEOUT {
            std::thread::sleep(POLL_INTERVAL);
        }
        kill_all_in(&dir)?;
        child.wait()?;
        Ok(Verdict::parse(fs::read_to_string(verdict)?.trim()))
    }
}

/// Kills processes whose working directory is `dir`, by pid, until none remain.
fn kill_all_in(dir: &Path) -> Result<()> {
    let stopwatch = Stopwatch::start();
    while stopwatch.elapsed() < CASE_TIMEOUT {
        let mut found = false;
        for entry in fs::read_dir("/proc")? {
            let entry = entry?;
            let pid = entry.file_name().to_str().and_then(|name| name.parse::<u32>().ok());
            let Some(pid) = pid else { continue };
            if fs::read_link(entry.path().join("cwd")).is_ok_and(|cwd| cwd.starts_with(dir)) {
                found = true;
                // Ignore errors: the process may have exited already.
                _ = sys::kill(pid);
            }
        }
        if !found {
            return Ok(());
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Err(format!("processes in {} survive SIGKILL", dir.display()).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run_without_lock(index: usize) -> Verdict {
        let dir = tempfile::tempdir().unwrap();
        let no_lock = "hold() { exec \"$@\"; }\nattempt() { hold \"$@\"; }";
        CASES[index].run(no_lock, Command::new("sh"), dir.path()).unwrap()
    }

    #[test]
    fn wrapper_without_a_lock_fails() {
        let stopped = run_without_lock(1);
        assert_eq!(
            (stopped.status, stopped.detail.as_str()),
            ("fail", "the contender overlapped with the command")
        );
        assert_eq!(run_without_lock(3).detail, "the contender overlapped with the child");
        assert_eq!(run_without_lock(4).status, "pass");
        assert_eq!(run_without_lock(7).status, "n/a");
    }

    #[test]
    fn leftovers_are_killed_and_a_missing_verdict_fails() {
        let dir = tempfile::tempdir().unwrap();
        let mut leftover = Command::new("sleep").arg("60").current_dir(dir.path()).spawn().unwrap();
        // An exited process has no working directory, even before it is reaped.
        kill_all_in(&fs::canonicalize(dir.path()).unwrap()).unwrap();
        assert!(!leftover.wait().unwrap().success());
        assert_eq!(Verdict::parse("").status, "fail");
        assert_eq!(Verdict::parse("n/a none").detail, "none");
    }
}
