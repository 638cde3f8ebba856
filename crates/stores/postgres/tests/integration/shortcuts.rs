//! First attempts and settled releases, which take one statement for a whole batch.

use std::cell::Cell;
use std::sync::Mutex;

use futures_util::FutureExt as _;
use leasehold_conformance::direct::{claim, end, granted, renewed, soon, waits};
use leasehold_core::{
    Claim, ClaimKind, ClaimStatus, Note, Owner, Release, ReleaseMode, Result, ServerTime, State, Store as _,
    Token,
};
use leasehold_postgres::PostgresStore;
use leasehold_testbed::faults::proxy::{Fault, Proxy};
use leasehold_testbed::servers::pgbouncer::{self, PgBouncer};
use leasehold_testbed::servers::postgres::{LOGIN, Postgres, query, url};
use leasehold_testbed::servers::{Server, or_skip};
use leasehold_testbed::wait;
use tokio_postgres::{Client, NoTls};

/// Records each statement that changes a claim.
const AUDIT: &str = "
    CREATE TABLE audit (xid bigint, statement text); GRANT ALL ON audit TO locks;
    CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql
        AS 'BEGIN INSERT INTO audit VALUES (txid_current(), current_query()); RETURN NULL; END';
    CREATE TRIGGER audit AFTER INSERT OR UPDATE OR DELETE ON leasehold_claim FOR EACH ROW EXECUTE FUNCTION audit()";
/// Stops the batch statements after they have taken their snapshot, while advisory lock 1 is held.
const GATE: &str = "
    CREATE FUNCTION gate() RETURNS trigger LANGUAGE plpgsql SET lock_timeout = 0 AS $$ BEGIN
        IF current_query() LIKE '%unnest%' THEN PERFORM pg_advisory_xact_lock_shared(1); END IF; RETURN NULL; END $$;
    CREATE TRIGGER gate BEFORE INSERT OR DELETE ON leasehold_claim EXECUTE FUNCTION gate()";

pub(crate) fn open(url: &str) -> PostgresStore {
    PostgresStore::open(&format!("{url}?timeout=30s").parse().unwrap()).unwrap()
}

/// Starts a server that has the tables and the audit.
pub(crate) async fn start() -> Option<(Server, PostgresStore)> {
    let server = or_skip(Postgres::default().start())?;
    let store = open(&url(&server));
    store.list("", None).await.unwrap();
    query(&server, AUDIT).unwrap();
    Some((server, store))
}

/// Returns how many shortcuts and how many other statements have changed claims since the last call.
pub(crate) fn statements(server: &Server) -> String {
    let sql = "WITH taken AS (DELETE FROM audit RETURNING *)
               SELECT count(*) FILTER (WHERE is_shortcut), count(*) FILTER (WHERE NOT is_shortcut)
               FROM (SELECT DISTINCT *, statement LIKE '%-- %' AS is_shortcut FROM taken) statements";
    query(server, sql).unwrap()
}

pub(crate) async fn connect(server: &Server) -> Client {
    let (client, connection) = tokio_postgres::connect(&url(server), NoTls).await.unwrap();
    tokio::spawn(connection);
    client
}

pub(crate) async fn fresh(store: &PostgresStore, claim: &Claim) -> Result<ClaimStatus> {
    let result = Mutex::new(None);
    store.claim_fresh(std::slice::from_ref(claim), &|_, status| *result.lock().unwrap() = Some(status)).await;
    result.into_inner().unwrap().unwrap()
}

pub(crate) fn token(status: Result<ClaimStatus>) -> Token {
    match status.unwrap().state {
        State::Granted(grant) => grant.token,
        other => panic!("{other:?}"),
    }
}

pub(crate) async fn settle(store: &PostgresStore, claims: &[Claim]) {
    let leases: Vec<_> = claims.iter().map(|claim| (claim.name.clone(), claim.id)).collect();
    store.release_settled(&leases, &|_, released| assert_eq!(released.unwrap(), Release::Released)).await;
}

async fn assert_two_statements_per_batch(server: &Server, store: &PostgresStore) {
    let texts = ["NULL", "a,b", "{a}", "\"", "\\", "\\\"", "a'b", "a b", "?", "$1", "\u{1f512}"];
    let mut last = None;
    // The first round creates the rows of the names, and the last ones use prepared statements.
    for _ in 0..11 {
        let claims = texts.map(|text| Claim {
            owner: Owner { host: text.into(), tag: text.into(), pid: 7, ..Owner::default() }.into(),
            note: Note::parse(text).unwrap(),
            tokens: 3,
            ..claim(text)
        });
        store.claim_fresh(&claims, &|_, status| assert!(Some(token(status)) > last)).await;
        for claim in &claims {
            let holder = store.inspect(&claim.name).await.unwrap().holders.remove(0);
            assert_eq!((holder.id, &holder.owner, &holder.note), (claim.id, &*claim.owner, &claim.note));
            assert_eq!((holder.ttl, holder.lock_mode), (claim.ttl, claim.lock_mode));
            last = last.max(holder.token.unwrap().after(2));
        }
        settle(store, &claims).await;
    }
    assert_eq!(statements(server), "22|0");
    let left = "SELECT (SELECT count(*) FROM leasehold_claim) + (SELECT count(*) FROM leasehold_ended)";
    assert_eq!(query(server, left).unwrap(), "0");
}

#[tokio::test]
async fn batch_takes_one_statement_each_way() {
    let Some((server, store)) = start().await else { return };
    assert_two_statements_per_batch(&server, &store).await;
}

#[tokio::test]
async fn batch_takes_one_statement_each_way_behind_a_pooler() {
    let Some((server, _)) = start().await else { return };
    let Some(pooler) = or_skip(PgBouncer::start_for(&server)) else { return };
    assert_two_statements_per_batch(&server, &open(&pgbouncer::url(&pooler))).await;
}

/// Runs `meanwhile` after the statement of `request` has taken its snapshot, and before it locks any row. If the request
/// uses no such statement, it runs afterwards.
async fn race<T>(
    server: &Server,
    request: impl Future<Output = T>,
    meanwhile: impl Future<Output = ()>,
) -> T {
    let db = connect(server).await;
    db.batch_execute("SELECT pg_advisory_lock(1)").await.unwrap();
    let is_done = Cell::new(false);
    let request = request.inspect(|_| is_done.set(true));
    let other = async {
        let stopped = "SELECT 1 FROM pg_locks WHERE locktype = 'advisory' AND NOT granted";
        wait::until_async("the request stops or ends", async || {
            is_done.get() || db.query_opt(stopped, &[]).await.unwrap().is_some()
        })
        .await;
        meanwhile.await;
        db.batch_execute("SELECT pg_advisory_unlock(1)").await.unwrap();
    };
    soon("the end of the race", async { tokio::join!(request, other).0 }).await
}

#[tokio::test]
async fn statement_notices_what_happened_after_its_snapshot() {
    let Some((server, other)) = start().await else { return };
    query(&server, GATE).unwrap();
    let store = open(&url(&server));
    for has_row in [false, true] {
        let [late, cancelled] = ["taken", "cancelled"].map(|name| claim(&format!("{name}:{has_row}")));
        let [first, second] = [(); 2].map(|()| claim(late.name.as_str()));
        if has_row {
            end(&other, &claim(late.name.as_str())).await;
            end(&other, &claim(cancelled.name.as_str())).await;
        }
        // The holder has the second position, so the primary key would not stop another one.
        let take = async {
            granted(&other, &first).await;
            waits(&other, &second).await;
            end(&other, &first).await;
            let token = granted(&other, &second).await;
            renewed(&other, &second, token).await.unwrap();
        };
        let state = race(&server, fresh(&store, &late), take).await.unwrap().state;
        assert!(matches!(state, State::Waiting { .. }), "there must be one holder: {state:?}");
        let cancel = async { _ = end(&other, &cancelled).await };
        assert_eq!(race(&server, fresh(&store, &cancelled), cancel).await.unwrap().state, State::Spent);
    }
}

#[tokio::test]
async fn expired_holder_is_replaced_by_a_full_transaction() {
    let Some((server, store)) = start().await else { return };
    let dead = claim("job");
    let old = token(fresh(&store, &dead).await);
    query(&server, "UPDATE leasehold_claim SET until_at = renewed + 1").unwrap();
    assert!(token(fresh(&store, &claim("job")).await) > old);
    assert_eq!(store.claim(&dead, ClaimKind::Ordinary).await.unwrap().state, State::Spent);
}

#[tokio::test]
async fn statement_obeys_tombstones_deadlines_cooldowns_and_tokens() {
    let Some((server, other)) = start().await else { return };
    let store = open(&url(&server));
    let cancelled = claim("cancelled");
    end(&other, &cancelled).await;
    assert_eq!(fresh(&store, &cancelled).await.unwrap().state, State::Spent);
    fresh(&store, &Claim { not_after: Some(ServerTime::from_micros(1)), ..claim("late") }).await.unwrap_err();
    let cooling = claim("cooling");
    let now = granted(&other, &cooling).await;
    let mode = ReleaseMode::Closed { lasting: cooling.ttl, note: Note::NONE };
    other.release(&cooling.name, cooling.id, mode).await.unwrap();
    assert!(matches!(fresh(&store, &claim("cooling")).await.unwrap().state, State::Closed(_)));
    let ahead = Claim { seen: now.after(3_600_000_000), ..claim("ahead") };
    let high = token(fresh(&store, &ahead).await);
    assert!(Some(high) > ahead.seen);
    settle(&store, &[ahead]).await;
    assert!(token(fresh(&store, &claim("ahead")).await) > high, "the counter is ahead of the clock");
}

#[tokio::test]
async fn grant_whose_reply_is_lost_is_found_by_a_repeat() {
    let Some((server, direct)) = start().await else { return };
    let proxy = Proxy::start(server.address(), 1).unwrap();
    let store = open(&format!("postgres://{LOGIN}{}/locks", proxy.address()));
    let held = claim("job");
    store.list("", None).await.unwrap();
    proxy.fail_at_request(0, Fault::LostReply);
    assert!(fresh(&store, &held).await.unwrap_err().outcome_unknown());
    store.persist(&held).await.unwrap();
    let token = granted(&store, &held).await;
    let holders = direct.inspect(&held.name).await.unwrap().holders;
    assert_eq!(holders.iter().map(|holder| holder.token).collect::<Vec<_>>(), [Some(token)]);
    assert_eq!(end(&store, &held).await, Release::Released);
    assert_eq!(fresh(&store, &held).await.unwrap().state, State::Spent, "a late copy must be refused");
}

#[tokio::test]
async fn locked_row_delays_no_other_name() {
    let Some((server, store)) = start().await else { return };
    let db = connect(&server).await;
    let first = [claim("a"), claim("b")];
    store.claim_fresh(&first, &|_, status| _ = token(status)).await;
    let (sender, mut done) = tokio::sync::mpsc::unbounded_channel();
    let mut unblock = async || {
        assert_eq!(soon("the name that is not locked", done.recv()).await, Some(1));
        db.batch_execute("COMMIT").await.unwrap();
        assert_eq!(done.recv().await, Some(0));
    };
    db.batch_execute("BEGIN; SELECT FROM leasehold_claim WHERE name = 'a' FOR SHARE").await.unwrap();
    let leases = first.map(|claim| (claim.name, claim.id));
    let released = |index, result: Result<Release>| result.map(|_| sender.send(index).unwrap()).unwrap();
    tokio::join!(store.release_settled(&leases, &released), unblock());
    db.batch_execute("BEGIN; SELECT FROM leasehold_name WHERE name = 'a' FOR UPDATE").await.unwrap();
    let claimed = |index, result: Result<ClaimStatus>| result.map(|_| sender.send(index).unwrap()).unwrap();
    let second = [claim("a"), claim("b")];
    tokio::join!(store.claim_fresh(&second, &claimed), unblock());
}

#[tokio::test]
async fn settled_release_notices_a_waiter_that_came_after_its_snapshot() {
    let Some((server, other)) = start().await else { return };
    let store = open(&url(&server));
    let held = [claim("job")];
    token(fresh(&store, &held[0]).await);
    // The statement calls a policy's function as it reads the row of the name, before it locks any.
    let gate = "CREATE FUNCTION gate() RETURNS boolean LANGUAGE plpgsql AS $$ BEGIN
                    IF current_query() LIKE '%unnest%' THEN PERFORM pg_advisory_xact_lock_shared(1); END IF;
                    RETURN true; END $$;
                CREATE POLICY gate ON leasehold_name USING (gate());
                ALTER TABLE leasehold_name ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY";
    query(&server, gate).unwrap();
    race(&server, settle(&store, &held), async { drop(waits(&other, &claim("job")).await) }).await;
    let tombstones = query(&server, "SELECT count(*) FROM leasehold_ended").unwrap();
    assert_eq!(tombstones, "1", "the statement has not seen the waiter, and must decline");
}

#[tokio::test]
async fn refused_statement_is_replaced_by_full_transactions() {
    let Some((server, store)) = start().await else { return };
    let refuse =
        GATE.replace("PERFORM pg_advisory_xact_lock_shared(1)", "PERFORM nextval('refusals'); RAISE 'no'");
    query(&server, &format!("CREATE SEQUENCE refusals; GRANT ALL ON refusals TO locks; {refuse}")).unwrap();
    for held in [[claim("job")], [claim("job")]] {
        token(fresh(&store, &held[0]).await);
        settle(&store, &held).await;
    }
    assert_eq!(
        query(&server, "SELECT nextval('refusals')").unwrap(),
        "2",
        "the statement is tried only once"
    );
}
