//! Faults that the conformance suite does not cover: killed connections, frozen clients, stopped servers,
//! lost responses and SQL injection.

use std::time::Duration;

use leasehold_conformance::direct::{TIMEOUT, claim, end, granted, renewed, soon, waits};
use leasehold_core::{
    Claim, ClaimKind, Clock, Doctor, Health, LockName, Marker, MarkerKind, MarkerOutcome, Note, Owner,
    Release, Renewal, State, Store, SuspectedLoss,
};
use leasehold_mysql::{MySql, MySqlStore};
use leasehold_sql::{Connection as _, Database, Statement};
use leasehold_testbed::faults::proxy::{Mode, Proxy};
use leasehold_testbed::servers::mysql::{Flavor, LOGIN, Mysqld, kill_connections, query, url};
use leasehold_testbed::servers::{Server, or_skip};
use leasehold_testbed::wait;
use rustix::process::Signal;

fn start(server: Mysqld) -> Option<Server> {
    or_skip(server.start())
}

fn open(url: &str) -> MySqlStore {
    MySqlStore::open(&url.parse().unwrap()).unwrap()
}

/// Opens a store with a long timeout, so that a busy machine does not fail tests that are not about timing.
fn open_with_long_timeout(server: &Server) -> MySqlStore {
    open(&format!("{}?timeout=10s", url(server)))
}

/// Waits until the query returns `expected`.
async fn wait_for_result(server: &Server, sql: &str, expected: &str) {
    let what = format!("{sql} returns {expected}");
    wait::until_async(&what, async || query(server, sql).unwrap() == expected).await;
}

async fn hostile_names_stay_literal_and_distinct(flavor: Flavor) {
    // These modes change the meaning of quotes and backslashes.
    let modes = "sql_mode = NO_BACKSLASH_ESCAPES,ANSI_QUOTES,PIPES_AS_CONCAT,PAD_CHAR_TO_FULL_LENGTH";
    let Some(server) = start(Mysqld::new(flavor).line(modes)) else { return };
    let store = open_with_long_timeout(&server);
    let texts = [
        "job",
        "Job",
        "JOB",
        "job ",
        "jöb",
        "jo\u{308}b",
        "'",
        "\"",
        "\\",
        "\\'",
        "a'; DROP TABLE leasehold_claim; -- ",
        "?",
        "{t}",
        "{now}",
        "/*",
        "`",
        "%",
        "_",
        "\u{1f512}",
        "\u{feff}",
        "\u{fffd}",
    ];
    for text in texts {
        let owner = Owner { host: text.into(), program: text.into(), user: text.into(), ..Owner::default() };
        let held = Claim { owner: owner.clone().into(), note: Note::parse(text).unwrap(), ..claim(text) };
        granted(&store, &held).await;
        let mark = Marker {
            kind: MarkerKind::Once,
            name: held.name.clone(),
            key: text.into(),
            by: text.into(),
            text: text.into(),
            lasting: Duration::from_secs(60),
            age: Duration::ZERO,
        };
        assert_eq!(store.ledger().unwrap().mark(&mark).await.unwrap(), MarkerOutcome::Made, "{text}");
        let seen = store.inspect(&held.name).await.unwrap();
        let holder = seen.holders.first().unwrap();
        assert_eq!((&holder.owner, holder.note.text()), (&owner, Some(text)));
        let marks = store.ledger().unwrap().markers(MarkerKind::Once, &held.name).await.unwrap();
        assert_eq!(marks.iter().map(|mark| &*mark.key).collect::<Vec<_>>(), [text]);
    }
    let mut names: Vec<_> = texts.iter().map(|text| LockName::parse(text).unwrap()).collect();
    names.sort();
    assert_eq!(store.list("", None).await.unwrap(), names);
    // The human-readable view shows the same text.
    let seen =
        query(&server, "SELECT COUNT(*) FROM leasehold_locks WHERE HEX(name) = HEX(host) AND note = host")
            .unwrap();
    assert_eq!(seen, texts.len().to_string());
}

async fn stalled_transaction_is_aborted(flavor: Flavor) {
    let Some(server) = start(Mysqld::new(flavor)) else { return };
    let store = open_with_long_timeout(&server);
    let held = claim("job");
    granted(&store, &held).await;
    end(&store, &held).await;
    // Simulate a client that froze between the two round trips of a transaction.
    let database = MySql::from_url(&url(&server).parse().unwrap()).unwrap();
    let mut frozen = database.connect().await.unwrap();
    let take = MySql::DIALECT.insert_lock_rows.replace("[[", "").replace("|, ]]", "");
    let texts = MySql::DIALECT.begin.iter().copied().chain([&*take]);
    let batch: Vec<_> = texts
        .map(|text| text.replace("{t}", database.table_prefix()).replace("{now}", MySql::DIALECT.now))
        .collect();
    let batch: Vec<_> = batch
        .iter()
        .map(|text| Statement {
            text: text.as_str().into(),
            values: vec!["job".into(); text.matches('?').count()],
        })
        .collect();
    frozen.run(&batch).await.unwrap();
    soon("other clients proceed", granted(&store, &claim("job"))).await;
    assert!(frozen.run(&[Statement::from("COMMIT")]).await.is_err(), "the transaction must be aborted");
}

async fn killed_connections_are_reported_and_replaced(flavor: Flavor) {
    let Some(server) = start(Mysqld::new(flavor)) else { return };
    let store = open_with_long_timeout(&server);
    let other = open_with_long_timeout(&server);
    let held = claim("job");
    let waiting = claim("job");
    let token = granted(&store, &held).await;
    let cursor = waits(&other, &waiting).await;
    // A wait that is interrupted fails, and the waiter starts another.
    let change = async {
        while let Err(error) = other.changed(&waiting.name, &cursor).await {
            assert!(error.is_retryable(), "{error}");
        }
    };
    let inject = async {
        other.inspect(&held.name).await.unwrap();
        kill_connections(&server).unwrap();
        let _ = other.inspect(&held.name).await;
        assert_eq!(soon("a suspected loss", other.suspected_loss()).await, SuspectedLoss::Cut);
        assert!(matches!(renewed(&store, &held, token).await, Ok(Renewal::Kept { .. })));
        assert_eq!(end(&store, &held).await, Release::Released);
    };
    let mut change = std::pin::pin!(change);
    let mut inject = std::pin::pin!(inject);
    tokio::select! {
        () = &mut change => inject.await,
        () = &mut inject => soon("the waiter is woken", change).await,
    }
    granted(&other, &waiting).await;
}

async fn lease_survives_the_idle_timeout(flavor: Flavor) {
    let Some(server) = start(Mysqld::new(flavor).line("wait_timeout = 1")) else { return };
    let store = open_with_long_timeout(&server);
    let held = claim("job");
    let token = granted(&store, &held).await;
    for _ in 0..2 {
        wait_for_result(
            &server,
            "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE USER = 'locks'",
            "0",
        )
        .await;
        assert!(matches!(renewed(&store, &held, token).await, Ok(Renewal::Kept { .. })));
    }
    assert_eq!(end(&store, &held).await, Release::Released);
}

async fn claim_on_a_stopped_server_can_be_retried(flavor: Flavor) {
    let Some(server) = start(Mysqld::new(flavor)) else { return };
    let store = open_with_long_timeout(&server);
    granted(&store, &claim("first")).await;
    let short_timeout = open(&format!("{}?timeout=300ms", url(&server)));
    let held = claim("job");
    server.signal(Signal::STOP).unwrap();
    let error = soon("a response", short_timeout.claim(&held, ClaimKind::Ordinary)).await.unwrap_err();
    assert!(error.help().is_some() && error.is_retryable(), "{error}");
    server.signal(Signal::CONT).unwrap();
    let token = granted(&store, &held).await;
    assert_eq!(granted(&store, &held).await, token);
}

async fn claim_is_retried_after_a_lost_reply(flavor: Flavor) {
    let Some(server) = start(Mysqld::new(flavor)) else { return };
    let proxy = Proxy::start(server.address(), 1).unwrap();
    let proxied = open(&format!("mysql://{LOGIN}{}/locks?timeout=10s", proxy.address()));
    granted(&proxied, &claim("first")).await;
    // Lose the response to each round trip in turn: the transaction's first half, then the commit.
    for lost in 0..4 {
        let held = claim(&format!("job{lost}"));
        proxy.drop_next_replies(1 + lost % 2);
        let limit = Clock::system().now().after(TIMEOUT);
        let token = loop {
            match proxied.claim(&held, ClaimKind::Ordinary).await {
                Ok(status) => match status.state {
                    State::Granted(grant) => break grant.token,
                    other => panic!("{other:?}"),
                },
                Err(error) => assert!(error.is_retryable() && Clock::system().now() < limit, "{error}"),
            }
        };
        assert_eq!(granted(&proxied, &held).await, token);
        assert_eq!(end(&proxied, &held).await, Release::Released);
    }
    proxy.set(Mode::Refuse);
    let error = proxied.claim(&claim("job"), ClaimKind::Ordinary).await.unwrap_err();
    assert!(error.help().is_some() && error.is_retryable(), "{error}");
}

async fn read_only_server_is_skipped(flavor: Flavor) {
    let Some(server) = start(Mysqld::new(flavor)) else { return };
    let Some(replica) = start(Mysqld::new(flavor).line("read_only = ON")) else { return };
    let error = open_with_long_timeout(&replica).claim(&claim("job"), ClaimKind::Ordinary).await.unwrap_err();
    assert!(error.to_string().contains("read-only") && error.help().is_some(), "{error}");
    let both = format!("mysql://{LOGIN}{},{}/locks?timeout=10s", replica.address(), server.address());
    granted(&open(&both), &claim("job")).await;
    assert_eq!(query(&server, "SELECT COUNT(*) FROM leasehold_claim").unwrap(), "1");
}

async fn concurrent_clients_create_the_tables_once(flavor: Flavor) {
    let Some(server) = start(Mysqld::new(flavor)) else { return };
    let stores: Vec<_> = (0..10).map(|_| open_with_long_timeout(&server)).collect();
    let all = stores.iter().enumerate().map(|(number, store)| async move {
        granted(store, &claim(&format!("job{number}"))).await;
    });
    soon("all claims are granted", futures_util::future::join_all(all)).await;
    assert_eq!(query(&server, "SELECT COUNT(*) FROM leasehold_layout").unwrap(), "1");
}

async fn doctor_warns_about_weak_durability(flavor: Flavor) {
    let Some(server) = start(Mysqld::new(flavor).line("innodb_flush_log_at_trx_commit = 2")) else { return };
    let store = open_with_long_timeout(&server);
    let greeting = store.describe().await.unwrap();
    let product = match flavor {
        Flavor::MariaDb => "MariaDB 1",
        Flavor::MySql => "MySQL ",
    };
    assert!(greeting.starts_with(product) && greeting.contains("\"locks\""), "{greeting}");
    assert!(store.ping().await.unwrap().is_some());
    assert!(store.baseline(&LockName::parse("job").unwrap()).await.unwrap().is_some());
    granted(&store, &claim("job")).await;
    let reported: Vec<_> =
        store.checkup().await.into_iter().map(|check| (check.name, check.health)).collect();
    let ok = |name| (name, Health::Ok);
    // MySQL's binary log is on by default, and this user cannot see replicas.
    let failover = ("failover", if flavor == Flavor::MySql { Health::Unknown } else { Health::Ok });
    let expected = [ok("writers"), ok("idle"), ok("encryption"), ok("tables"), failover];
    assert_eq!(reported, [&[("durability", Health::Warning)][..], &expected].concat());
}

async fn rejected_login_comes_with_help(flavor: Flavor) {
    let Some(server) = start(Mysqld::new(flavor)) else { return };
    let wrong = format!("mysql://locks:hunter2@{}/locks?timeout=10s", server.address());
    let error = open(&wrong).claim(&claim("job"), ClaimKind::Ordinary).await.unwrap_err();
    assert!(error.help().unwrap().contains("password_file="), "{error}");
    assert!(!format!("{error} {error:?}").contains("hunter2"));
    let right = leasehold_testbed::servers::mysql::url(&server);
    let none = right.strip_suffix("/locks").unwrap().to_owned() + "/nowhere";
    let error =
        open(&format!("{none}?timeout=10s")).claim(&claim("job"), ClaimKind::Ordinary).await.unwrap_err();
    assert!(error.help().is_some(), "{error}");
    granted(&open(&format!("{right}?timeout=10s")), &claim("job")).await;
}

/// MySQL 9.6 has no `SHA1` function.
#[tokio::test]
async fn lock_names_match_the_servers_sha1() {
    let Some(server) = start(Mysqld::mariadb()) else { return };
    let database = MySql::from_url(&url(&server).parse().unwrap()).unwrap();
    let link = database.connect().await.unwrap();
    let expected = query(&server, "SELECT SHA1(CONCAT(DATABASE(), '.leasehold_')), SHA1('job')").unwrap();
    assert_eq!(
        format!("{}\t{}", link.schema_lock_name(database.table_prefix()), link.native_lock_name("job")),
        expected
    );
}

async fn long_idle_connection_is_not_reused(flavor: Flavor) {
    let Some(server) = start(Mysqld::new(flavor)) else { return };
    let proxy = Proxy::start(server.address(), 1).unwrap();
    let clock = Clock::frozen();
    let url = format!("mysql://{LOGIN}{}/locks?timeout=10s", proxy.address());
    let store = MySqlStore::open_with(&url.parse().unwrap(), clock.clone()).unwrap();
    let held = claim("job");
    granted(&store, &held).await;
    proxy.set(Mode::FreezeOld);
    clock.advance(Duration::from_secs(59));
    assert_eq!(end(&store, &held).await, Release::Released);
}

async fn every_waiter_is_served_after_the_server_was_killed(flavor: Flavor) {
    let Some(mut server) = start(Mysqld::new(flavor)) else { return };
    let holder = open_with_long_timeout(&server);
    let held = Claim { ttl: Duration::from_secs(600), ..claim("job") };
    granted(&holder, &held).await;
    let waiters = (0..8).map(|_| {
        let store = open_with_long_timeout(&server);
        let claim = claim("job");
        tokio::spawn(async move {
            loop {
                let pause = Duration::from_millis(500);
                match store.claim(&claim, ClaimKind::Ordinary).await {
                    Ok(status) if matches!(status.state, State::Granted(_)) => {
                        return end(&store, &claim).await;
                    }
                    Ok(status) => {
                        drop(tokio::time::timeout(pause, store.changed(&claim.name, &status.cursor)).await)
                    }
                    Err(error) if error.is_retryable() => tokio::time::sleep(pause).await,
                    Err(error) => panic!("{error}"),
                }
            }
        })
    });
    let waiters: Vec<_> = waiters.collect();
    wait_for_result(&server, "SELECT COUNT(*) FROM leasehold_locks WHERE state = 'waits'", "8").await;
    server.kill();
    // The waiters keep retrying while the server is down.
    let _server =
        tokio::task::spawn_blocking(move || server.restart().map(|()| server)).await.unwrap().unwrap();
    assert_eq!(end(&holder, &held).await, Release::Released);
    soon("every waiter is granted", futures_util::future::try_join_all(waiters)).await.unwrap();
}

async fn dropped_tables_are_created_again_and_tokens_still_rise(flavor: Flavor) {
    let Some(server) = start(Mysqld::new(flavor)) else { return };
    let store = open_with_long_timeout(&server);
    let first = claim("job");
    let token = granted(&store, &first).await;
    let tables = "leasehold_layout, leasehold_name, leasehold_claim, leasehold_ended, leasehold_mark, leasehold_record";
    query(&server, &format!("DROP VIEW leasehold_locks; DROP TABLE {tables}")).unwrap();
    assert!(renewed(&store, &first, token).await.is_err(), "a renewal creates no table");
    let claims = [claim("job"), claim("other")];
    let tokens = futures_util::future::join_all(claims.iter().map(|claim| granted(&store, claim))).await;
    assert!(tokens[0] > token);
    assert_eq!(renewed(&store, &first, token).await.unwrap(), Renewal::Lost);
}

on_both_servers!(
    dropped_tables_are_created_again_and_tokens_still_rise,
    hostile_names_stay_literal_and_distinct,
    stalled_transaction_is_aborted,
    killed_connections_are_reported_and_replaced,
    lease_survives_the_idle_timeout,
    claim_on_a_stopped_server_can_be_retried,
    claim_is_retried_after_a_lost_reply,
    read_only_server_is_skipped,
    concurrent_clients_create_the_tables_once,
    doctor_warns_about_weak_durability,
    rejected_login_comes_with_help,
    long_idle_connection_is_not_reused,
    every_waiter_is_served_after_the_server_was_killed,
);
