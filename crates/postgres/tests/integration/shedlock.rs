//! ShedLock compatibility: ShedLock's own statements and this store exclude each other on a shared table.

use std::sync::Arc;
use std::time::Duration;

use leasehold_conformance::by_hand::{claim, end, granted, renewed, soon, waits};
use leasehold_core::{Claim, LockMode, Note, QueuePolicy, Release, ReleaseMode, Renewal, State, Store as _};
use leasehold_harness::servers::postgres::{Postgres, ask, url};
use leasehold_harness::servers::{Server, there};
use leasehold_postgres::PostgresStore;
use tokio_postgres::{Client, NoTls};

const TABLE: &str =
    "CREATE TABLE shedlock (name VARCHAR(64) NOT NULL PRIMARY KEY, lock_until TIMESTAMP NOT NULL,
                     locked_at TIMESTAMP NOT NULL, locked_by VARCHAR(255) NOT NULL)";
/// Takes a free lock for 30 s by the server's clock. Affects one row on success.
const LOCK: &str = "INSERT INTO shedlock (name, lock_until, locked_at, locked_by)
    VALUES ($1, timezone('utc', CURRENT_TIMESTAMP) + interval '30 s', timezone('utc', CURRENT_TIMESTAMP), $2)
    ON CONFLICT (name) DO UPDATE
    SET lock_until = excluded.lock_until, locked_at = excluded.locked_at, locked_by = excluded.locked_by
    WHERE shedlock.name = $1 AND shedlock.lock_until <= timezone('utc', CURRENT_TIMESTAMP)";
const EXTEND: &str = "UPDATE shedlock SET lock_until = timezone('utc', CURRENT_TIMESTAMP) + interval '40 s'
    WHERE name = $1 AND locked_by = $2 AND lock_until > timezone('utc', CURRENT_TIMESTAMP)";
const UNLOCK: &str = "UPDATE shedlock SET lock_until = timezone('utc', CURRENT_TIMESTAMP)
    WHERE name = $1 AND locked_by = $2";

/// A simulated ShedLock client with the same host name as our claims.
struct Shed(Client);

impl Shed {
    async fn does(&self, words: &str) -> bool {
        self.0.execute(words, &[&"job", &"here"]).await.unwrap() == 1
    }
}

async fn start() -> Option<(Server, PostgresStore, Shed)> {
    let server = there(Postgres::default().start())?;
    let (client, connection) = tokio_postgres::connect(&url(&server), NoTls).await.unwrap();
    tokio::spawn(connection);
    // The stored times must not depend on the session's time zone.
    client.batch_execute(&format!("SET TIME ZONE 'Asia/Tokyo'; {TABLE}")).await.unwrap();
    let store = open(&server);
    Some((server, store, Shed(client)))
}

fn open(server: &Server) -> PostgresStore {
    PostgresStore::open(&format!("{}?layout=shedlock&timeout=10s", url(server)).parse().unwrap()).unwrap()
}

fn ours() -> Claim {
    let mut ours = claim("job");
    "here".clone_into(&mut Arc::make_mut(&mut ours.owner).host);
    ours
}

#[tokio::test]
async fn what_we_hold_it_finds_locked_until_we_let_go() {
    let Some((_server, store, shed)) = start().await else { return };
    let held = ours();
    let token = granted(&store, &held).await;
    assert!(!shed.does(LOCK).await && !shed.does(UNLOCK).await && !shed.does(EXTEND).await);
    assert!(matches!(renewed(&store, &held, token).await.unwrap(), Renewal::Kept { .. }));
    assert!(!shed.does(LOCK).await);
    assert_eq!(end(&store, &held).await, Release::Released);
    assert!(shed.does(LOCK).await && shed.does(UNLOCK).await);
    let (one, two) = (ours(), ours());
    let [one, two] = [one, two].map(|claim| Claim { share: LockMode::SHARED, ..claim });
    granted(&store, &one).await;
    granted(&store, &two).await;
    end(&store, &one).await;
    assert!(!shed.does(LOCK).await, "one still reads");
    let note = Note::NONE;
    let shut = ReleaseMode::Closed { lasting: Duration::from_secs(1), note };
    store.release(&two.name, two.id, shut).await.unwrap();
    assert!(!shed.does(LOCK).await, "it is kept shut");
    soon("it opens", async { while !shed.does(LOCK).await {} }).await;
}

#[tokio::test]
async fn what_a_dead_holder_of_ours_had_it_gets_when_the_lease_is_over_and_that_is_lost() {
    let Some((_server, store, shed)) = start().await else { return };
    let held = Claim { ttl: Duration::from_secs(1), ..ours() };
    let token = granted(&store, &held).await;
    soon("it has run out", async { while !shed.does(LOCK).await {} }).await;
    assert_eq!(renewed(&store, &held, token).await.unwrap(), Renewal::Lost);
}

#[tokio::test]
async fn what_it_holds_we_wait_for_show_and_can_end() {
    let Some((server, store, shed)) = start().await else { return };
    assert!(shed.does(LOCK).await);
    let waiting = ours();
    waits(&store, &waiting).await;
    let seen = store.inspect(&waiting.name).await.unwrap();
    assert_eq!((&*seen.holders[0].owner.host, &*seen.holders[0].owner.program), ("here", "ShedLock"));
    assert!(seen.holders[0].left > Duration::from_secs(15));
    assert!(shed.does(EXTEND).await, "our wait has not touched it");
    let tried = store.claim(&Claim { turn: QueuePolicy::Now, ..ours() }).await.unwrap();
    assert!(matches!(tried.state, State::Waiting { .. }));
    let turn = async {
        loop {
            let standing = store.claim(&waiting).await.unwrap();
            if matches!(standing.state, State::Granted(_)) {
                return;
            }
            let changed = store.changed(&waiting.name, &standing.cursor);
            drop(tokio::time::timeout(Duration::from_secs(1), changed).await);
        }
    };
    let unlock = async { assert!(shed.does(UNLOCK).await) };
    soon("its turn, which nobody tells it", async { tokio::join!(turn, unlock) }).await;
    end(&store, &waiting).await;
    assert!(shed.does(LOCK).await);
    let stuck = store.inspect(&waiting.name).await.unwrap().holders.remove(0);
    assert_eq!(store.release(&waiting.name, stuck.id, ReleaseMode::Open).await.unwrap(), Release::Released);
    granted(&store, &ours()).await;
    assert_eq!(ask(&server, "SELECT count(*) FROM shedlock").unwrap(), "1");
}

#[tokio::test]
async fn of_many_on_both_sides_one_works_at_a_time() {
    let Some((server, _, shed)) = start().await else { return };
    ask(
        &server,
        "CREATE TABLE work (busy int, done int); INSERT INTO work VALUES (0, 0); GRANT ALL ON work TO locks",
    )
    .unwrap();
    // The work uses two transactions, so an overlapping holder would see `busy` set.
    let work = async |db: &Client| {
        assert_eq!(
            db.execute("UPDATE work SET busy = busy + 1 WHERE busy = 0", &[]).await.unwrap(),
            1,
            "two at once"
        );
        db.execute("UPDATE work SET busy = busy - 1, done = done + 1", &[]).await.unwrap();
    };
    let theirs = async {
        for _ in 0..16 {
            while !shed.does(LOCK).await {
                tokio::time::sleep(Duration::from_millis(3)).await;
            }
            work(&shed.0).await;
            assert!(shed.does(UNLOCK).await);
        }
    };
    let us = async || {
        let store = open(&server);
        let (db, connection) = tokio_postgres::connect(&url(&server), NoTls).await.unwrap();
        tokio::spawn(connection);
        for _ in 0..8 {
            let claim = ours();
            loop {
                let standing = store.claim(&claim).await.unwrap();
                if matches!(standing.state, State::Granted(_)) {
                    break;
                }
                let changed = store.changed(&claim.name, &standing.cursor);
                drop(tokio::time::timeout(Duration::from_secs(1), changed).await);
            }
            work(&db).await;
            end(&store, &claim).await;
        }
    };
    soon("all have worked", async { tokio::join!(theirs, us(), us()) }).await;
    assert_eq!(ask(&server, "SELECT busy, done FROM work").unwrap(), "0|32");
}

#[tokio::test]
async fn without_its_table_the_error_says_so() {
    let Some(server) = there(Postgres::default().start()) else { return };
    let error = open(&server).claim(&ours()).await.unwrap_err();
    assert!(error.help().unwrap().contains("layout=shedlock"), "{error}");
}
