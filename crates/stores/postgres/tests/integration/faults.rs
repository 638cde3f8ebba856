//! Faults that the conformance suite does not cover: terminated sessions, server restarts, lost responses,
//! clients that stall in a transaction, clock steps, and failover to a lagging standby.

use std::time::Duration;

use leasehold_conformance::direct::{claim, end, granted, renewed, soon, waits};
use leasehold_core::{
    BatchResult, Claim, ClaimKind, Clock, Note, QueuePolicy, Record, RecordId, RecordKind, Release,
    ReleaseMode, Renewal, State, Store, SuspectedLoss, Token,
};
use leasehold_postgres::PostgresStore;
use leasehold_testbed::faults::proxy::{Fault, Mode, Proxy};
use leasehold_testbed::servers::clock::{self, FakeClock};
use leasehold_testbed::servers::pgbouncer::{self, PgBouncer};
use leasehold_testbed::servers::postgres::{LOGIN, Postgres, query, restart, terminate_backends, url};
use leasehold_testbed::servers::standby::Standby;
use leasehold_testbed::servers::{Server, or_skip};
use leasehold_testbed::wait;

const HOUR: i64 = 3_600_000_000_000;
const SHORT: Duration = Duration::from_secs(2);

fn start(postgres: Postgres) -> Option<Server> {
    or_skip(postgres.start())
}

fn open(url: &str) -> PostgresStore {
    PostgresStore::open(&format!("{url}?timeout=5s").parse().unwrap()).unwrap()
}

/// Repeats a claim until it is granted, and returns its token.
async fn acquire(store: &PostgresStore, claim: &Claim) -> Token {
    soon("the lock becomes free", async {
        loop {
            let status = store.claim(claim, ClaimKind::Ordinary).await.unwrap();
            if let State::Granted(grant) = status.state {
                return grant.token;
            }
            // The queue position expires after 2 s.
            drop(
                tokio::time::timeout(Duration::from_secs(1), store.changed(&claim.name, &status.cursor))
                    .await,
            );
        }
    })
    .await
}

#[tokio::test]
async fn lease_survives_a_terminated_session_and_a_restart() {
    let Some(mut server) = start(Postgres::default()) else { return };
    let store = open(&url(&server));
    let held = claim("job");
    let token = granted(&store, &held).await;
    assert!(terminate_backends(&server).unwrap() > 0);
    assert!(matches!(renewed(&store, &held, token).await.unwrap(), Renewal::Kept { .. }));
    assert_eq!(soon("a suspected loss", store.suspected_loss()).await, SuspectedLoss::Cut);
    restart(&mut server).unwrap();
    assert!(
        matches!(renewed(&store, &held, token).await.unwrap(), Renewal::Kept { .. }),
        "the lease must be durable"
    );
    server.kill();
    assert!(renewed(&store, &held, token).await.is_err(), "an outage must be an error, not a loss");
    server.restart().unwrap();
    assert!(matches!(renewed(&store, &held, token).await.unwrap(), Renewal::Kept { .. }));
    assert_eq!(end(&store, &held).await, Release::Released);
}

#[tokio::test]
async fn retried_claim_is_granted_once() {
    let Some(server) = start(Postgres::default()) else { return };
    let proxy = Proxy::start(server.address(), 1).unwrap();
    let store = open(&format!("postgres://{LOGIN}{}/locks", proxy.address()));
    let direct = open(&url(&server));
    granted(&direct, &claim("first")).await;
    for lost in 1..=12 {
        let held = claim(&format!("job{lost}"));
        proxy.drop_next_replies(lost);
        let token = soon("a response", async {
            loop {
                match store.claim(&held, ClaimKind::Ordinary).await {
                    Ok(status) => match status.state {
                        State::Granted(grant) => return grant.token,
                        other => panic!("{other:?}"),
                    },
                    Err(error) => assert!(error.is_retryable(), "{error}"),
                }
            }
        })
        .await;
        let seen = direct.inspect(&held.name).await.unwrap();
        assert_eq!(seen.holders.iter().map(|entry| entry.token).collect::<Vec<_>>(), [Some(token)]);
        assert!(seen.waiters.is_empty());
        proxy.set(Mode::Pass);
        assert_eq!(end(&direct, &held).await, Release::Released);
    }
}

#[tokio::test]
async fn stalled_transaction_does_not_block_others() {
    let Some(server) = start(Postgres::default()) else { return };
    let proxy = Proxy::start(server.address(), 1).unwrap();
    let slow = open(&format!("postgres://{LOGIN}{}/locks", proxy.address()));
    let other = open(&url(&server));
    granted(&slow, &claim("first")).await;
    proxy.set(Mode::Delay(Duration::from_millis(300)));
    let silent = claim("job");
    let claiming = async {
        drop(tokio::time::timeout(Duration::from_secs(4), slow.claim(&silent, ClaimKind::Ordinary)).await)
    };
    let frozen = async {
        let between =
            "SELECT count(*) FROM pg_stat_activity WHERE usename = 'locks' AND state = 'idle in transaction'";
        soon("the client is idle in its transaction", async {
            while query(&server, between).unwrap() == "0" {
                tokio::task::yield_now().await;
            }
        })
        .await;
        proxy.set(Mode::FreezeOld);
        acquire(&other, &claim("job")).await;
    };
    tokio::join!(claiming, frozen);
}

#[tokio::test]
async fn backward_clock_step_extends_no_lease_or_cooldown() {
    let Some(library) = or_skip(clock::library()) else { return };
    let mut postgres = Postgres::default();
    postgres.clock = Some(library);
    let Some(server) = start(postgres) else { return };
    let store = open(&url(&server));
    let clock = FakeClock::of(&server).unwrap();
    let held = Claim { ttl: SHORT, ..claim("held") };
    let token = granted(&store, &held).await;
    let cooling = claim("shut");
    granted(&store, &cooling).await;
    store
        .release(&cooling.name, cooling.id, ReleaseMode::Closed { lasting: SHORT, note: Note::NONE })
        .await
        .unwrap();
    clock.step(-HOUR).unwrap();
    assert!(
        matches!(renewed(&store, &held, token).await.unwrap(), Renewal::Kept { .. }),
        "the lease is still held"
    );
    for name in ["held", "shut"] {
        let turn = tokio::time::timeout(SHORT * 8, acquire(&store, &claim(name))).await;
        let next = turn.expect("a clock that steps back must not extend a lease or cooldown");
        // The counter keeps tokens increasing when the clock steps back.
        assert!(name != "held" || next > token, "{next} after {token}");
    }
}

#[tokio::test]
async fn lease_lost_in_a_failover_is_reported() {
    let Some(mut primary) = start(Postgres::default()) else { return };
    let first = open(&url(&primary));
    let kept = claim("kept");
    let kept_token = granted(&first, &kept).await;
    let Some(standby) = or_skip(Standby::start(&primary)) else { return };
    standby.wait_until_caught_up(&primary).unwrap();
    let both = format!("postgres://{LOGIN}{},{}/locks", primary.address(), standby.server.address());
    let store = open(&both);
    standby.pause_replication().unwrap();
    let lost = claim("lost");
    let lost_token = granted(&store, &lost).await;
    primary.kill();
    standby.promote().unwrap();
    assert!(matches!(renewed(&store, &kept, kept_token).await.unwrap(), Renewal::Kept { .. }));
    assert_eq!(soon("a suspected loss", store.suspected_loss()).await, SuspectedLoss::Replaced);
    assert_eq!(renewed(&store, &lost, lost_token).await.unwrap(), Renewal::Lost);
    let next = granted(&store, &claim("lost")).await;
    assert!(next > lost_token, "{next} after {lost_token}: tokens must follow the clock");
}

#[tokio::test]
async fn standby_is_rejected_with_help() {
    let Some(primary) = start(Postgres::default()) else { return };
    let Some(standby) = or_skip(Standby::start(&primary)) else { return };
    let store = open(&format!("postgres://{LOGIN}{}/locks", standby.server.address()));
    let error = store.claim(&claim("job"), ClaimKind::Ordinary).await.unwrap_err();
    assert!(error.to_string().contains("standby") && !error.outcome_unknown(), "{error}");
    assert!(error.help().unwrap().contains("primary"));
}

#[tokio::test]
async fn queue_survives_a_pooler_restart() {
    let Some(server) = start(Postgres::default()) else { return };
    let Some(mut pooler) = or_skip(PgBouncer::start_for(&server)) else { return };
    let store = open(&pgbouncer::url(&pooler));
    let held = claim("job");
    let waiting = claim("job");
    let token = granted(&store, &held).await;
    waits(&store, &waiting).await;
    pooler.kill();
    pooler.restart().unwrap();
    assert!(matches!(renewed(&store, &held, token).await.unwrap(), Renewal::Kept { .. }));
    end(&store, &held).await;
    acquire(&store, &waiting).await;
    let left = "SELECT count(*) FROM pg_stat_activity WHERE usename = 'locks' AND state LIKE 'idle in%'";
    assert_eq!(query(&server, left).unwrap(), "0");
}

#[tokio::test]
async fn concurrent_clients_create_the_tables_once() {
    let Some(server) = start(Postgres::default()) else { return };
    let stores: Vec<_> = (0..10).map(|_| open(&url(&server))).collect();
    let claims: Vec<_> = (0..10).map(|_| Claim { queue_policy: QueuePolicy::Now, ..claim("job") }).collect();
    let requests = stores.iter().zip(&claims).map(|(store, claim)| store.claim(claim, ClaimKind::Ordinary));
    let results = futures_util::future::join_all(requests).await;
    let granted =
        results.into_iter().filter(|result| matches!(result.as_ref().unwrap().state, State::Granted(_)));
    assert_eq!(granted.count(), 1);
    assert_eq!(query(&server, "SELECT count(*) FROM leasehold_layout").unwrap(), "1");
}

#[tokio::test]
async fn printed_grants_are_sufficient() {
    let Some(server) = start(Postgres::default()) else { return };
    let owner = open(&url(&server));
    granted(&owner, &claim("first")).await;
    let restricted = format!("postgres://few:word@{}/locks", server.address());
    query(&server, "CREATE ROLE few LOGIN PASSWORD 'word'").unwrap();
    let refused = open(&restricted).claim(&claim("job"), ClaimKind::Ordinary).await.unwrap_err();
    assert!(refused.help().unwrap().contains("grants.sql"), "{refused}: {:?}", refused.help());
    query(&server, &PostgresStore::setup(&restricted.parse().unwrap()).unwrap().grants).unwrap();
    let store = open(&restricted);
    let held = claim("job");
    let token = granted(&store, &held).await;
    waits(&store, &claim("job")).await;
    assert!(matches!(renewed(&store, &held, token).await.unwrap(), Renewal::Kept { .. }));
    assert_eq!(end(&store, &held).await, Release::Released);
    store.list("", None).await.unwrap();
}

#[tokio::test]
async fn one_of_ten_concurrent_claims_is_granted() {
    let Some(server) = start(Postgres::default()) else { return };
    let stores: Vec<_> = (0..10).map(|_| open(&url(&server))).collect();
    for store in &stores {
        store.list("", None).await.unwrap();
    }
    for round in 0..20 {
        let claims: Vec<_> = (0..10)
            .map(|_| Claim { queue_policy: QueuePolicy::Now, ..claim(&format!("job{round}")) })
            .collect();
        let requests =
            stores.iter().zip(&claims).map(|(store, claim)| store.claim(claim, ClaimKind::Ordinary));
        let results = futures_util::future::join_all(requests).await;
        // Two claims that both read a free lock are both granted, or collide on the primary key.
        let states: Vec<_> = results.iter().flatten().map(|status| &status.state).collect();
        let granted = states.iter().filter(|state| matches!(state, State::Granted(_))).count();
        assert_eq!((granted, states.len()), (1, 10), "concurrent claims must be serialized: {results:?}");

        // A single claim first skips a locked row. A batch waits for it at once.
        let batches: Vec<_> = (0..10)
            .map(|_| [Claim { queue_policy: QueuePolicy::Now, ..claim(&format!("all{round}")) }])
            .collect();
        let requests = stores.iter().zip(&batches).map(|(store, batch)| store.claim_all(batch));
        let results = futures_util::future::join_all(requests).await;
        let answered = results.iter().flatten().count();
        let granted = results.iter().flatten().filter(|result| matches!(result, BatchResult::All(_))).count();
        assert_eq!((granted, answered), (1, 10), "concurrent claims must be serialized: {results:?}");
    }
}

/// Without notifications, a waiter would find the lock free only when it refreshes its 2 s queue position.
#[tokio::test]
async fn waiter_is_notified_without_polling() {
    let Some(server) = start(Postgres::default()) else { return };
    let holder = open(&url(&server));
    // With a frozen clock the waiter never polls, so only a notification can wake it.
    let waiter = PostgresStore::open_with(&url(&server).parse().unwrap(), Clock::frozen()).unwrap();
    let held = claim("job");
    let waiting = claim("job");
    granted(&holder, &held).await;
    // The listener connects during these waits, and that wakes the waiter once.
    for _ in 0..3 {
        let cursor = waits(&waiter, &waiting).await;
        drop(tokio::time::timeout(Duration::from_millis(500), waiter.changed(&held.name, &cursor)).await);
    }
    let cursor = waits(&waiter, &waiting).await;
    let notified = soon("the release notifies the waiter", waiter.changed(&held.name, &cursor));
    let (notified, _) = tokio::join!(notified, end(&holder, &held));
    notified.unwrap();
    granted(&waiter, &waiting).await;
}

#[tokio::test]
async fn waiter_refresh_needs_no_row_lock() {
    let Some(server) = start(Postgres::default()) else { return };
    let store = open(&url(&server));
    let waiting = claim("job");
    granted(&store, &claim("job")).await;
    waits(&store, &waiting).await;
    let server = std::sync::Arc::new(server);
    let other = server.clone();
    let taken = "BEGIN; SELECT 1 FROM leasehold_name WHERE name = 'job' FOR UPDATE; SELECT pg_sleep(600)";
    let taken = tokio::task::spawn_blocking(move || query(&other, taken).unwrap_err());
    let sleeps = "SELECT count(pg_cancel_backend(pid)) FROM pg_stat_activity WHERE wait_event = 'PgSleep'";
    wait::until_async("the row is locked", async || {
        query(&server, &sleeps.replace("pg_cancel_backend(pid)", "pid")).unwrap() != "0"
    })
    .await;
    let result = store.claim(&waiting, ClaimKind::Ordinary).await;
    assert_eq!(query(&server, sleeps).unwrap(), "1");
    taken.await.unwrap();
    assert!(matches!(
        result.expect("a waiter's refresh must not need the row lock").state,
        State::Waiting { .. }
    ));
}

#[tokio::test]
async fn record_is_not_duplicated_after_a_lost_reply() {
    let Some(server) = start(Postgres::default()) else { return };
    for request in 0.. {
        let proxy = Proxy::start(server.address(), 1).unwrap();
        let store = open(&format!("postgres://{LOGIN}{}/locks", proxy.address()));
        let name = claim(&format!("job{request}")).name;
        let ledger = store.ledger().unwrap();
        // Leaves a connection in the pool.
        assert_eq!(ledger.records(Some(&name), RecordId(0), 10).await.unwrap(), []);
        proxy.fail_at_request(request, Fault::LostReply);
        let record =
            Record { kind: RecordKind::Run, name, by: "me".into(), text: "{}".into(), age: Duration::ZERO };
        let written = ledger.record(&record).await;
        let count =
            query(&server, &format!("SELECT count(*) FROM leasehold_record WHERE name = '{}'", record.name))
                .unwrap();
        match written {
            Ok(_) => assert_eq!(count, "1"),
            Err(error) => {
                assert!(error.outcome_unknown() && (count == "0" || count == "1"), "{count}: {error}")
            }
        }
        if proxy.has_pending_fault() {
            break;
        }
    }
}

#[tokio::test]
async fn dropped_tables_are_created_again_and_tokens_still_rise() {
    let Some(server) = start(Postgres::default()) else { return };
    let store = open(&url(&server));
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
