//! Read locks and permits, which take one round trip each way beside any number of holders.
#![cfg_attr(xtask, tier(default))]

use std::cell::{Cell, RefCell};
use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use leasehold_conformance::direct::{claim, end, granted, soon, waits};
use leasehold_core::store_support::row_limits::MAX_QUEUE_ENTRIES;
use leasehold_core::{
    Claim, ClaimKind, Clock, LockMode, QueuePolicy, Release, ReleaseMode, ServerTime, State, Store as _,
};
use leasehold_postgres::PostgresStore;
use leasehold_testbed::faults::proxy::{Fault, Proxy};
use leasehold_testbed::servers::pgbouncer::{self, PgBouncer};
use leasehold_testbed::servers::postgres::{LOGIN, query, url};
use leasehold_testbed::servers::{Server, or_skip};
use leasehold_testbed::wait;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio_postgres::Client;

use crate::handoff::start_keeping;
use crate::shortcuts::{connect, fresh, open, settle, start, token};

fn reader(name: &str) -> Claim {
    Claim { lock_mode: LockMode::SHARED, ..claim(name) }
}

/// Returns a try for `take` permits of a semaphore with this limit.
fn permits(name: &str, take: u32, limit: u32) -> Claim {
    Claim {
        lock_mode: LockMode::permits(take, limit).unwrap(),
        queue_policy: QueuePolicy::Now,
        ..claim(name)
    }
}

/// Returns how many of the statements for shared locks have changed claims since the last call.
async fn shortcuts(db: &Client) -> i64 {
    let sql = "WITH taken AS (DELETE FROM audit RETURNING *)
               SELECT count(DISTINCT xid) FROM taken WHERE statement LIKE '%leasehold.locked%'";
    db.query_one(sql, &[]).await.unwrap().get(0)
}

async fn wait_until_blocked(db: &Client) {
    let blocked = "SELECT 1 FROM pg_locks WHERE NOT granted LIMIT 1";
    wait::until_async("the request waits", async || db.query_opt(blocked, &[]).await.unwrap().is_some())
        .await;
}

/// A client whose round trips and received bytes are counted.
struct Metered {
    store: PostgresStore,
    proxy: Proxy,
    bytes: Arc<AtomicU64>,
}

impl Metered {
    async fn open(server: &Server) -> Self {
        let proxy = Proxy::start(server.address(), 1).unwrap();
        let target = proxy.address();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url =
            format!("postgres://{LOGIN}{}/locks?timeout=30s&sslmode=disable", listener.local_addr().unwrap());
        let bytes = Arc::<AtomicU64>::default();
        let counter = bytes.clone();
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(relay(client, TcpStream::connect(target).await.unwrap(), counter.clone()));
            }
        });
        let store = PostgresStore::open_with(&url.parse().unwrap(), Clock::frozen()).unwrap();
        end(&store, &claim("login")).await;
        Self { store, proxy, bytes }
    }

    /// Returns the round trips and bytes of `work`.
    async fn cost(&self, work: impl Future<Output = ()>) -> (u64, u64) {
        let requests = self.proxy.counts().requests;
        self.bytes.store(0, Ordering::Relaxed);
        work.await;
        (self.proxy.counts().requests - requests, self.bytes.load(Ordering::Relaxed))
    }

    async fn cost_of_lock(&self, claim: Claim) -> (u64, u64) {
        self.cost(async {
            token(fresh(&self.store, &claim).await);
            settle(&self.store, &[claim]).await;
        })
        .await
    }
}

/// Copies both ways, and counts the bytes from the server.
async fn relay(mut client: TcpStream, mut server: TcpStream, bytes: Arc<AtomicU64>) -> std::io::Result<()> {
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let mut request = vec![0; 1 << 16];
    let mut reply = vec![0; 1 << 16];
    loop {
        tokio::select! {
            length = client.read(&mut request) => match length? {
                0 => return Ok(()),
                length => server.write_all(&request[..length]).await?,
            },
            length = server.read(&mut reply) => match length? {
                0 => return Ok(()),
                length => {
                    bytes.fetch_add(length as u64, Ordering::Relaxed);
                    client.write_all(&reply[..length]).await?;
                }
            },
        }
    }
}

/// Copies the only holder of a lock until it has `holders`, with gaps between their places.
fn crowd(server: &Server, name: &str, holders: usize) {
    let copy = format!(
        "CREATE TEMP TABLE copies AS SELECT c.* FROM leasehold_claim c, generate_series(2, {holders})
         WHERE name = '{name}';
         CREATE TEMP SEQUENCE places START 3 INCREMENT 2;
         UPDATE copies SET place = nextval('places'), id = decode(md5(random()::text), 'hex');
         INSERT INTO leasehold_claim SELECT * FROM copies"
    );
    query(server, &copy).unwrap();
}

#[tokio::test]
async fn lock_costs_the_same_beside_300_holders_as_beside_none() {
    let Some((server, other)) = start_keeping("true").await else { return };
    for lock_mode in [LockMode::SHARED, LockMode::permits(1, 301).unwrap()] {
        let name = format!("crowded:{}", lock_mode.of());
        let new = || Claim { lock_mode, ..claim(&name) };
        let alone = Metered::open(&server).await.cost_of_lock(new()).await;
        assert_eq!(alone.0, 2);
        granted(&other, &new()).await;
        crowd(&server, &name, 300);
        let client = Metered::open(&server).await;
        assert_eq!(client.cost_of_lock(new()).await, alone, "the first lock of a client");
        assert_eq!(client.cost_of_lock(new()).await, alone, "the second");
        let client = Metered::open(&server).await;
        let ordinary = new();
        let (round_trips, bytes) = client
            .cost(async {
                granted(&client.store, &ordinary).await;
                assert_eq!(end(&client.store, &ordinary).await, Release::Released);
            })
            .await;
        assert_eq!((round_trips, bytes), alone, "a claim that may be repeated");
        assert!(bytes < 2000, "{bytes}");
        assert_eq!(other.claim(&ordinary, ClaimKind::Ordinary).await.unwrap().state, State::Spent);
    }
}

#[tokio::test]
async fn no_statement_is_tried_twice_in_vain() {
    let Some((server, other)) = start().await else { return };
    let client = Metered::open(&server).await;
    granted(&other, &permits("full", 2, 3)).await;
    for round_trips in [3, 2] {
        let refusal = async { drop(waits(&client.store, &permits("full", 2, 3)).await) };
        assert_eq!(client.cost(refusal).await.0, round_trips);
    }
    for claim in [reader("job"), claim("job"), reader("job")] {
        assert_eq!(client.cost_of_lock(claim).await.0, 2, "readers and writers take turns");
    }
}

#[tokio::test]
async fn batch_takes_one_statement_each_way_also_behind_a_pooler() {
    let Some((server, store)) = start().await else { return };
    let Some(pooler) = or_skip(PgBouncer::start_for(&server)) else { return };
    let db = connect(&server).await;
    let names = ["NULL", "a,b", "{a}", "\"", "\\", "a'b", "a b", "?", "\u{1f512}"];
    for client in [&store, &open(&pgbouncer::url(&pooler))] {
        client.claim_fresh(&names.map(reader), &|_, status| _ = token(status)).await;
        assert_eq!(shortcuts(&db).await, 1);
        // The last rounds use prepared statements.
        for _ in 0..8 {
            let claims = names.map(reader);
            client.claim_fresh(&claims, &|_, status| _ = token(status)).await;
            settle(client, &claims).await;
            assert_eq!(shortcuts(&db).await, 2);
        }
    }
    let left = "SELECT (SELECT count(*) FROM leasehold_claim), (SELECT count(*) FROM leasehold_ended)";
    assert_eq!(query(&server, left).unwrap(), "18|0");
}

#[tokio::test]
async fn statements_write_what_a_transaction_would() {
    let Some((server, store)) = start().await else { return };
    let db = connect(&server).await;
    let version =
        async || -> i64 { db.query_one("SELECT version FROM leasehold_name", &[]).await.unwrap().get(0) };
    granted(&store, &reader("job")).await;
    let first = version().await;
    let claims = [(); 2].map(|()| Claim { tokens: 3, ..reader("job") });
    let by_statement = granted(&store, &claims[0]).await;
    let stored = "SELECT last_token - used, used FROM leasehold_name";
    assert_eq!(query(&server, stored).unwrap(), format!("2|{by_statement}"));
    assert_eq!(version().await, first + 1);
    store.claim(&claims[1], ClaimKind::Woken).await.unwrap();
    assert_eq!(shortcuts(&db).await, 2, "a woken claim takes a transaction");
    let rows = "SELECT array_agg(place ORDER BY place),
                       count(DISTINCT (ear, host, login, pid, program, tag, take, whole, wants, reshape, turn, ttl, delay,
                                       at_least, note, until_at - since, renewed - since, token - since,
                                       first_token - since, run, held_since - since, renewals, tenure))
                FROM leasehold_claim WHERE place > 1";
    assert_eq!(query(&server, rows).unwrap(), "{2,3}|1");

    let cursor = store.claim(&claims[0], ClaimKind::Ordinary).await.unwrap().cursor;
    let before = version().await;
    let (changed, _) = tokio::join!(
        soon("the end of the lease", store.changed(&claims[0].name, &cursor)),
        end(&store, &claims[0])
    );
    changed.unwrap();
    assert_eq!(shortcuts(&db).await, 1);
    assert_eq!(version().await, before + 1);
}

#[tokio::test]
async fn lowest_limit_decides() {
    let Some((server, store)) = start().await else { return };
    let db = connect(&server).await;
    let cases = [
        ([(1, 3), (1, 9)], (1, 9), true),
        ([(1, 3), (1, 9)], (2, 9), false),
        ([(1, 9), (1, 3)], (2, 9), false),
        ([(1, 9), (1, 9)], (1, 2), false),
        ([(2, 9), (3, 9)], (4, 9), true),
        ([(2, 9), (3, 9)], (5, 9), false),
    ];
    for (index, (holders, (take, limit), fits)) in cases.into_iter().enumerate() {
        let name = index.to_string();
        for (take, limit) in holders {
            granted(&store, &permits(&name, take, limit)).await;
        }
        let state = fresh(&store, &permits(&name, take, limit)).await.unwrap().state;
        assert_eq!(matches!(state, State::Granted(_)), fits, "case {index}");
        assert_eq!(shortcuts(&db).await, 2 + i64::from(fits), "case {index}");
    }
    granted(&open(&url(&server)), &claim("written")).await;
    waits(&store, &reader("written")).await;
}

/// What only the queue state machine can deal with, as statements that lack their last condition. Place 1 is another reader's.
const OBSTACLES: [(&str, &str); 6] = [
    ("waiter", "UPDATE leasehold_claim SET token = NULL WHERE place = 1 AND"),
    ("upgrade", "UPDATE leasehold_claim SET wants = whole WHERE place = 1 AND"),
    ("expired", "UPDATE leasehold_claim SET until_at = renewed + 1 WHERE place = 1 AND"),
    ("renewed-later", "UPDATE leasehold_claim SET renewed = renewed + 60000000 WHERE place = 1 AND"),
    ("used-later", "UPDATE leasehold_name SET used = used + 60000000 WHERE"),
    (
        "cooldown",
        "UPDATE leasehold_name SET shut_made = used, shut_until = used + 60000000, shut_host = '', shut_login = '',
                                   shut_pid = 1, shut_program = '', shut_tag = '', shut_note = '' WHERE",
    ),
];

#[tokio::test]
async fn statements_decline_unless_the_queue_has_only_live_holders() {
    let Some((server, store)) = start().await else { return };
    let db = connect(&server).await;
    for (obstacle, change) in OBSTACLES {
        // The leases outlast the step of the clock.
        let reader = |name: &str| Claim { ttl: Duration::from_secs(600), ..reader(name) };
        let [claimed, released] = ["claimed", "released"].map(|verb| reader(&format!("{verb}:{obstacle}")));
        for claim in [&reader(claimed.name.as_str()), &reader(released.name.as_str()), &released] {
            granted(&store, claim).await;
        }
        assert_eq!(shortcuts(&db).await, 3, "{obstacle}");
        db.batch_execute(&format!("{change} name LIKE '%:{obstacle}'")).await.unwrap();
        let state = fresh(&store, &claimed).await.unwrap().state;
        let must_wait = matches!(obstacle, "upgrade" | "cooldown");
        assert_eq!(matches!(state, State::Granted(_)), !must_wait, "{obstacle}: {state:?}");
        assert_eq!(end(&store, &released).await, Release::Released, "{obstacle}");
        assert_eq!(shortcuts(&db).await, 0, "{obstacle}");
    }
}

#[tokio::test]
async fn grant_obeys_tombstones_deadlines_and_tokens() {
    let Some((server, store)) = start().await else { return };
    let cancelled = reader("cancelled");
    end(&store, &cancelled).await;
    assert_eq!(fresh(&store, &cancelled).await.unwrap().state, State::Spent);
    fresh(&store, &Claim { not_after: Some(ServerTime::from_micros(1)), ..reader("late") })
        .await
        .unwrap_err();
    let now = granted(&store, &reader("ahead")).await;
    let ahead = Claim { seen: now.after(3_600_000_000), ..reader("ahead") };
    let high = token(fresh(&store, &ahead).await);
    assert!(Some(high) > ahead.seen);
    assert!(token(fresh(&store, &reader("ahead")).await) > high, "the counter is ahead of the clock");
    assert_eq!(shortcuts(&connect(&server).await).await, 1);
}

#[tokio::test]
async fn queue_that_is_too_long_to_sum_up_is_refused() {
    let Some((server, store)) = start().await else { return };
    query(&server, "DROP TRIGGER audit ON leasehold_claim").unwrap();
    let held = reader("job");
    granted(&store, &held).await;
    crowd(&server, "job", MAX_QUEUE_ENTRIES + 1);
    let claimed = fresh(&open(&url(&server)), &reader("job")).await.unwrap_err();
    let released = store.release(&held.name, held.id, ReleaseMode::Open).await.unwrap_err();
    for error in [claimed, released] {
        assert!(error.to_string().contains("holders and waiters of one lock"), "{error}");
    }
}

#[tokio::test]
async fn grant_whose_reply_is_lost_is_not_made_twice() {
    let Some((server, other)) = start().await else { return };
    let client = Metered::open(&server).await;
    let held = reader("job");
    client.proxy.fail_at_request(0, Fault::LostReply);
    assert!(fresh(&client.store, &held).await.unwrap_err().outcome_unknown());
    let token = granted(&client.store, &held).await;
    let holders = other.inspect(&held.name).await.unwrap().holders;
    assert_eq!(holders.iter().map(|holder| holder.token).collect::<Vec<_>>(), [Some(token)]);
}

#[tokio::test]
async fn release_declines_a_lease_that_has_expired_or_has_another_listener() {
    let Some((server, store)) = start().await else { return };
    let db = connect(&server).await;
    let [expired, moved] = ["expired", "moved"].map(reader);
    granted(&store, &expired).await;
    granted(&store, &moved).await;
    granted(&open(&url(&server)), &moved).await;
    db.batch_execute("UPDATE leasehold_claim SET until_at = renewed + 1 WHERE name = 'expired'")
        .await
        .unwrap();
    assert_eq!(shortcuts(&db).await, 2);
    assert_eq!(end(&store, &expired).await, Release::NotHeld);
    assert_eq!(end(&store, &moved).await, Release::Released);
    assert_eq!(shortcuts(&db).await, 0);
}

/// A withdrawal that was turned away at the gate writes a tombstone without raising the lock's version.
#[tokio::test]
async fn grant_sees_what_happened_while_it_waited_for_the_row() {
    let Some((server, store)) = start().await else { return };
    let db = connect(&server).await;
    let late = reader("job");
    granted(&store, &reader("job")).await;
    db.batch_execute("BEGIN; SELECT FROM leasehold_name FOR UPDATE").await.unwrap();
    let withdraw = async {
        wait_until_blocked(&db).await;
        let tombstone = "INSERT INTO leasehold_ended SELECT $1, name, used + 600000000 FROM leasehold_name";
        db.execute(tombstone, &[&&late.id.to_bytes()[..]]).await.unwrap();
        db.batch_execute("COMMIT").await.unwrap();
    };
    assert_eq!(tokio::join!(fresh(&store, &late), withdraw).0.unwrap().state, State::Spent);
}

#[tokio::test]
async fn locked_row_delays_no_other_name() {
    let Some((server, store)) = start().await else { return };
    let db = connect(&server).await;
    granted(&store, &reader("a")).await;
    let (sender, mut done) = tokio::sync::mpsc::unbounded_channel();
    let mut unblock = async || {
        assert_eq!(soon("the name that is not locked", done.recv()).await, Some(1));
        wait_until_blocked(&db).await;
        db.batch_execute("COMMIT").await.unwrap();
        assert_eq!(done.recv().await, Some(0));
    };
    let claims = ["a", "b"].map(reader);
    db.batch_execute("BEGIN; SELECT FROM leasehold_name WHERE name = 'a' FOR UPDATE").await.unwrap();
    let claimed = |index, status| {
        token(status);
        sender.send(index).unwrap();
    };
    tokio::join!(store.claim_fresh(&claims, &claimed), unblock());

    db.batch_execute("BEGIN; SELECT FROM leasehold_claim WHERE name = 'a' FOR SHARE").await.unwrap();
    let leases = claims.map(|claim| (claim.name, claim.id));
    let released = |index, result: leasehold_core::Result<Release>| {
        assert_eq!(result.unwrap(), Release::Released);
        sender.send(index).unwrap();
    };
    tokio::join!(store.release_settled(&leases, &released), unblock());
}

#[tokio::test]
#[cfg_attr(xtask, tier(full))]
async fn request_that_waits_in_vain_pauses_no_shortcut() {
    let Some((server, store)) = start().await else { return };
    let db = connect(&server).await;
    let watcher = connect(&server).await;
    let unlock_for_the_transaction = async || {
        wait::until_async("a full transaction waits", async || {
            let waiting = "SELECT 1 FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query LIKE 'SELECT n.name%'";
            watcher.query_opt(waiting, &[]).await.unwrap().is_some()
        })
        .await;
        db.batch_execute("COMMIT").await.unwrap();
    };
    let lock_row = "BEGIN; SELECT FROM leasehold_name FOR UPDATE";
    granted(&store, &reader("job")).await;
    let held = reader("job");
    db.batch_execute(lock_row).await.unwrap();
    tokio::join!(granted(&store, &held), unlock_for_the_transaction());
    db.batch_execute(lock_row).await.unwrap();
    assert_eq!(tokio::join!(end(&store, &held), unlock_for_the_transaction()).0, Release::Released);
    assert_eq!(shortcuts(&db).await, 1);
    granted(&store, &reader("job")).await;
    assert_eq!(shortcuts(&db).await, 1);
}

/// Each client tries two semaphores at once, so that both batches and single requests race.
#[tokio::test]
async fn racing_clients_never_exceed_the_limit_and_get_rising_tokens() {
    const LIMIT: u32 = 3;
    let Some((server, _)) = start().await else { return };
    let record_excess = format!(
        "CREATE TABLE excess (name text); GRANT ALL ON excess TO locks;
         CREATE FUNCTION excess() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
             INSERT INTO excess SELECT NEW.name FROM leasehold_claim WHERE name = NEW.name
             HAVING count(*) > {LIMIT} OR max(token) > NEW.token; RETURN NULL; END $$;
         CREATE TRIGGER excess AFTER INSERT ON leasehold_claim FOR EACH ROW EXECUTE FUNCTION excess()"
    );
    query(&server, &record_excess).unwrap();
    let tokens = RefCell::new(HashSet::new());
    let refusals = Cell::new(0);
    let take = async |store: &PostgresStore, name: &'static str| {
        let claim = permits(name, 1, LIMIT);
        if let State::Granted(grant) = fresh(store, &claim).await.unwrap().state {
            assert!(tokens.borrow_mut().insert((name, grant.token.get())));
            return Some(claim);
        }
        refusals.set(refusals.get() + 1);
        None
    };
    let stores = [(); 6].map(|()| open(&url(&server)));
    for _ in 0..10 {
        let tries = stores.iter().map(|store| join_all(["a", "b"].map(|name| take(store, name))));
        let held: Vec<Vec<Claim>> =
            join_all(tries).await.into_iter().map(|claims| claims.into_iter().flatten().collect()).collect();
        assert!(held.iter().flatten().count() <= 2 * LIMIT as usize);
        join_all(stores.iter().zip(&held).map(|(store, claims)| settle(store, claims))).await;
    }
    assert_eq!(query(&server, "SELECT count(*) FROM excess").unwrap(), "0");
    assert!(refusals.get() >= 60 && shortcuts(&connect(&server).await).await >= 20);
}
