//! The command as a process: what happens when the wrapper is killed, and what the command sees when wrapped.

mod callers;
mod killed;
mod lead;
mod no_terminal;
mod output;
mod plain_lines;
mod races;
mod reboot;
#[cfg(not(leasehold_portable))]
mod script_steps;
mod signal_scope;
mod terminal;

use std::os::unix::process::CommandExt as _;

use leasehold_testbed::wait;

use crate::fixture::{Finish as _, Finished, Fixture, Process, binary, signal};

/// Starts `leasehold` in its own process group, so that a terminal that the tests run at plays no part.
fn spawn(fixture: &Fixture, args: &[&str]) -> Process {
    Process::spawn(fixture.leasehold(args).process_group(0))
}

/// Starts `leasehold` in its own session, as a service manager does. It has no terminal.
fn spawn_service(fixture: &Fixture, args: &[&str]) -> Process {
    Process::spawn(fixture.command("setsid").arg(binary()).args(args))
}

/// Runs a shell line to its end.
fn shell(fixture: &Fixture, line: &str) -> Finished {
    fixture.shell(line).finish()
}

fn touch(fixture: &Fixture, file: &str) {
    std::fs::write(fixture.path(file), "").unwrap();
}

/// Waits until the command has written a pid to this file.
fn pid_in(fixture: &Fixture, file: &str) -> u32 {
    wait::until(&format!("{file} holds a pid"), || fixture.read(file).ends_with('\n'));
    fixture.read(file).trim().parse().unwrap()
}

/// The state letter of a process; `None` once it is gone.
fn state(pid: u32) -> Option<char> {
    let stat = std::fs::read(format!("/proc/{pid}/stat")).ok()?;
    String::from_utf8_lossy(&stat).rsplit_once(") ")?.1.chars().next()
}

fn is_alive(pid: u32) -> bool {
    state(pid).is_some_and(|state| !matches!(state, 'Z' | 'X'))
}

fn guard_of(wrapper: u32) -> Option<u32> {
    let children = std::fs::read_to_string(format!("/proc/{wrapper}/task/{wrapper}/children")).ok()?;
    let name = |pid: u32| std::fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
    let mut children = children.split_whitespace().map(|pid| pid.parse().unwrap());
    children.find(|pid| name(*pid) == "leasehold-guard\n" && is_alive(*pid))
}

/// Kills a wrapper and its guard so that neither can react to the other's death.
fn kill_with_guard(wrapper: u32) {
    let guard = guard_of(wrapper).unwrap();
    signal(wrapper, "STOP");
    wait::until("the wrapper is stopped", || state(wrapper) == Some('T'));
    signal(guard, "KILL");
    signal(wrapper, "KILL");
}
