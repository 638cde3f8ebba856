//! New databases, least privileges and blocked statements on PostgreSQL and MySQL.

use std::io::Write as _;
use std::process::{Command, Stdio};
use std::time::Duration;

use leasehold_testbed::servers::mysql::{self, Mysqld};
use leasehold_testbed::servers::{find, or_skip, postgres};
use leasehold_testbed::wait;

use crate::fixture::{Fixture, Kind};

/// Runs a job as `url`'s user, and asserts that its history shows it.
fn assert_records_history(fixture: &Fixture, url: &str) {
    let run = fixture.run(&["-s", url, "run", "job", "--once", "daily", "--", "echo", "ran"]);
    assert_eq!((run.code, run.stdout.as_str(), run.stderr.as_str()), (Some(0), "ran\n", ""), "{url}");
    let history = fixture.run(&["-s", url, "history", "job", "--json"]);
    assert!(history.code == Some(0) && history.stdout.contains("\"token\""), "{url}: {history:?}");
}

fn printed(fixture: &Fixture, url: &str, file: &str) -> String {
    let init = fixture.run(&["-s", url, "init", "--print", file]);
    assert_eq!(init.code, Some(0), "{init:?}");
    init.stdout
}

#[test]
fn a_new_mysql_database_locks_waits_and_keeps_history() {
    let Some(server) = or_skip(Mysqld::mysql().start()) else { return };
    let fixture = Fixture::with_server(Kind::Mysql, server);
    let hold = "touch held; until [ -e done ]; do sleep 0.05; done";
    let mut holder = fixture.spawn(&["run", "queue", "--", "sh", "-c", hold]);
    wait::until("the holder starts or fails", || fixture.path("held").exists() || !holder.is_running());
    assert!(holder.is_running(), "{:?}", holder.wait());
    let waiter = fixture.spawn(&["run", "queue", "--wait", "60s", "--", "test", "-e", "done"]);
    let waiting = "SELECT COUNT(*) FROM leasehold_locks WHERE state = 'waits'";
    wait::until("the waiter queues", || mysql::query(fixture.server(), waiting).unwrap() == "1");
    fixture.write("done", "");
    assert_eq!((holder.wait().code, waiter.wait().code), (Some(0), Some(0)));

    let url = format!("mysql://least@{}/locks", fixture.server().address());
    let grants = printed(&fixture, &url, "grants.sql");
    mysql::query(fixture.server(), &format!("CREATE USER least;\n{grants}")).unwrap();
    assert_records_history(&fixture, &url);
}

#[test]
fn a_postgres_user_with_the_printed_grants_keeps_history() {
    let Some(fixture) = Fixture::start(Kind::Postgres) else { return };
    let url = format!("postgresql://least:word@{}/locks?schema=jobs", fixture.server().address());
    let schema = printed(&fixture, &url, "schema.sql");
    let grants = printed(&fixture, &url, "grants.sql");
    let setup = format!("CREATE ROLE least LOGIN PASSWORD 'word'; CREATE SCHEMA jobs;\n{schema}\n{grants}");
    postgres::query(fixture.server(), &setup).unwrap();
    assert_records_history(&fixture, &url);
}

#[test]
fn a_postgres_user_without_sequence_privileges_keeps_history() {
    let Some(fixture) = Fixture::start(Kind::Postgres) else { return };
    let url = format!("postgres://least:word@{}/locks", fixture.server().address());
    let schema = printed(&fixture, &url, "schema.sql");
    let grants = "GRANT SELECT, INSERT, UPDATE, DELETE
                  ON leasehold_name, leasehold_claim, leasehold_ended, leasehold_mark, leasehold_record TO least;
                  GRANT SELECT, UPDATE ON leasehold_layout TO least";
    postgres::query(
        fixture.server(),
        &format!("CREATE ROLE least LOGIN PASSWORD 'word';\n{schema}\n{grants}"),
    )
    .unwrap();
    assert_records_history(&fixture, &url);
}

#[test]
fn a_postgres_user_who_may_only_read_gets_the_list_of_jobs_and_a_refused_read_fails() {
    let Some(fixture) = Fixture::start(Kind::Postgres) else { return };
    assert_eq!(fixture.run(&["run", "report", "--once", "daily", "--", "true"]).code, Some(0));
    let query = |sql: &str| postgres::query(fixture.server(), sql).unwrap();
    query("CREATE ROLE reader LOGIN PASSWORD 'word'; GRANT SELECT ON ALL TABLES IN SCHEMA public TO reader");
    let url = format!("postgres://reader:word@{}/locks", fixture.server().address());
    let jobs = fixture.run(&["-s", &url, "jobs"]);
    assert!(jobs.code == Some(0) && jobs.stdout.contains("report  ok"), "{jobs:?}");

    query("REVOKE SELECT ON leasehold_mark FROM reader");
    let jobs = fixture.run(&["-s", &url, "jobs"]);
    assert_eq!((jobs.code, jobs.stdout.as_str()), (Some(77), ""), "{jobs:?}");
}

#[test]
fn blocked_mariadb_grant_is_not_committed_after_a_disconnect() {
    let Some(fixture) = Fixture::start(Kind::Mysql) else { return };
    let query = |sql: &str| mysql::query(fixture.server(), sql).unwrap();
    let sessions =
        |filter: &str| query(&format!("SELECT id FROM information_schema.processlist WHERE {filter}"));
    let is_blocked = || !query("SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_current_waits'").ends_with("\t0");
    assert_eq!(fixture.run(&["run", "job", "--", "true"]).code, Some(0));

    std::thread::scope(|scope| {
        // Locks the table's gaps, as `KEEP_LEASE` does for a lease that is gone.
        let blocker = "START TRANSACTION; SELECT 1 FROM leasehold_claim LOCK IN SHARE MODE; SELECT SLEEP(60)";
        scope.spawn(|| drop(mysql::query(fixture.server(), blocker)));
        wait::until("the transaction has its locks", || !sessions("state = 'User sleep'").is_empty());
        let url = format!("{}?timeout=30s", fixture.direct_url());
        let client = fixture.spawn(&["-s", &url, "run", "job", "--ttl", "10m", "--", "true"]);
        wait::until("the grant is blocked", is_blocked);
        drop(client);
        // The server should give up by itself.
        wait::within(Duration::from_secs(10), || sessions("user = 'locks'").is_empty());
        query(&format!("KILL {}", sessions("state = 'User sleep'")));
    });
    wait::until("the server has finished the client's work", || sessions("user = 'locks'").is_empty());
    assert_eq!(query("SELECT name FROM leasehold_locks"), "");
}

/// Runs `break` on the lock `job`, which has no lease, and asserts that it reports the locked row.
fn assert_break_reports_locked_row(fixture: &Fixture, hint: &str) {
    let broken = fixture.run(&["break", "job", "--token", "1", "--yes"]);
    assert_eq!(broken.code, Some(69), "{broken:?}");
    assert!(broken.stderr.contains("open transaction has locked its row"), "{broken:?}");
    assert!(broken.stderr.contains(hint), "{broken:?}");
}

#[test]
fn break_and_doctor_report_a_postgres_session_that_keeps_a_locks_row() {
    let Some(fixture) = Fixture::start(Kind::Postgres) else { return };
    let query = |sql: &str| postgres::query(fixture.server(), sql).unwrap();
    assert_eq!(fixture.run(&["run", "job", "--", "true"]).code, Some(0));
    let mut session = Command::new(find("psql").unwrap())
        .args(["--no-psqlrc", "--quiet", &fixture.direct_url()])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    writeln!(session.stdin.as_ref().unwrap(), "BEGIN; SELECT FROM leasehold_name FOR UPDATE;").unwrap();
    let is_silent = "SELECT count(*) FROM pg_stat_activity
                     WHERE state = 'idle in transaction' AND state_change < now() - interval '5 seconds'";
    wait::until("the session has been silent for a while", || query(is_silent) == "1");
    assert_break_reports_locked_row(&fixture, "leasehold doctor");

    let doctor = fixture.run(&["doctor"]);
    assert_eq!(doctor.code, Some(1), "{doctor:?}");
    query(doctor.stdout.split('`').find(|part| part.contains("pg_terminate_backend")).unwrap());
    assert_eq!(fixture.run(&["run", "job", "--", "true"]).code, Some(0));
    assert_eq!(fixture.run(&["break", "job", "--token", "1", "--yes"]).code, Some(75));
    session.wait().unwrap();
}

#[test]
fn break_reports_a_mariadb_session_that_keeps_a_locks_row() {
    let Some(fixture) = Fixture::start(Kind::Mysql) else { return };
    let query = |sql: &str| mysql::query(fixture.server(), sql).unwrap();
    let sleeper = || query("SELECT id FROM information_schema.processlist WHERE state = 'User sleep'");
    assert_eq!(fixture.run(&["run", "job", "--", "true"]).code, Some(0));
    std::thread::scope(|scope| {
        let blocker = "START TRANSACTION; SELECT 1 FROM leasehold_name FOR UPDATE; SELECT SLEEP(60)";
        scope.spawn(|| drop(mysql::query(fixture.server(), blocker)));
        wait::until("the transaction has its locks", || !sleeper().is_empty());
        assert_break_reports_locked_row(&fixture, "innodb_trx");
        query(&format!("KILL {}", sleeper()));
    });
}
