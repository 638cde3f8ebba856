//! More waiting processes than a server has connections.

use leasehold_testbed::servers::mysql::{self, Mysqld};
use leasehold_testbed::servers::or_skip;
use leasehold_testbed::servers::postgres::{self, Postgres};
use leasehold_testbed::servers::zookeeper::{self, ZooKeeper};
use leasehold_testbed::wait;

use crate::fixture::{Fixture, Kind, Process};

const HOLD: &str = "touch held; until [ -e done ]; do sleep 0.05; done";

fn postgres_with(max_connections: usize) -> Option<Fixture> {
    let server = Postgres::default().line(format!("max_connections = {max_connections}")).start();
    Some(Fixture::with_server(Kind::Postgres, or_skip(server)?))
}

fn mysql_with(server: Mysqld, max_connections: usize) -> Option<Fixture> {
    let server = server.line(format!("max_connections = {max_connections}")).start();
    Some(Fixture::with_server(Kind::Mysql, or_skip(server)?))
}

fn start_waiter(fixture: &Fixture) -> Process {
    let alone = "mkdir inside && echo >> ran && rmdir inside";
    fixture.spawn(&["-s", &fixture.direct_url(), "run", "c", "--wait", "2m", "--", "sh", "-c", alone])
}

fn assert_all_ran(fixture: &Fixture, waiters: Vec<Process>) {
    let count = waiters.len();
    for waiter in waiters.into_iter().map(Process::wait) {
        assert!(waiter.code == Some(0) && !waiter.stderr.contains("warning"), "{waiter:?}");
    }
    assert_eq!(fixture.read("ran").len(), count);
}

/// Thirty processes queue behind a script's lease, which a new process has to release.
fn all_waiters_run(fixture: Option<Fixture>) {
    let Some(fixture) = fixture else { return };
    let script = format!(
        "lease=$($LH acquire c --ttl 10m --print sh) && eval \"$lease\" && {{ {HOLD}; }} && $LH release"
    );
    let holder = Process::spawn(&mut fixture.shell(&script));
    wait::until("the lock is held", || fixture.path("held").exists());
    let waiters: Vec<_> = (0..30).map(|_| start_waiter(&fixture)).collect();
    wait::until("more processes wait than the server has connections", || {
        let status = fixture.run(&["status", "c", "--json"]).stdout;
        let status: serde_json::Value = serde_json::from_str(&status).unwrap_or_default();
        status["waiters"].as_array().is_some_and(|waiters| waiters.len() > 26)
    });
    fixture.write("done", "");
    let holder = holder.wait();
    assert_eq!((holder.code, holder.stderr.as_str()), (Some(0), ""));
    assert_all_ran(&fixture, waiters);
}

#[test]
fn thirty_waiters_run_on_postgres() {
    all_waiters_run(postgres_with(25));
}

#[test]
fn thirty_waiters_run_on_mariadb() {
    all_waiters_run(mysql_with(Mysqld::mariadb(), 25));
}

#[test]
fn thirty_waiters_run_on_mysql() {
    all_waiters_run(mysql_with(Mysqld::mysql(), 25));
}

#[test]
fn thirty_waiters_create_the_tables_on_postgres() {
    let Some(fixture) = postgres_with(25) else { return };
    assert_all_ran(&fixture, (0..30).map(|_| start_waiter(&fixture)).collect());
}

/// Starts `count` waiters behind a holder, and returns the holder too.
fn queue_on_zookeeper(fixture: &Fixture, count: usize) -> (Process, Vec<Process>) {
    let holder = fixture.spawn(&["run", "c", "--", "sh", "-c", HOLD]);
    wait::until("the lock is held", || fixture.path("held").exists());
    (holder, (0..count).map(|_| start_waiter(fixture)).collect())
}

#[test]
fn forty_waiters_leave_connections_for_others_on_zookeeper() {
    let Some(fixture) = Fixture::start(Kind::Zookeeper) else { return };
    let (holder, waiters) = queue_on_zookeeper(&fixture, 40);
    wait::until("all wait, and only the first has a second connection", || {
        let ask = |command| zookeeper::query(fixture.server(), command).unwrap_or_default();
        // That includes the holder's and the one that asks.
        let reply = ask("srvr");
        let connections =
            reply.lines().find_map(|line| line.strip_prefix("Connections: ")?.parse::<u32>().ok());
        ask("dump").matches("/leasehold/c/").count() == 41 && connections.is_some_and(|count| count <= 43)
    });
    fixture.write("done", "");
    assert_eq!(holder.wait().code, Some(0));
    assert_all_ran(&fixture, waiters);
}

#[test]
fn more_waiters_than_connections_run_on_zookeeper() {
    let Some(server) = or_skip(ZooKeeper::default().line("maxClientCnxns=8").start()) else { return };
    let fixture = Fixture::with_server(Kind::Zookeeper, server);
    let (holder, waiters) = queue_on_zookeeper(&fixture, 16);
    // Each of these takes a whole timeout, which the waiters without a connection have to outlast.
    for _ in 0..2 {
        wait::until("the server is full", || {
            fixture.run(&["-s", &fixture.direct_url(), "status", "c"]).stderr.contains("maxClientCnxns")
        });
    }
    fixture.write("done", "");
    assert_eq!(holder.wait().code, Some(0));
    assert_all_ran(&fixture, waiters);
}

#[test]
fn one_connection_is_enough_to_create_the_tables() {
    for kind in [Kind::Postgres, Kind::Mysql] {
        let Some(fixture) = Fixture::start(kind) else { return };
        if kind == Kind::Postgres {
            let user =
                "CREATE USER few PASSWORD 'word' CONNECTION LIMIT 1; GRANT ALL ON SCHEMA public TO few";
            postgres::query(fixture.server(), user).unwrap();
        } else {
            let user = "CREATE USER few IDENTIFIED BY 'word' WITH MAX_USER_CONNECTIONS 1; GRANT ALL ON locks.* TO few";
            mysql::query(fixture.server(), user).unwrap();
        }
        let url = fixture.direct_url().replace(fixture.server().login(), "few:word@");
        let run = fixture.run(&["-s", &url, "run", "c", "--wait", "30s", "--", "echo", "ran"]);
        assert_eq!(run.stdout, "ran\n", "{run:?}");
    }
}

#[test]
fn a_postgres_waiter_listens_on_its_only_connection() {
    let Some(fixture) = Fixture::start(Kind::Postgres) else { return };
    let holder = fixture.spawn(&["run", "c", "--", "sh", "-c", HOLD]);
    wait::until("the lock is held", || fixture.path("held").exists());
    let url = format!("{}?application_name=waiter", fixture.direct_url());
    let waiter = fixture.spawn(&["-s", &url, "run", "c", "--wait", "2m", "--", "true"]);
    let settled = "SELECT count(*) = 1 AND bool_and(EXISTS (SELECT FROM leasehold_claim WHERE renewed > since + 1000000))
                   FROM pg_stat_activity WHERE application_name = 'waiter'";
    wait::until("the waiter has one connection", || {
        postgres::query(fixture.server(), settled).unwrap() == "t"
    });
    fixture.write("done", "");
    assert_eq!((holder.wait().code, waiter.wait().code), (Some(0), Some(0)));
}

#[test]
fn a_mariadb_waiter_retries_its_first_connection_beyond_the_timeout() {
    let Some(fixture) = Fixture::start(Kind::Mysql) else { return };
    let query = |sql: &str| mysql::query(fixture.server(), sql).unwrap();
    assert_eq!(fixture.run(&["init"]).code, Some(0));
    query("CREATE USER few IDENTIFIED BY 'word' WITH MAX_USER_CONNECTIONS -1; GRANT ALL ON locks.* TO few");
    let url = fixture.direct_url().replace(fixture.server().login(), "few:word@");
    let run = ["-s", &url, "--timeout", "1s", "run", "c"];
    let waiter =
        fixture.spawn(&[&run[..], &["--wait", "2m", "--store-down", "skip", "--", "echo", "ran"]].concat());
    // Each of these takes a whole timeout.
    for _ in 0..2 {
        assert_eq!(fixture.run(&[&run[..], &["--", "true"]].concat()).code, Some(69));
    }
    query("ALTER USER few WITH MAX_USER_CONNECTIONS 1");
    assert_eq!(waiter.wait().stdout, "ran\n");
}
