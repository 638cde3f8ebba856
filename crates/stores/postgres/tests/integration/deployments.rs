//! Servers and URLs as people have them: several hosts, revoked functions, unusual settings and libpq's
//! environment.

use std::fs::Permissions;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use leasehold_conformance::direct::{claim, end, granted, renewed, soon, waits};
use leasehold_core::{Doctor as _, Health, Release, Renewal, Store as _, SuspectedLoss};
use leasehold_postgres::PostgresStore;
use leasehold_sql::Database as _;
use leasehold_testbed::servers::pgbouncer::PgBouncer;
use leasehold_testbed::servers::postgres::{LOGIN, PASSWORD, Postgres, query, url};
use leasehold_testbed::servers::standby::Standby;
use leasehold_testbed::servers::{Server, or_skip};
use leasehold_testbed::wait;

fn open(url: &str) -> PostgresStore {
    PostgresStore::open(&url.parse().unwrap()).unwrap()
}

fn start() -> Option<Server> {
    or_skip(Postgres::default().line("fsync = off").start())
}

#[tokio::test]
async fn urls_of_other_clients_reach_the_same_lock() {
    let Some(server) = start() else { return };
    granted(&open(&format!("{}?timeout=20s", url(&server))), &claim("job")).await;
    for options in [
        "connect_timeout=10&target_session_attrs=read-write&keepalives=1&gssencmode=disable&client_encoding=utf8",
        "schema=public&pgbouncer=true&connection_limit=1&pool_timeout=20",
        "currentSchema=public&ApplicationName=app&prepareThreshold=0&reWriteBatchedInserts=true&ssl=false",
        "pool=5&encoding=unicode&prepared_statements=false&reconnect=true",
        &format!("host={}", server.folder().display()),
    ] {
        waits(&open(&format!("{}?timeout=20s&{options}", url(&server))), &claim("job")).await;
    }
}

#[tokio::test]
async fn connect_timeout_extends_the_connection_deadline() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let url =
        format!("postgres://{LOGIN}{}/locks?timeout=500ms&connect_timeout=1", silent.local_addr().unwrap());
    let error = open(&url).describe().await.unwrap_err();
    assert!(error.to_string().contains("within 1s"), "{error}");
}

#[tokio::test]
async fn primary_is_found_behind_a_standby_and_a_silent_host() {
    let Some(primary) = start() else { return };
    let Some(standby) = or_skip(Standby::start(&primary)) else { return };
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let hosts =
        format!("{},{},{}", standby.server.address(), silent.local_addr().unwrap(), primary.address());
    let url = format!("postgres://{LOGIN}{hosts}/locks?timeout=5s&connect_timeout=20");
    let store = open(&url);
    let database = leasehold_postgres::Postgres::from_url(&url.parse().unwrap()).unwrap();
    let heard = tokio::sync::Notify::new();
    let callback = |payload: Option<&str>| match payload {
        None => drop(query(&primary, "NOTIFY leasehold_test, 'hello'").unwrap()),
        Some(_) => heard.notify_one(),
    };
    let listening = async {
        tokio::select! {
            ended = database.listen_dedicated("test", &callback) => panic!("{ended:?}"),
            () = heard.notified() => {}
        }
    };
    let (greeting, ()) = tokio::join!(store.describe(), soon("a notification", listening));
    greeting.unwrap();
    granted(&store, &claim("job")).await;
}

#[tokio::test]
async fn failover_is_noticed_without_any_probe_function_but_the_start_time() {
    let Some(mut primary) = start() else { return };
    let revoke = "REVOKE EXECUTE ON FUNCTION pg_current_wal_lsn, pg_control_system, pg_is_in_recovery, \
                  pg_backend_pid FROM PUBLIC";
    query(&primary, revoke).unwrap();
    let first = open(&format!("{}?timeout=20s", url(&primary)));
    let held = claim("job");
    let token = granted(&first, &held).await;
    let Some(standby) = or_skip(Standby::start(&primary)) else { return };
    let store = open(&format!(
        "postgres://{LOGIN}{},{}/locks?timeout=20s",
        standby.server.address(),
        primary.address()
    ));
    assert!(matches!(renewed(&store, &held, token).await.unwrap(), Renewal::Kept { .. }));
    primary.kill();
    standby.promote().unwrap();
    assert!(matches!(renewed(&store, &held, token).await.unwrap(), Renewal::Kept { .. }));
    assert_eq!(soon("a suspected loss", store.suspected_loss()).await, SuspectedLoss::Replaced);
}

#[tokio::test]
async fn schema_loads_twice_and_works_under_unusual_settings() {
    let Some(server) = start() else { return };
    // A published table without a primary key refuses updates and deletes.
    let settings = "ALTER ROLE locks SET default_transaction_isolation = serializable;
                    ALTER ROLE locks SET search_path = ''; CREATE PUBLICATION everything FOR ALL TABLES";
    query(&server, settings).unwrap();
    let url = format!("{}?timeout=20s", url(&server));
    let store = open(&url);
    let held = claim("job");
    let waiting = claim("job");
    granted(&store, &held).await;
    waits(&store, &waiting).await;
    waits(&store, &waiting).await;
    query(&server, &PostgresStore::setup(&url.parse().unwrap()).unwrap().schema).unwrap();
    assert_eq!(query(&server, "SELECT count(*) FROM leasehold_layout").unwrap(), "1");
    assert_eq!(end(&store, &held).await, Release::Released);
}

#[tokio::test]
async fn doctor_does_not_guess_whether_a_standby_is_synchronous() {
    let Some(primary) = start() else { return };
    let Some(_standby) = or_skip(Standby::start(&primary)) else { return };
    let store = open(&format!("{}?timeout=20s", url(&primary)));
    let failover = async || store.checkup().await.into_iter().find(|check| check.name == "failover").unwrap();
    let becomes = async |health| {
        wait::until_async("the check changes", async || failover().await.health == health).await;
    };
    becomes(Health::Warning).await;
    query(&primary, "ALTER SYSTEM SET synchronous_standby_names = '*'").unwrap();
    query(&primary, "SELECT pg_reload_conf()").unwrap();
    becomes(Health::Unknown).await;
    query(&primary, "SET synchronous_commit = local; GRANT pg_read_all_stats TO locks").unwrap();
    becomes(Health::Ok).await;
}

/// Runs itself again in child processes, because a test cannot change its own environment.
#[tokio::test]
async fn environment_supplies_the_password_and_stricter_tls() {
    const CHILD_URL: &str = "LEASEHOLD_TEST_CHILD_URL";
    if let Ok(url) = std::env::var(CHILD_URL) {
        open(&url).describe().await.unwrap();
        return;
    }
    let Some(server) = start() else { return };
    let url = format!("postgres://locks@{}/locks?timeout=20s", server.address());
    let connects = |variables: &[(&str, &str)]| {
        let mut child = Command::new(std::env::current_exe().unwrap());
        child.args(["--exact", "deployments::environment_supplies_the_password_and_stricter_tls"]);
        child.env_clear().env("HOME", server.folder()).envs(variables.iter().copied());
        child.env(CHILD_URL, &url).output().unwrap().status.success()
    };
    assert!(!connects(&[]));
    assert!(connects(&[("PGPASSWORD", PASSWORD), ("PGDATABASE", "other"), ("PGUSER", "other")]));
    assert!(!connects(&[("PGPASSWORD", PASSWORD), ("PGSSLMODE", "verify-full")]));
    let passfile = server.folder().join(".pgpass");
    std::fs::write(&passfile, format!("127.0.0.1:*:locks:locks:{}\n", PASSWORD.replace(':', "\\:"))).unwrap();
    for (mode, is_used) in [(0o600, true), (0o644, false)] {
        std::fs::set_permissions(&passfile, Permissions::from_mode(mode)).unwrap();
        assert_eq!(connects(&[]), is_used, "{mode:o}");
    }
}

#[tokio::test]
async fn pooler_in_statement_mode_is_refused_before_the_first_grant() {
    let Some(server) = start() else { return };
    let direct = open(&format!("{}?timeout=20s", url(&server)));
    granted(&direct, &claim("creates-the-tables")).await;
    let pooler = PgBouncer::new(server.address()).line("pool_mode = statement").start();
    let Some(pooler) = or_skip(pooler) else { return };
    let store = open(&format!("{}?timeout=20s", url(&pooler)));
    for _ in 0..2 {
        let claims = [claim("job")];
        let result = std::sync::OnceLock::new();
        store.claim_fresh(&claims, &|_, status| result.set(status).unwrap()).await;
        let error = result.into_inner().unwrap().unwrap_err();
        assert!(!error.is_retryable() && !error.outcome_unknown(), "{error}");
        assert!(error.help().unwrap().contains("pool_mode = transaction"), "{error}");
        assert!(store.inspect(&claims[0].name).await.unwrap().holders.is_empty());
    }
}
