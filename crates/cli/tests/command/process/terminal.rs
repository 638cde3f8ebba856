//! At a terminal: Ctrl-C, Ctrl-Z, and prompts on `/dev/tty`. `script` provides the terminal.

use std::io::{PipeWriter, Write as _};
use std::process::Stdio;

use leasehold_testbed::wait;

use super::{guard_of, is_alive, kill_with_guard, pid_in, spawn, state};
use crate::fixture::{Fixture, Process, signal};
use crate::tools::has;

/// Starts nothing, because a shell that is stopped in the middle of a `vfork` is not seen as stopped.
const IDLE: &str = "echo $$ > pid; read line < /dev/tty";

struct Terminal {
    keyboard: PipeWriter,
    process: Process,
}

impl Terminal {
    /// Runs a line as the session leader of a new terminal; `None` if `script` or `bash` is not installed.
    fn open(fixture: &Fixture, line: &str) -> Option<Self> {
        if !has("script") || !has("bash") {
            return None;
        }
        let (input, keyboard) = std::io::pipe().unwrap();
        let mut command = fixture.command("script");
        command.args(["-qefc", line, "screen"]).env("SHELL", "/bin/sh").stdin(input).stdout(Stdio::null());
        Some(Self { keyboard, process: Process::spawn(&mut command) })
    }

    /// Runs a bash script.
    fn script(fixture: &Fixture, script: &str) -> Option<Self> {
        std::fs::write(fixture.path("script"), script).unwrap();
        Self::open(fixture, "exec bash ./script")
    }

    /// Types a line into a shell with job control.
    fn shell(fixture: &Fixture, line: &str) -> Option<Self> {
        let mut shell = Self::open(fixture, "exec bash --norc --noprofile -i")?;
        shell.type_in(&format!("{line}\n"));
        Some(shell)
    }

    fn type_in(&mut self, text: &str) {
        self.keyboard.write_all(text.as_bytes()).unwrap();
    }

    fn wait(self) {
        self.process.wait();
    }
}

#[test]
fn ctrl_c_stops_the_calling_script_on_sqlite() {
    for line in [
        format!("$LH run a -c '{IDLE}'"),
        format!("$LH run a -c '{IDLE}' < /dev/null"),
        format!("$LH run a -c '{IDLE}' | cat"),
        format!("$LH run a -- $LH run b -c '{IDLE}'"),
        format!("$LH lead a -c '{IDLE}'"),
    ] {
        let fixture = Fixture::sqlite();
        let Some(mut terminal) = Terminal::script(&fixture, &format!("{line}; touch next")) else { return };
        let command = pid_in(&fixture, "pid");
        // The guard closes its streams when it is done starting the command.
        let guards = std::iter::successors(Some(parent(command)), |guard| Some(parent(parent(*guard))));
        for guard in guards.take(line.matches("$LH").count()) {
            wait::until("the guard is ready", || {
                let stdout = std::fs::read_link(format!("/proc/{guard}/fd/1"));
                stdout.is_ok_and(|target| target.as_os_str() == "/dev/null")
            });
        }
        terminal.type_in("\u{3}");
        terminal.wait();
        assert!(!fixture.path("next").exists(), "{line}");
        wait::until("the lock is free", || fixture.status("a")["state"] == "free");
    }
}

#[test]
fn ctrl_c_while_waiting_stops_the_calling_script_on_sqlite() {
    let fixture = Fixture::sqlite();
    let _holder = spawn(&fixture, &["run", "a", "-c", "echo $$ > pid; exec sleep 100"]);
    pid_in(&fixture, "pid");
    let Some(mut terminal) = Terminal::script(&fixture, "$LH run a -w 1m -- true; touch next") else {
        return;
    };
    fixture.wait_for_waiters("a", 1);
    terminal.type_in("\u{3}");
    terminal.wait();
    assert!(!fixture.path("next").exists());
}

#[test]
fn untyped_sigint_exits_130_and_the_script_continues_on_sqlite() {
    for redirect in ["", "< /dev/null"] {
        for at_wrapper in [false, true] {
            let fixture = Fixture::sqlite();
            let script = format!("$LH run a -c '{IDLE}' {redirect}; echo $? > code");
            let Some(terminal) = Terminal::script(&fixture, &script) else { return };
            let command = pid_in(&fixture, "pid");
            signal(if at_wrapper { parent(parent(command)) } else { command }, "INT");
            terminal.wait();
            assert_eq!(fixture.read("code"), "130\n", "{redirect} {at_wrapper}");
        }
    }
}

#[test]
fn prompts_work_anywhere_in_a_pipeline_on_sqlite() {
    let command = "$LH run a -c 'stty -echo < /dev/tty; read line < /dev/tty; echo $line > first; \
                   until [ -s second ]; do sleep 0.02; done'";
    // It prompts while the command is still running.
    let peer = "sh -c 'until [ -s first ]; do sleep 0.02; done; read line < /dev/tty; echo $line > second'";
    for line in
        [format!("{command} | {peer}"), format!("{peer} | {command}"), format!("true | {command} | {peer}")]
    {
        for start in [Terminal::script, Terminal::shell] {
            let fixture = Fixture::sqlite();
            let Some(mut terminal) = start(&fixture, &format!("{line}; echo $? > code")) else { return };
            wait::until("the lock is held", || fixture.status("a")["state"] == "held");
            terminal.type_in("one\ntwo\n");
            wait::until("the pipeline ends", || fixture.read("code") == "0\n");
            assert_eq!(
                (fixture.read("first"), fixture.read("second")),
                ("one\n".into(), "two\n".into()),
                "{line}"
            );
        }
    }
}

#[test]
fn ctrl_z_stops_a_pipeline_and_keeps_the_lock_on_sqlite() {
    let fixture = Fixture::sqlite();
    let line = format!("true | $LH run a -c '{IDLE}; echo $line > received' | cat");
    let Some(mut shell) = Terminal::shell(&fixture, &line) else { return };
    let command = pid_in(&fixture, "pid");
    let wrapper = parent(parent(command));
    wait::until("the wrapper follows the command's stops", || ignores_sigtstp(wrapper));
    shell.type_in("\u{1a}");
    wait::until("both are stopped", || [command, wrapper].map(state) == [Some('T'); 2]);
    wait::until("the guard has the lease", || {
        fixture.read("screen").contains("still holding a while stopped")
    });
    resume_and_answer(&fixture, shell, command);
}

#[test]
fn a_background_job_that_prompts_stops_until_fg_on_sqlite() {
    let fixture = Fixture::sqlite();
    let line = format!("$LH run a -c '{IDLE}; echo $line > received' &");
    let Some(shell) = Terminal::shell(&fixture, &line) else { return };
    let command = pid_in(&fixture, "pid");
    wait::until("the wrapper stops too", || state(parent(parent(command))) == Some('T'));
    resume_and_answer(&fixture, shell, command);
}

#[test]
fn an_editor_that_stops_its_whole_group_gives_the_prompt_back_on_sqlite() {
    let fixture = Fixture::sqlite();
    let line = format!("$LH run a -c '{IDLE}; kill -STOP 0; read line; echo $line > received'");
    let Some(mut shell) = Terminal::shell(&fixture, &line) else { return };
    let command = pid_in(&fixture, "pid");
    shell.type_in("\n");
    wait::until("the wrapper stops too", || state(parent(parent(command))) == Some('T'));
    resume_and_answer(&fixture, shell, command);
}

/// The editor above can stop the guard before the guard has reported that the editor started.
#[test]
fn a_guard_that_is_stopped_during_startup_is_resumed_on_sqlite() {
    let fixture = Fixture::sqlite();
    let _holder = spawn(&fixture, &["run", "a", "-c", "echo $$ > holder; exec sleep 100"]);
    let holder = pid_in(&fixture, "holder");
    let line = "sh -c 'echo $$ > pid; exec $LH run a -w 1m -- touch ran'; echo $? > code";
    let Some(terminal) = Terminal::script(&fixture, line) else { return };
    let wrapper = pid_in(&fixture, "pid");
    fixture.wait_for_waiters("a", 1);
    wait::until("the guard has started", || guard_of(wrapper).is_some());
    let guard = guard_of(wrapper).unwrap();
    signal(guard, "STOP");
    wait::until("the guard is stopped", || state(guard) == Some('T'));
    signal(holder, "TERM");
    terminal.wait();
    assert_eq!((fixture.read("code").as_str(), fixture.path("ran").exists()), ("0\n", true));
}

#[test]
#[cfg_attr(leasehold_portable, ignore = "Linux only: the kill switch")]
fn killing_wrapper_and_guard_spares_the_calling_script_on_sqlite() {
    let fixture = Fixture::sqlite();
    let script = format!("true | $LH run a -c '{IDLE}'; until [ -e done ]; do sleep 0.02; done; touch next");
    let Some(terminal) = Terminal::script(&fixture, &script) else { return };
    let command = pid_in(&fixture, "pid");
    kill_with_guard(parent(parent(command)));
    wait::until("the command is dead", || !is_alive(command));
    fixture.write("done", "");
    terminal.wait();
    assert!(fixture.path("next").exists());
}

fn resume_and_answer(fixture: &Fixture, mut shell: Terminal, command: u32) {
    wait::until("the shell has seen the stop", || {
        shell.type_in("\n");
        fixture.read("screen").contains("Stopped")
    });
    shell.type_in("touch ready; fg; echo $? > code\n");
    wait::until("the command is resumed", || fixture.path("ready").exists() && state(command) != Some('T'));
    shell.type_in("answer\n");
    wait::until("the job ends", || fixture.read("code").ends_with('\n'));
    assert_eq!((fixture.read("code"), fixture.read("received")), ("0\n".into(), "answer\n".into()));
}

fn status_field(pid: u32, name: &str) -> String {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    status.lines().find_map(|line| line.strip_prefix(name)).unwrap().trim().to_owned()
}

fn parent(pid: u32) -> u32 {
    status_field(pid, "PPid:").parse().unwrap()
}

fn ignores_sigtstp(pid: u32) -> bool {
    u64::from_str_radix(&status_field(pid, "SigIgn:"), 16).unwrap() & (1 << (libc::SIGTSTP - 1)) != 0
}

#[test]
fn ctrl_c_fails_a_required_run_whose_command_exits_with_0_on_sqlite() {
    let fixture = Fixture::sqlite();
    fixture
        .write("work", "trap 'sleep 0.5; exit 0' INT; echo $$ > pid; while [ -e work ]; do sleep 0.05; done");
    let script = "trap : INT; $LH run a --required -- sh work; echo $? > code";
    let Some(mut terminal) = Terminal::script(&fixture, script) else { return };
    let guard = parent(pid_in(&fixture, "pid"));
    wait::until("the guard is ready", || {
        std::fs::read_link(format!("/proc/{guard}/fd/1"))
            .is_ok_and(|target| target.as_os_str() == "/dev/null")
    });
    terminal.type_in("\u{3}");
    terminal.wait();
    assert_eq!(fixture.read("code"), "130\n");
}
