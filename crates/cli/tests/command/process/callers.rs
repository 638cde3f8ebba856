//! A command behaves as it does unwrapped: under `timeout`, `make`, `time`, a service manager and as process 1.

use leasehold_testbed::wait;
use rustix::process::{Pid, Signal, kill_process};

use super::{is_alive, pid_in, shell, state, touch};
use crate::fixture::{Finish as _, Finished, Fixture, Process, binary, signal, timed};
use crate::tools::{has, unshare};

/// The first is no wrapper at all.
const WRAPPERS: [&str; 4] = ["", "$LH run job --", "$LH lead job --", "$LH lead job --on-elected true --"];

/// Runs a shell line with each wrapper in `$WRAPPER`, asserts the same result, and returns its output.
fn same_output(fixture: &Fixture, line: &str) -> String {
    let [direct, wrapped @ ..] = WRAPPERS.map(|wrapper| {
        let Finished { code, stdout, stderr } = shell(fixture, &format!("WRAPPER=\"{wrapper}\"; {line}"));
        (code, stdout, stderr)
    });
    assert_eq!(direct.0, Some(0), "{direct:?}");
    for (wrapper, result) in WRAPPERS[1..].iter().zip(wrapped) {
        assert_eq!(result, direct, "{wrapper}");
    }
    direct.1
}

fn children(pid: u32) -> Vec<u32> {
    let text = std::fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).unwrap_or_default();
    text.split_whitespace().map(|pid| pid.parse().unwrap()).collect()
}

#[test]
fn limits_umask_priority_and_directory_are_inherited_on_sqlite() {
    let line = "umask 027; ulimit -Sn 200; ulimit -St 900; ulimit -c 0; mkdir -p sub; cd sub; \
                nice -n 3 nohup $WRAPPER sh -c 'umask; nice; pwd; cat /proc/self/limits; kill -HUP $$'";
    assert!(same_output(&Fixture::sqlite().initialized(), line).starts_with("0027\n"));
}

#[test]
fn a_shell_sees_the_same_status_on_sqlite() {
    let fixture = Fixture::sqlite().initialized();
    for end in ["exit 3", "kill -TERM $$", "kill -SEGV $$", "kill -PIPE $$", "kill -ALRM $$"] {
        let exit =
            |wrapper| shell(&fixture, &format!("ulimit -c 0; {wrapper} sh -c '{end}'; echo $?")).stdout;
        assert_eq!(exit("$LH run job --"), exit(""), "{end}");
    }
}

#[test]
fn make_shares_its_job_slots_on_sqlite() {
    if !has("make") {
        return;
    }
    let fixture = Fixture::sqlite().initialized();
    // Each of the two targets waits for the other, so they finish only with a slot from the outer `make`.
    let rules = "all:\n\t@rm -f *.up\n\t+@$(WRAPPER) $(MAKE) -s a b\n\t@echo built\n\
                 a b:\n\t@touch $@.up; until [ -e a.up -a -e b.up ]; do sleep 0.02; done\n";
    std::fs::write(fixture.path("Makefile"), rules).unwrap();
    assert_eq!(same_output(&fixture, "export WRAPPER; make -s -j2"), "built\n");
}

#[test]
fn activated_sockets_and_the_watchdog_are_addressed_to_the_command_on_sqlite() {
    let fixture = Fixture::sqlite().initialized();
    let manager = |variable: &str, pid: &str, wrapper: &str| {
        let check = format!("[ ${variable} = $$ ] && echo mine || echo ${variable}");
        std::fs::write(fixture.path("check"), check).unwrap();
        format!("export {variable}={pid}; exec {wrapper} sh check")
    };
    assert_eq!(same_output(&fixture, &manager("LISTEN_PID", "$$", "$WRAPPER")), "mine\n");
    assert_eq!(same_output(&fixture, &manager("LISTEN_PID", "1", "$WRAPPER")), "1\n");
    // `lead` pings the watchdog itself.
    assert_eq!(shell(&fixture, &manager("WATCHDOG_PID", "$$", "$LH run job --")).stdout, "mine\n");
    let missing = shell(&fixture, "export LISTEN_PID=$$; exec $LH run job -- ./missing");
    assert!(missing.code == Some(127) && missing.stderr.contains("LH0041"), "{missing:?}");
}

/// `timeout` signals its child, and then its own process group.
#[test]
fn the_command_cleans_up_under_timeout_on_sqlite() {
    if !has("timeout") {
        return;
    }
    let fixture = Fixture::sqlite().initialized();
    let job = "trap 'trap \"\" TERM; sleep 0.1; exit 7' TERM; echo $$ > pid; while :; do sleep 0.02; done";
    for _ in 0..10 {
        let _ = std::fs::remove_file(fixture.path("pid"));
        let mut command = fixture.command("timeout");
        command.args(["--preserve-status", "10m"]).arg(binary()).args(["run", "job", "-c", job]);
        let timeout = Process::spawn(&mut command);
        pid_in(&fixture, "pid");
        // Its time is up.
        timeout.signal("ALRM");
        let finished = timeout.wait();
        assert_eq!(finished.code, Some(7), "{finished:?}");
    }
}

/// Under `timeout`, the two copies often merge in the kernel. Here the first has arrived before the second is sent.
#[test]
fn a_prompt_copy_of_sigterm_from_the_parent_is_not_a_second_signal_on_sqlite() {
    let fixture = Fixture::sqlite().initialized();
    let job = "trap 'touch asked' TERM; trap 'exit 7' USR2; echo $$ > pid; while :; do sleep 0.02; done";
    let wrapper = super::spawn(&fixture, &["run", "job", "--stop-grace", "10m", "-c", job]);
    pid_in(&fixture, "pid");
    let pid = Pid::from_raw(wrapper.pid().cast_signed()).unwrap();
    let (finished, took) = timed(|| {
        kill_process(pid, Signal::TERM).unwrap();
        wait::until("the command has got SIGTERM", || fixture.path("asked").exists());
        kill_process(pid, Signal::TERM).unwrap();
        kill_process(pid, Signal::USR2).unwrap();
        wrapper.wait()
    });
    // After a second, it is a new request.
    assert!(finished.code == Some(7) || took.as_secs() >= 1, "{finished:?}");
}

#[test]
fn a_signal_that_the_caller_blocked_reaches_a_command_that_unblocks_it_on_sqlite() {
    if !has("perl") {
        return;
    }
    let fixture = Fixture::sqlite().initialized();
    let job = "use POSIX; sigprocmask(SIG_SETMASK, POSIX::SigSet->new); system('echo 1 > up'); sleep 100";
    let mut command = fixture.command("env");
    command.arg("--block-signal").arg(binary()).args(["run", "job", "--", "perl", "-e", job]);
    let wrapper = Process::spawn(&mut command);
    pid_in(&fixture, "up");
    wrapper.signal("TERM");
    assert_eq!(wrapper.wait().code, Some(143));
}

#[test]
fn an_alarm_ends_a_wait_on_sqlite() {
    let fixture = Fixture::sqlite().initialized();
    let _holder = super::spawn(&fixture, &["run", "job", "-c", "echo $$ > pid; exec sleep 100"]);
    pid_in(&fixture, "pid");
    let waiter = super::spawn(&fixture, &["run", "job", "--wait", "forever", "--", "true"]);
    fixture.wait_for_waiters("job", 1);
    waiter.signal("ALRM");
    assert_eq!(waiter.wait().code, Some(142));
    assert_eq!(fixture.status("job")["waiters"], serde_json::json!([]));
}

#[test]
fn the_caller_is_charged_for_the_cpu_time_of_the_command_on_sqlite() {
    if !has("perl") {
        return;
    }
    // The command computes until it has used a fifth of a second, however slow the machine is.
    let line = "perl -e 'system @ARGV; my @used = times; print $used[2] + $used[3] >= 0.18' \
                $WRAPPER perl -e '1 until (times)[0] + (times)[1] >= 0.2'";
    assert_eq!(same_output(&Fixture::sqlite().initialized(), line), "1");
}

#[test]
#[cfg_attr(leasehold_portable, ignore = "Linux only: running in a pid namespace")]
fn no_zombie_is_left_under_a_process_1_that_does_not_reap_on_sqlite() {
    let Some(namespace) = unshare(&["--pid", "--fork", "--mount-proc"]).filter(|_| has("perl")) else {
        return;
    };
    let fixture = Fixture::sqlite().initialized();
    let runs = "for i in 1 2 3; do $LH run z -- true; $LH lead z -- true; $LH run z -- ./missing; \
                $LH run z --once k -- true; $LH run z --descendants kill -c 'sleep 100 &'; done";
    let init = "system('sh', '-c', $ARGV[0]); print join(' ', glob('/proc/[0-9]*'))";
    let mut command = fixture.command(namespace.get_program());
    let finished = command.args(namespace.get_args()).args(["perl", "-e", init, runs]).finish();
    assert_eq!(finished.stdout, "/proc/1", "{finished:?}");
}

/// Without `--mount-proc`, the pids in `/proc` are those of the outer namespace.
#[test]
#[cfg_attr(leasehold_portable, ignore = "Linux only: running in a pid namespace")]
fn as_process_1_it_forwards_signals_and_waits_for_descendants_on_sqlite() {
    for flags in [&["--mount-proc"][..], &[]] {
        let Some(namespace) = unshare(&[&["--pid", "--fork", "--kill-child"], flags].concat()) else {
            return;
        };
        let fixture = Fixture::sqlite().initialized();
        let job =
            "trap 'exit 7' TERM; setsid sh -c 'echo 1 > up; until [ -e done ]; do sleep 0.02; done' & wait";
        let mut command = fixture.command(namespace.get_program());
        command.args(namespace.get_args()).args(["sh", "-c", "exec 2> messages \"$@\"", "sh"]).arg(binary());
        let container = Process::spawn(command.args(["run", "job", "--stop-grace", "10m", "-c", job]));
        pid_in(&fixture, "up");
        signal(children(container.pid())[0], "TERM");
        wait::until("the command has ended", || fixture.read("messages").contains("still holding job"));
        assert!(fixture.read("messages").contains("command ended (7) but left "), "{flags:?}");
        touch(&fixture, "done");
        assert_eq!(container.wait().code, Some(7), "{flags:?}");
    }
}

#[test]
#[cfg_attr(leasehold_portable, ignore = "Linux only: running in a pid namespace")]
fn as_process_1_a_leader_and_a_standby_reap_the_orphans_of_others_on_sqlite() {
    let flags = ["--pid", "--fork", "--kill-child", "--mount-proc"];
    let Some(namespace) = unshare(&flags) else { return };
    let fixture = Fixture::sqlite().initialized();
    let start = |name: &str| {
        // Like an orphan of `docker exec`, this process is a child that `lead` has not started.
        let line = format!("sleep 100 & exec $LH lead job -c 'echo 1 > {name}; exec sleep 100'");
        let mut command = fixture.command(namespace.get_program());
        Process::spawn(command.args(namespace.get_args()).args(["sh", "-c", &line]))
    };
    let leader = start("leader");
    pid_in(&fixture, "leader");
    let standby = start("standby");
    fixture.wait_for_waiters("job", 1);
    for container in [&standby, &leader] {
        let init = children(container.pid())[0];
        let orphan = children(init)[0];
        signal(orphan, "KILL");
        wait::until("the orphan is reaped", || state(orphan).is_none());
        assert!(is_alive(init));
    }
}

#[test]
#[cfg_attr(leasehold_portable, ignore = "Linux only: the warning about a refused subreaper")]
fn without_subreapers_it_warns_once_and_guards_the_process_group_on_sqlite() {
    if !has("strace") {
        return;
    }
    for wrapper in ["run", "run --only-errors", "lead"] {
        let fixture = Fixture::sqlite().initialized();
        let emulator = "strace -f -o /dev/null -e trace=prctl -e inject=prctl:error=EINVAL";
        let job = "--descendants kill -c 'sleep 100 & echo $! > child'";
        let Finished { code, stderr, .. } = shell(&fixture, &format!("{emulator} $LH {wrapper} job {job}"));
        assert!(code == Some(0) && stderr.matches("no child subreapers").count() == 1, "{wrapper}: {stderr}");
        assert!(!is_alive(pid_in(&fixture, "child")), "{wrapper}");
    }
}

#[test]
#[cfg_attr(leasehold_portable, ignore = "Linux only: the check for /proc")]
fn a_system_without_proc_is_named_on_sqlite() {
    let Some(namespace) = unshare(&["--mount"]) else { return };
    let fixture = Fixture::sqlite().initialized();
    let mut command = fixture.command(namespace.get_program());
    command.args(namespace.get_args()).args(["sh", "-c", "mount -t tmpfs none /proc && $LH run job -- true"]);
    let Finished { code, stderr, .. } = command.finish();
    assert!(code == Some(78) && stderr.contains("/proc is not mounted"), "{stderr}");
}
