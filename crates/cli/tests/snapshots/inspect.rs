//! The output of the commands that inspect locks.

use std::process::Stdio;

use leasehold_testbed::wait;

use crate::fixture::{Fixture, Process};
use crate::run::start_holder;
use crate::tools::has;
use crate::transcript::{Transcript, UNTIL_DONE, normalize, write_script};

/// Sets up a report job with some past runs, one current run and two waiters.
fn busy_env() -> (Fixture, Vec<Process>) {
    let env = Fixture::sqlite().initialized();
    drop(Transcript::new(&env));
    write_script(&env, "report.sh", UNTIL_DONE);
    env.write_config("[[lock]]\nmatch = \"report:*\"\nttl = \"2m\"\nonce = \"daily\"\noverdue = \"26h\"\n");
    env.write("done", "");
    for line in [
        "leasehold run report:daily --once order-1 -- ./report.sh",
        "leasehold run report:daily --once order-2 -c 'exit 3'",
        "leasehold run report:daily --once order-3 --at-most 100ms -- sleep 60",
        "leasehold run report:daily --once order-4 -- ./report.sh",
    ] {
        drop(Transcript::start(&env, line).wait());
    }
    std::fs::remove_file(env.path("done")).unwrap();
    let mut all = vec![start_holder(&env, "leasehold run report:daily -- ./report.sh", "report:daily")];
    drop(Transcript::start(&env, "leasehold run report:daily -- ./report.sh").wait());
    for count in 1..=2 {
        all.push(Transcript::start(&env, "exec leasehold run report:daily --fair --wait 5m -- true"));
        wait::until("the progress line is shown", || env.waiters("report:daily") == count);
    }
    (env, all)
}

#[test]
fn status_and_history() {
    let (env, _all) = busy_env();
    let mut transcript = Transcript::new(&env);
    transcript.run("leasehold status report:daily").run("leasehold status stock:sync");
    transcript.assert_snapshot("status");

    let mut transcript = Transcript::new(&env);
    let has_deadline = |at: usize| env.status("report:daily")["waiters"][at]["gives_up_at"].is_string();
    wait::until("the waiters show their deadlines", || (0..2).all(has_deadline));
    let value = env.status("report:daily");
    // The real output is a single line.
    transcript
        .note("$ leasehold status report:daily --json")
        .note(&serde_json::to_string_pretty(&value).unwrap());
    transcript.assert_snapshot("status_json");

    let mut transcript = Transcript::new(&env);
    transcript.run("leasehold history report:daily -n 5");
    transcript.assert_snapshot("history");
}

#[test]
fn list() {
    if !has("script") {
        return;
    }
    let (env, _all) = busy_env();
    write_script(&env, "sync.sh", "echo up > up; exec sleep 60");
    let lines = [
        "leasehold run report:weekly --once x --at-least 1h -- true",
        "leasehold pause invoice:close --for 2h --note 'ledger migration'",
    ];
    for line in lines {
        drop(Transcript::start(&env, line).wait());
    }
    let _order =
        start_holder(&env, "leasehold run order:10017 --ttl 2m --note 'by hand' -- ./sync.sh", "order:10017");
    let late = start_holder(&env, "exec leasehold run stock:sync --ttl 10s -- ./sync.sh", "stock:sync");
    env.freeze(late.pid());
    wait::until("the renewal is late", || env.status("stock:sync")["state"] == "suspect");
    let mut transcript = Transcript::new(&env);
    transcript.run_at_terminal("leasehold list --all");
    transcript.run_at_terminal("leasehold list 'order:*' report:daily");
    transcript.assert_snapshot("list");
}

#[test]
fn jobs() {
    let env = Fixture::sqlite().initialized();
    let mut transcript = Transcript::new(&env);
    env.write_config("[[lock]]\nmatch = \"import\"\noverdue = \"26h\"\n");
    for line in [
        "leasehold run backup --overdue 1ms -- true",
        "leasehold run cleanup --overdue 8h -c 'exit 3'",
        "leasehold run invoices --overdue 1ms -- true",
        "leasehold run report --overdue 26h -- true",
        "leasehold pause invoices --for 2h --note migration",
    ] {
        drop(Transcript::start(&env, line).wait());
    }
    transcript.run("leasehold jobs").run("leasehold jobs --check").run("leasehold jobs retire backup");
    transcript.assert_snapshot("jobs");
}

#[test]
fn watch() {
    let env = Fixture::sqlite().initialized();
    let mut transcript = Transcript::new(&env);
    write_script(&env, "report.sh", UNTIL_DONE);
    let mut watch = env.shell("PATH=$HOME/bin:$PATH; exec leasehold watch 'report:*'");
    watch.stdout(Stdio::from(std::fs::File::create(env.path("events")).unwrap()));
    // `watch` reports locks that are held when it starts, which shows that it is ready.
    let first = start_holder(&env, "leasehold run report:weekly -- ./report.sh", "report:weekly");
    let _watch = Process::spawn(&mut watch);
    let wait_for_event = |word: &str| wait::until(word, || env.read("events").contains(word));
    wait_for_event("held");
    let second = start_holder(&env, "leasehold run report:daily -- ./report.sh", "report:daily");
    wait_for_event("acquired");
    drop(Transcript::start(&env, "leasehold run report:daily -- ./report.sh").wait());
    wait_for_event("skipped");
    env.write("done", "");
    drop(second.wait());
    wait_for_event("report:daily   released");
    drop(first.wait());
    wait_for_event("report:weekly  released");
    let mut lines: Vec<_> = env.read("events").lines().map(normalize).collect();
    // Both runs end together, so their events can come in either order.
    lines[3..].sort();
    transcript.note("$ leasehold watch 'report:*'").note(&lines.join("\n")).note("");
    transcript.run("leasehold watch deploy:prod --until free --timeout 10m && echo next");
    transcript.assert_snapshot("watch");
}
