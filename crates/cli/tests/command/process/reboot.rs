//! An `@reboot` line: it runs once at each scheduler's start, without a lock, and stops with its scheduler.

use std::fs::File;
use std::net::TcpListener;
use std::os::unix::process::CommandExt as _;

use leasehold_testbed::wait;
use serde_json::Value;

use super::{is_alive, pid_in};
use crate::fixture::{Fixture, Process};

/// `sh stay NAME` writes its pid to the file `NAME`, and runs until that is removed, as it is when the test ends. It notes
/// its SIGTERM in `NAME.term`.
const STAY: &str =
    "trap 'echo >> $1.term; exit' TERM; echo $$ > $1; while [ -e $1 ]; do sleep 0.05; done 2> /dev/null";
/// The lines whose processes write their pids to the files in [`STAYING`].
const DAEMONS: &str = "@reboot sh stay foreground\n@reboot sh stay background &\n@reboot setsid sh stay daemon &\n\
                       @reboot timeout 600 sh stay grouped; true\n";
const STAYING: [&str; 4] = ["foreground", "background", "daemon", "grouped"];

fn crontab(text: &str) -> Fixture {
    let fixture = Fixture::sqlite().initialized();
    fixture.write("stay", STAY);
    fixture.write("crontab", text);
    fixture
}

/// Starts a scheduler, with its output in the file `log`.
fn start(fixture: &Fixture, flags: &[&str]) -> Process {
    let log = File::options().append(true).create(true).open(fixture.path("log")).unwrap();
    let mut command = fixture.leasehold(&["cron", "--name", "app", "crontab"]);
    Process::spawn(command.args(flags).stdout(log.try_clone().unwrap()).stderr(log).process_group(0))
}

fn stop(scheduler: Process) {
    scheduler.signal("TERM");
    assert_eq!(scheduler.wait().exit_code(), 0);
}

fn wait_for_log(fixture: &Fixture, text: &str) {
    let is_logged = wait::within(wait::TIMEOUT, || fixture.read("log").contains(text));
    assert!(is_logged, "no {text:?} in {}", fixture.read("log"));
}

#[test]
fn each_scheduler_runs_it_at_its_start_and_not_at_a_reload() {
    let table =
        "# leasehold: warm\n@reboot echo >> starts; exec sh stay $$\n# leasehold: report\n@yearly true\n";
    let fixture = crontab(table);
    let first = start(&fixture, &[]);
    let second = start(&fixture, &[]);
    wait::until("both run it at once", || fixture.read("starts").len() == 2);

    fixture.write("crontab", &format!("{table}@reboot echo >> added\n"));
    first.signal("HUP");
    wait_for_log(&fixture, "@reboot:echo (crontab line 5) runs only at the scheduler's next start");
    wait::until("the job is listed", || !fixture.run(&["jobs", "--json"]).stdout.is_empty());
    let listed: Value = serde_json::from_str(&fixture.run(&["jobs", "--json"]).stdout).unwrap();
    assert_eq!(listed["name"], "report");
    assert!(fixture.is_free("warm"));
    stop(first);
    stop(second);
    assert_eq!(fixture.read("starts") + &fixture.read("added"), "\n\n");
    assert!(!fixture.read("log").contains("warning"), "{}", fixture.read("log"));

    let restarted = start(&fixture, &[]);
    wait::until("both lines have run", || fixture.read("starts").len() == 3 && fixture.read("added") == "\n");
    stop(restarted);
}

#[test]
fn it_gets_the_variables_shell_input_and_labels_of_a_plain_line() {
    let fixture = crontab("");
    fixture.write("home/shell", "");
    let home = fixture.path("home").display().to_string();
    let line = r#"echo "$GREETING ${BASH_VERSION:+bash} ${LEASE_NAME-unlocked} $(ls) 5\% $(cat)"%input"#;
    let table = format!(
        "GREETING=hello\nSHELL=/bin/bash\nHOME={home}\n# leasehold: warm\n@reboot {line}\nGREETING=late\n"
    );
    fixture.write("crontab", &table);
    let scheduler = start(&fixture, &["--label-output", "--keep-output", "1k"]);
    wait_for_log(&fixture, "Z warm: hello bash unlocked shell 5% input\n");
    stop(scheduler);
    assert!(!fixture.read("log").contains("no job"), "{}", fixture.read("log"));
}

#[test]
fn its_failure_is_logged_even_while_its_daemon_runs() {
    let fixture = crontab("@reboot sh stay daemon & exit 3\nSHELL=/no/shell\n@reboot true\n");
    let mut scheduler = start(&fixture, &[]);
    wait_for_log(&fixture, "warning: @reboot:sh (crontab line 1) ended with exit code 3");
    wait_for_log(&fixture, "warning: @reboot:true (crontab line 3) cannot start /no/shell");
    assert!(is_alive(pid_in(&fixture, "daemon")) && scheduler.is_running());
    stop(scheduler);
    assert_eq!(fixture.read("log").matches("exit code").count(), 1);
}

#[test]
#[cfg_attr(leasehold_portable, ignore = "Linux only: a daemon stays in the tree")]
fn its_processes_stop_with_the_scheduler_however_that_ends() {
    for signal in ["TERM", "INT", "KILL"] {
        let fixture = crontab(DAEMONS);
        let scheduler = start(&fixture, &["--drain", "1h"]);
        let pids = STAYING.map(|name| pid_in(&fixture, name));
        scheduler.signal(signal);
        let ended = scheduler.wait();
        if signal == "KILL" {
            wait::until("its processes have ended", || !pids.into_iter().any(is_alive));
        } else {
            assert!(ended.exit_code() == 0 && !pids.into_iter().any(is_alive), "{signal}");
        }
        for name in STAYING {
            assert!(!fixture.read(&format!("{name}.term")).is_empty(), "{signal}: {name} had no SIGTERM");
        }
        assert!(!fixture.read("log").contains("warning"), "{signal}: {}", fixture.read("log"));
    }
}

#[test]
fn a_process_that_ignores_the_stop_is_killed() {
    let line = "trap '' TERM; echo $$ > pid; while [ -e pid ]; do sleep 0.05; done";
    let fixture = crontab(&format!("# leasehold: agent --stop-grace 100ms\n@reboot {line}\n"));
    let scheduler = start(&fixture, &[]);
    let pid = pid_in(&fixture, "pid");
    stop(scheduler);
    assert!(!is_alive(pid));
    wait_for_log(&fixture, "agent (crontab line 2) was still running 100ms after SIGTERM and was killed");
}

#[test]
fn a_lead_or_run_takes_its_lock_and_releases_it_at_the_stop() {
    let fixture = crontab(
        "PATH=/usr/bin:/bin\nSHELL=/bin/bash\n@reboot leasehold lead worker -- sh stay leader\n\
         @reboot leasehold run setup -c 'echo $LEASE_NAME ${BASH_VERSION:+bash}' > out\n",
    );
    let scheduler = start(&fixture, &[]);
    pid_in(&fixture, "leader");
    assert!(!fixture.is_free("worker"));
    wait::until("the run has ended", || fixture.read("out") == "setup bash\n");
    stop(scheduler);
    assert!(fixture.is_free("worker") && fixture.read("leader.term") == "\n");
    assert!(!fixture.read("log").contains("warning"), "{}", fixture.read("log"));
}

#[test]
fn it_runs_while_the_store_is_down_and_takes_no_turn_from_a_job() {
    let fixture = crontab("@reboot sh stay daemon\n# leasehold: --store-down run\n@every 1s echo >> fired\n");
    // It accepts no connection, so the store never answers.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let store = format!("redis://{}", silent.local_addr().unwrap());
    let scheduler = start(&fixture, &["--store", &store, "--timeout", "100ms", "--max-running", "1"]);
    pid_in(&fixture, "daemon");
    wait::until("the job has run", || !fixture.read("fired").is_empty());
    stop(scheduler);
}
