//! `lead` with a standby: leftover processes, signals and outages.

use leasehold_testbed::faults::proxy::Mode;
use leasehold_testbed::servers::or_skip;
use leasehold_testbed::servers::redis::Redis;
use leasehold_testbed::wait;

use super::{is_alive, pid_in, spawn, spawn_service, touch};
use crate::fixture::{Fixture, Kind, Process, binary, signal};

fn standby(fixture: &Fixture, job: &str) -> Process {
    let standby = spawn(fixture, &["lead", "svc", "-c", job]);
    fixture.wait_for_waiters("svc", 1);
    standby
}

#[test]
fn leftovers_of_a_failed_leader_are_stopped_before_the_standby_starts_on_sqlite() {
    let fixture = Fixture::sqlite();
    // The child process records SIGTERM and keeps running, so SIGKILL has to follow.
    let job = "sh -c 'trap \"touch asked\" TERM; echo $$ > helper; while :; do sleep 0.02; done' & \
               until [ -e fail ]; do sleep 0.02; done; exit 1";
    let leader = spawn(&fixture, &["lead", "svc", "--grace", "2s", "--backoff", "10m", "-c", job]);
    pid_in(&fixture, "helper");
    let standby = standby(&fixture, "grep -qs ') [^ZX] ' /proc/$(cat helper)/stat && touch overlap; true");
    fixture.write("fail", "");
    assert_eq!(standby.wait().code, Some(0));
    assert!(fixture.path("asked").exists() && !fixture.path("overlap").exists());
    leader.signal("TERM");
    let stderr = leader.wait().stderr;
    assert!(stderr.contains("--descendants wait|release") && stderr.contains("--grace"), "{stderr}");
}

#[test]
fn descendants_wait_keeps_leading_for_leftovers_on_sqlite() {
    let fixture = Fixture::sqlite();
    let job = "echo $$ > command; (until [ -e done ]; do sleep 0.02; done; touch finished) &";
    let leader = spawn(&fixture, &["lead", "svc", "--descendants", "wait", "-c", job]);
    let command = pid_in(&fixture, "command");
    wait::until("the command has ended", || !is_alive(command));
    assert_eq!(fixture.status("svc")["state"], "held");
    fixture.write("done", "");
    assert_eq!(leader.wait().code, Some(0));
    assert!(fixture.path("finished").exists());
}

#[test]
fn the_standby_does_not_wait_out_the_ttl_of_a_killed_leader_on_redis() {
    let Some(fixture) = Fixture::start(Kind::Redis) else { return };
    let leader = spawn(&fixture, &["lead", "svc", "--ttl", "5m", "-c", "echo $$ > first; exec sleep 100"]);
    let first = pid_in(&fixture, "first");
    let _standby = standby(&fixture, "echo $$ > second; exec sleep 100");
    leader.signal("KILL");
    pid_in(&fixture, "second");
    assert!(!is_alive(first));
}

#[test]
fn without_a_terminal_a_command_that_dies_of_any_signal_is_restarted_on_sqlite() {
    let fixture = Fixture::sqlite();
    let job = "echo $$ >> terms; exec sleep 100";
    let mut command = fixture.command("setsid");
    command.arg(binary()).args(["lead", "svc", "--backoff", "10ms", "-c", job]);
    let mut leader = Process::spawn(&mut command);
    let term = |index: usize| fixture.read("terms").lines().nth(index).map(|pid| pid.parse::<u32>().unwrap());
    for (index, name) in ["HUP", "INT", "TERM", "KILL"].into_iter().enumerate() {
        wait::until("the command runs", || term(index).is_some());
        signal(term(index).unwrap(), name);
        wait::until("the command is restarted", || term(index + 1).is_some() || !leader.is_running());
        assert!(leader.is_running(), "lead ended after SIG{name}");
    }
    let children = std::fs::read_to_string(format!("/proc/{0}/task/{0}/children", leader.pid())).unwrap();
    assert!(children.split_whitespace().count() < 4, "old guards are not reaped: {children}");
}

#[test]
fn one_of_two_leads_again_after_an_outage_on_redis() {
    let Some(fixture) = Fixture::start(Kind::Redis) else { return };
    let args = [
        "lead",
        "svc",
        "--ttl",
        "6s",
        "--grace",
        "500ms",
        "--timeout",
        "3s",
        "-c",
        "echo $$ >> terms; exec sleep 100",
    ];
    let first = spawn(&fixture, &args);
    let command = pid_in(&fixture, "terms");
    let mut both = [first, spawn(&fixture, &args)];
    fixture.wait_for_waiters("svc", 1);
    fixture.proxy().set(Mode::Refuse);
    fixture.proxy().cut();
    wait::until("the command is stopped", || !is_alive(command));
    fixture.proxy().set(Mode::Pass);
    wait::until("a candidate leads again", || fixture.read("terms").lines().count() > 1);
    fixture.wait_for_waiters("svc", 1);
    assert!(both.iter_mut().all(Process::is_running));
    let terms = fixture.read("terms");
    assert!(terms.lines().filter(|pid| is_alive(pid.parse().unwrap())).count() <= 1, "{terms}");
}

#[test]
fn a_standby_without_a_terminal_outlives_sighup_on_sqlite() {
    let fixture = Fixture::sqlite();
    let job = "echo $$ > first; until [ -e done ]; do sleep 0.02; done";
    let _leader = spawn_service(&fixture, &["lead", "svc", "-c", job]);
    pid_in(&fixture, "first");
    let standby = spawn_service(&fixture, &["lead", "svc", "--", "echo", "elected"]);
    fixture.wait_for_waiters("svc", 1);
    for signal in ["HUP", "USR1", "USR2", "TTIN"] {
        standby.signal(signal);
    }
    touch(&fixture, "done");
    let finished = standby.wait();
    assert_eq!((finished.code, finished.stdout.as_str()), (Some(0), "elected\n"), "{finished:?}");
}

#[test]
fn a_leader_exits_if_the_sighup_that_it_forwards_ends_the_command_on_sqlite() {
    let fixture = Fixture::sqlite();
    let leader = spawn_service(&fixture, &["lead", "svc", "-c", "echo $$ > first; exec sleep 100"]);
    pid_in(&fixture, "first");
    leader.signal("HUP");
    assert_eq!(leader.wait().code, Some(129));
}

#[test]
fn a_standby_outlives_a_late_rotation_of_its_password_file_on_redis() {
    let Some(server) = or_skip(Redis::default().line("user locks on >old ~* &* +@all").start()) else {
        return;
    };
    let fixture = Fixture::with_server(Kind::Redis, server);
    let file = fixture.path("password");
    let url = format!("redis://locks@{}?password_file={}", fixture.proxy().address(), file.display());
    let candidate = |line: &str| {
        let mut command = fixture.command("setsid");
        Process::spawn(command.args(["sh", "-c", line]).env("LEASEHOLD_STORE", &url))
    };
    std::fs::write(&file, "wrong").unwrap();
    assert_eq!(candidate("exec $LH lead svc -- true").wait().code, Some(77), "a login that never worked");

    std::fs::write(&file, "old").unwrap();
    let job = "echo $$ > first; until [ -e done ]; do sleep 0.02; done";
    let _leader = spawn(&fixture, &["lead", "svc", "--store", &fixture.direct_url(), "-c", job]);
    pid_in(&fixture, "first");
    let mut standby = candidate("exec $LH lead svc -vv -- echo elected 2> messages");
    wait::until("the standby waits", || fixture.read("messages").contains("svc: waiting, "));
    redis_command(&fixture, "ACL SETUSER locks resetpass >new");
    fixture.proxy().cut();
    wait::until("the login is refused", || {
        !standby.is_running() || fixture.read("messages").contains("cannot campaign for leadership")
    });
    std::fs::write(&file, "new").unwrap();
    touch(&fixture, "done");
    let finished = standby.wait();
    assert_eq!(
        (finished.code, finished.stdout.as_str()),
        (Some(0), "elected\n"),
        "{}",
        fixture.read("messages")
    );
}

fn redis_command(fixture: &Fixture, line: &str) {
    let words: Vec<_> = line.split(' ').collect();
    assert_eq!(fixture.redis(&words), "+OK\r\n");
}
