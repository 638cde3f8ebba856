//! ShedLock compatibility: ShedLock's own statements and this store exclude each other on a shared table.

use std::sync::Arc;
use std::time::Duration;

use leasehold_conformance::direct::{claim, end, granted, renewed, soon, waits};
use leasehold_core::{
    Claim, ClaimKind, Code, Doctor as _, Health, LockMode, Note, QueuePolicy, Release, ReleaseMode, Renewal,
    State, Store as _,
};
use leasehold_postgres::PostgresStore;
use leasehold_testbed::servers::postgres::{Postgres, query, url};
use leasehold_testbed::servers::{Server, or_skip};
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
struct ShedLockClient(Client);

impl ShedLockClient {
    async fn execute(&self, sql: &str) -> bool {
        self.0.execute(sql, &[&"job", &"here"]).await.unwrap() == 1
    }
}

async fn start() -> Option<(Server, PostgresStore, ShedLockClient)> {
    let server = or_skip(Postgres::default().start())?;
    let (client, connection) = tokio_postgres::connect(&url(&server), NoTls).await.unwrap();
    tokio::spawn(connection);
    // The stored times must not depend on the session's time zone.
    client.batch_execute(&format!("SET TIME ZONE 'Asia/Tokyo'; {TABLE}")).await.unwrap();
    let store = open(&server);
    Some((server, store, ShedLockClient(client)))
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
async fn our_lease_blocks_shedlock_until_release() {
    let Some((_server, store, shedlock)) = start().await else { return };
    let held = ours();
    let token = granted(&store, &held).await;
    assert!(
        !shedlock.execute(LOCK).await && !shedlock.execute(UNLOCK).await && !shedlock.execute(EXTEND).await
    );
    assert!(matches!(renewed(&store, &held, token).await.unwrap(), Renewal::Kept { .. }));
    assert!(!shedlock.execute(LOCK).await);
    assert_eq!(end(&store, &held).await, Release::Released);
    assert!(shedlock.execute(LOCK).await && shedlock.execute(UNLOCK).await);
    let one = ours();
    let two = ours();
    let [one, two] = [one, two].map(|claim| Claim { lock_mode: LockMode::SHARED, ..claim });
    granted(&store, &one).await;
    granted(&store, &two).await;
    end(&store, &one).await;
    assert!(!shedlock.execute(LOCK).await, "one reader still holds the lock");
    let note = Note::NONE;
    let cooldown = ReleaseMode::Closed { lasting: Duration::from_secs(1), note };
    store.release(&two.name, two.id, cooldown).await.unwrap();
    assert!(!shedlock.execute(LOCK).await, "the lock is in cooldown");
    soon("the cooldown ends", async { while !shedlock.execute(LOCK).await {} }).await;
}

#[tokio::test]
async fn shedlock_acquires_after_our_lease_expires() {
    let Some((_server, store, shedlock)) = start().await else { return };
    let held = Claim { ttl: Duration::from_secs(1), ..ours() };
    let token = granted(&store, &held).await;
    soon("the lease expires", async { while !shedlock.execute(LOCK).await {} }).await;
    assert_eq!(renewed(&store, &held, token).await.unwrap(), Renewal::Lost);
}

#[tokio::test]
async fn shedlock_holder_blocks_us_is_shown_and_can_be_broken() {
    let Some((server, store, shedlock)) = start().await else { return };
    assert!(shedlock.execute(LOCK).await);
    let waiting = ours();
    waits(&store, &waiting).await;
    let seen = store.inspect(&waiting.name).await.unwrap();
    assert_eq!((&*seen.holders[0].owner.host, &*seen.holders[0].owner.program), ("here", "ShedLock"));
    assert!(seen.holders[0].left > Duration::from_secs(15));
    assert!(shedlock.execute(EXTEND).await, "waiting must not change the row");
    let tried =
        store.claim(&Claim { queue_policy: QueuePolicy::Now, ..ours() }, ClaimKind::Ordinary).await.unwrap();
    assert!(matches!(tried.state, State::Waiting { .. }));
    let turn = async {
        loop {
            let status = store.claim(&waiting, ClaimKind::Ordinary).await.unwrap();
            if matches!(status.state, State::Granted(_)) {
                return;
            }
            let changed = store.changed(&waiting.name, &status.cursor);
            drop(tokio::time::timeout(Duration::from_secs(1), changed).await);
        }
    };
    let unlock = async { assert!(shedlock.execute(UNLOCK).await) };
    soon("the waiter is granted by polling", async { tokio::join!(turn, unlock) }).await;
    end(&store, &waiting).await;
    assert!(shedlock.execute(LOCK).await);
    let stuck = store.inspect(&waiting.name).await.unwrap().holders.remove(0);
    assert_eq!(store.release(&waiting.name, stuck.id, ReleaseMode::Open).await.unwrap(), Release::Released);
    granted(&store, &ours()).await;
    assert_eq!(query(&server, "SELECT count(*) FROM shedlock").unwrap(), "1");
}

#[tokio::test]
async fn exclusion_holds_under_mixed_contention() {
    let Some((server, _, shedlock)) = start().await else { return };
    query(
        &server,
        "CREATE TABLE work (busy int, done int); INSERT INTO work VALUES (0, 0); GRANT ALL ON work TO locks",
    )
    .unwrap();
    // The work uses two transactions, so an overlapping holder would see `busy` set.
    let work = async |db: &Client| {
        assert_eq!(
            db.execute("UPDATE work SET busy = busy + 1 WHERE busy = 0", &[]).await.unwrap(),
            1,
            "two holders at once"
        );
        db.execute("UPDATE work SET busy = busy - 1, done = done + 1", &[]).await.unwrap();
    };
    let theirs = async {
        for _ in 0..16 {
            while !shedlock.execute(LOCK).await {
                tokio::time::sleep(Duration::from_millis(3)).await;
            }
            work(&shedlock.0).await;
            assert!(shedlock.execute(UNLOCK).await);
        }
    };
    let us = async || {
        let store = open(&server);
        let (db, connection) = tokio_postgres::connect(&url(&server), NoTls).await.unwrap();
        tokio::spawn(connection);
        for _ in 0..8 {
            let claim = ours();
            loop {
                let status = store.claim(&claim, ClaimKind::Ordinary).await.unwrap();
                if matches!(status.state, State::Granted(_)) {
                    break;
                }
                let changed = store.changed(&claim.name, &status.cursor);
                drop(tokio::time::timeout(Duration::from_secs(1), changed).await);
            }
            work(&db).await;
            end(&store, &claim).await;
        }
    };
    soon("all clients finish", async { tokio::join!(theirs, us(), us()) }).await;
    assert_eq!(query(&server, "SELECT busy, done FROM work").unwrap(), "0|32");
}

#[tokio::test]
async fn missing_shedlock_table_is_explained() {
    let Some(server) = or_skip(Postgres::default().start()) else { return };
    let error = open(&server).claim(&ours(), ClaimKind::Ordinary).await.unwrap_err();
    assert!(error.help().unwrap().contains("layout=shedlock"), "{error}");
}

#[tokio::test]
async fn shedlock_holder_with_local_time_is_refused_until_it_is_broken() {
    let Some((_server, store, shedlock)) = start().await else { return };
    let held = ours();
    let token = granted(&store, &held).await;
    assert!(shedlock.execute(&LOCK.replace("'utc'", "'Asia/Tokyo'")).await, "it sees our lease as expired");
    assert_eq!(renewed(&store, &held, token).await.unwrap(), Renewal::Lost);
    end(&store, &held).await;
    for error in [
        store.claim(&ours(), ClaimKind::Ordinary).await.unwrap_err(),
        store.claim_all(&[ours()]).await.unwrap_err(),
    ] {
        assert!(error.to_string().contains("minutes ahead of the database's clock"), "{error}");
    }
    let stuck = store.inspect(&held.name).await.unwrap().holders.remove(0);
    assert_eq!(store.release(&held.name, stuck.id, ReleaseMode::Open).await.unwrap(), Release::Released);
    granted(&store, &ours()).await;
}

#[tokio::test]
async fn shedlock_holder_whose_clock_drifts_is_an_ordinary_holder() {
    let Some((_server, store, shedlock)) = start().await else { return };
    let drifting = LOCK.replace("CURRENT_TIMESTAMP", "CURRENT_TIMESTAMP + interval '4 min'");
    assert!(shedlock.execute(&drifting).await);
    waits(&store, &ours()).await;
}

#[tokio::test]
async fn a_job_that_is_disabled_by_hand_stays_disabled_until_it_is_broken() {
    let Some((_server, store, shedlock)) = start().await else { return };
    let disable = async |until: &str| {
        shedlock.0.batch_execute(&format!("UPDATE shedlock SET lock_until = {until}")).await.unwrap();
    };
    for until in ["timezone('utc', now()) + interval '1 h'", "'9999-12-31'", "'infinity'"] {
        for is_running in [false, true] {
            let held = ours();
            let token = granted(&store, &held).await;
            if is_running {
                disable(until).await;
                assert!(matches!(renewed(&store, &held, token).await.unwrap(), Renewal::Kept { .. }));
            }
            assert_eq!(end(&store, &held).await, Release::Released);
            if !is_running {
                disable(until).await;
            }
            let tried = store
                .claim(&Claim { queue_policy: QueuePolicy::Now, ..ours() }, ClaimKind::Ordinary)
                .await
                .unwrap();
            assert!(matches!(tried.state, State::Waiting { .. }) && !shedlock.execute(LOCK).await, "{until}");
            let row = store.inspect(&held.name).await.unwrap().holders.remove(0);
            assert_eq!(
                store.release(&held.name, row.id, ReleaseMode::Open).await.unwrap(),
                Release::Released
            );
        }
    }
    disable("'-infinity'").await;
    granted(&store, &ours()).await;
}

#[tokio::test]
async fn list_includes_shedlock_holders() {
    let Some((_server, store, shedlock)) = start().await else { return };
    let first = claim("Zebra");
    let last = claim("kite");
    granted(&store, &first).await;
    granted(&store, &last).await;
    assert!(shedlock.execute(LOCK).await);
    let job = ours().name;
    assert_eq!(store.list("", None).await.unwrap(), [first.name.clone(), job.clone(), last.name.clone()]);
    assert_eq!(store.list("", Some(&job)).await.unwrap(), std::slice::from_ref(&last.name));
    assert_eq!(store.list("j", None).await.unwrap(), [job]);
    assert!(shedlock.execute(UNLOCK).await);
    assert_eq!(store.list("", None).await.unwrap(), [first.name, last.name]);
}

#[tokio::test]
async fn timestamptz_columns_are_refused_outside_utc_until_they_are_converted() {
    let Some((server, _, shedlock)) = start().await else { return };
    let execute = async |sql: &str| shedlock.0.batch_execute(sql).await.unwrap();
    let finding = async |store: &PostgresStore| {
        store.checkup().await.into_iter().find(|check| check.name == "shedlock").unwrap().health
    };
    for zone in ["UTC", "Europe/Berlin", "America/New_York", "Europe/London"] {
        let convert = |to: &str| {
            format!(
                "ALTER TABLE shedlock ALTER lock_until TYPE {to} USING lock_until AT TIME ZONE '{zone}',
                                      ALTER locked_at TYPE {to} USING locked_at AT TIME ZONE '{zone}'"
            )
        };
        execute(&format!("ALTER DATABASE locks SET TimeZone = '{zone}'; SET TIME ZONE '{zone}'")).await;
        execute(&convert("timestamptz")).await;
        let store = open(&server);
        assert!(shedlock.execute(LOCK).await, "{zone}");
        let tried = || Claim { queue_policy: QueuePolicy::Now, ..ours() };
        match store.claim(&tried(), ClaimKind::Ordinary).await {
            Ok(status) => assert!(zone == "UTC" && matches!(status.state, State::Waiting { .. }), "{zone}"),
            Err(error) => assert!(zone != "UTC" && error.code() == Code::TIME_ZONE, "{zone}: {error}"),
        }
        assert_eq!(finding(&store).await, Health::Warning);

        execute(&convert("timestamp")).await;
        assert!(
            matches!(store.claim(&tried(), ClaimKind::Ordinary).await.unwrap().state, State::Waiting { .. }),
            "{zone}"
        );
        assert!(shedlock.execute(UNLOCK).await);
        let held = ours();
        granted(&store, &held).await;
        assert!(!shedlock.execute(LOCK).await, "{zone}");
        end(&store, &held).await;
        assert_eq!(finding(&store).await, Health::Ok);
    }
}

#[tokio::test]
async fn a_lease_is_lost_if_its_row_is_ended_by_hand_and_taken() {
    let Some((_server, store, shedlock)) = start().await else { return };
    let held = ours();
    let token = granted(&store, &held).await;
    shedlock.0.batch_execute("UPDATE shedlock SET lock_until = '2000-01-01'").await.unwrap();
    assert!(shedlock.execute(LOCK).await);
    assert_eq!(renewed(&store, &held, token).await.unwrap(), Renewal::Lost);
}
