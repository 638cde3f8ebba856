//! ShedLock compatibility: ShedLock's own statements and this store exclude each other on a shared table.

use std::sync::Arc;
use std::time::Duration;

use leasehold_conformance::direct::{claim, end, granted, renewed, soon, waits};
use leasehold_core::{
    Claim, ClaimKind, Doctor as _, Health, QueuePolicy, Release, ReleaseMode, Renewal, State, Store as _,
};
use leasehold_mysql::MySqlStore;
use leasehold_testbed::servers::mysql::{Flavor, Mysqld, query, url};
use leasehold_testbed::servers::{Server, or_skip};
use sqlx::{Connection as _, MySqlConnection};

const TABLE: &str = "CREATE TABLE shedlock (name VARCHAR(64) NOT NULL, lock_until TIMESTAMP(3) NOT NULL,
    locked_at TIMESTAMP(3) NOT NULL DEFAULT CURRENT_TIMESTAMP(3), locked_by VARCHAR(255) NOT NULL, PRIMARY KEY (name))";
/// Takes the lock for 30 s by the server's clock. `INSERT_LOCK` inserts a new row and `UPDATE_LOCK` updates an existing
/// one.
const INSERT_LOCK: &str = "INSERT IGNORE INTO shedlock (name, lock_until, locked_at, locked_by)
    VALUES ('job', TIMESTAMPADD(MICROSECOND, 30000000, UTC_TIMESTAMP(3)), UTC_TIMESTAMP(3), 'here')";
const UPDATE_LOCK: &str =
    "UPDATE shedlock SET lock_until = TIMESTAMPADD(MICROSECOND, 30000000, UTC_TIMESTAMP(3)),
    locked_at = UTC_TIMESTAMP(3), locked_by = 'here' WHERE name = 'job' AND lock_until <= UTC_TIMESTAMP(3)";
const UNLOCK: &str =
    "UPDATE shedlock SET lock_until = UTC_TIMESTAMP(3) WHERE name = 'job' AND locked_by = 'here'";

/// A simulated ShedLock client with the same host name as our claims.
struct ShedLockClient(MySqlConnection);

impl ShedLockClient {
    async fn execute(&mut self, sql: &'static str) -> bool {
        sqlx::raw_sql(sql).execute(&mut self.0).await.unwrap().rows_affected() == 1
    }

    async fn try_lock(&mut self) -> bool {
        self.execute(INSERT_LOCK).await || self.execute(UPDATE_LOCK).await
    }
}

async fn start(flavor: Flavor) -> Option<(Server, MySqlStore, ShedLockClient)> {
    let server = or_skip(Mysqld::new(flavor).line("default-time-zone = '+09:00'").start())?;
    query(&server, TABLE).unwrap();
    // Keep the server's time zone, as a JDBC driver does.
    let options = url(&server).parse::<sqlx::mysql::MySqlConnectOptions>().unwrap().timezone(None);
    let shedlock = ShedLockClient(MySqlConnection::connect_with(&options).await.unwrap());
    let store = format!("{}?layout=shedlock&timeout=10s", url(&server)).parse().unwrap();
    Some((server, MySqlStore::open(&store).unwrap(), shedlock))
}

fn ours(name: &str) -> Claim {
    let mut ours = claim(name);
    "here".clone_into(&mut Arc::make_mut(&mut ours.owner).host);
    ours
}

async fn our_lease_blocks_shedlock_until_release_or_expiry(flavor: Flavor) {
    let Some((_server, store, mut shedlock)) = start(flavor).await else { return };
    let held = ours("job");
    let token = granted(&store, &held).await;
    assert!(!shedlock.try_lock().await && !shedlock.execute(UNLOCK).await);
    assert!(matches!(renewed(&store, &held, token).await.unwrap(), Renewal::Kept { .. }));
    assert!(!shedlock.try_lock().await);
    assert_eq!(end(&store, &held).await, Release::Released);
    assert!(shedlock.try_lock().await && shedlock.execute(UNLOCK).await);
    let dying = Claim { ttl: Duration::from_secs(1), ..ours("job") };
    let token = granted(&store, &dying).await;
    soon("the lease expires", async { while !shedlock.try_lock().await {} }).await;
    assert_eq!(renewed(&store, &dying, token).await.unwrap(), Renewal::Lost);
}

async fn list_includes_shedlock_holders(flavor: Flavor) {
    let Some((_server, store, mut shedlock)) = start(flavor).await else { return };
    let first = claim("Zebra");
    let last = claim("kite");
    granted(&store, &first).await;
    granted(&store, &last).await;
    assert!(shedlock.try_lock().await);
    let job = ours("job").name;
    assert_eq!(store.list("", None).await.unwrap(), [first.name.clone(), job.clone(), last.name.clone()]);
    assert_eq!(store.list("", Some(&job)).await.unwrap(), std::slice::from_ref(&last.name));
    assert_eq!(store.list("j", None).await.unwrap(), [job]);
    assert!(shedlock.execute(UNLOCK).await);
    // The row may have been rounded up to a millisecond.
    soon("the release", async { while store.list("j", None).await.unwrap().len() == 1 {} }).await;
    assert_eq!(store.list("", None).await.unwrap(), [first.name, last.name]);
}

async fn shedlock_holder_blocks_us_and_is_shown(flavor: Flavor) {
    let Some((server, store, mut shedlock)) = start(flavor).await else { return };
    assert!(shedlock.try_lock().await);
    let waiting = ours("job");
    waits(&store, &waiting).await;
    let seen = store.inspect(&waiting.name).await.unwrap();
    assert_eq!((&*seen.holders[0].owner.host, &*seen.holders[0].owner.program), ("here", "ShedLock"));
    assert!(
        seen.holders[0].left > Duration::from_secs(15) && seen.holders[0].left <= Duration::from_secs(30)
    );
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
    assert!(!shedlock.try_lock().await);
    // ShedLock's table compares names case-insensitively.
    waits(&store, &ours("JOB")).await;
    end(&store, &waiting).await;
    granted(&store, &ours("JOB")).await;
    assert!(!shedlock.try_lock().await);
    let tried = store.release(&waiting.name, waiting.id, ReleaseMode::Open).await.unwrap();
    assert_eq!(tried, Release::NotHeld);
    assert!(!shedlock.try_lock().await, "the other lock must stay held");
    assert_eq!(query(&server, "SELECT count(*) FROM shedlock").unwrap(), "1");
}

async fn a_job_that_is_disabled_by_hand_stays_disabled_until_it_is_broken(flavor: Flavor) {
    let Some((server, store, mut shedlock)) = start(flavor).await else { return };
    for (column, until) in [("TIMESTAMP(3)", "'2037-01-01'"), ("DATETIME(3)", "'9999-12-31 23:59:59'")] {
        query(&server, &format!("ALTER TABLE shedlock MODIFY lock_until {column} NOT NULL")).unwrap();
        let disable = || query(&server, &format!("UPDATE shedlock SET lock_until = {until}")).unwrap();
        for is_running in [false, true] {
            let held = ours("job");
            let token = granted(&store, &held).await;
            if is_running {
                disable();
                assert!(matches!(renewed(&store, &held, token).await.unwrap(), Renewal::Kept { .. }));
            }
            assert_eq!(end(&store, &held).await, Release::Released);
            if !is_running {
                disable();
            }
            let tried = store
                .claim(&Claim { queue_policy: QueuePolicy::Now, ..ours("job") }, ClaimKind::Ordinary)
                .await
                .unwrap();
            assert!(matches!(tried.state, State::Waiting { .. }) && !shedlock.try_lock().await, "{until}");
            let row = store.inspect(&held.name).await.unwrap().holders.remove(0);
            assert_eq!(
                store.release(&held.name, row.id, ReleaseMode::Open).await.unwrap(),
                Release::Released
            );
        }
    }
}

async fn datetime_columns_exclude_a_session_in_any_time_zone(flavor: Flavor) {
    let Some((server, store, mut shedlock)) = start(flavor).await else { return };
    let finding = async || store.checkup().await.into_iter().find(|check| check.name == "shedlock").unwrap();
    let before = finding().await;
    assert!(before.health == Health::Unknown && before.says.contains("(+09:00)"), "{before:?}");
    let convert =
        "ALTER TABLE shedlock MODIFY lock_until DATETIME(3) NOT NULL, MODIFY locked_at DATETIME(3) NOT NULL";
    query(&server, convert).unwrap();
    assert_eq!(finding().await.health, Health::Ok);
    for zone in ["SET time_zone = '-05:00'", "SET time_zone = '+13:00'"] {
        shedlock.execute(zone).await;
        let held = ours("job");
        granted(&store, &held).await;
        assert!(!shedlock.try_lock().await, "{zone}");
        end(&store, &held).await;
        soon("ShedLock's turn", async { while !shedlock.try_lock().await {} }).await;
        let tried = store
            .claim(&Claim { queue_policy: QueuePolicy::Now, ..ours("job") }, ClaimKind::Ordinary)
            .await
            .unwrap();
        assert!(matches!(tried.state, State::Waiting { .. }), "{zone}");
        assert!(shedlock.execute(UNLOCK).await);
    }
}

on_both_servers!(
    a_job_that_is_disabled_by_hand_stays_disabled_until_it_is_broken,
    datetime_columns_exclude_a_session_in_any_time_zone,
    our_lease_blocks_shedlock_until_release_or_expiry,
    list_includes_shedlock_holders,
    shedlock_holder_blocks_us_and_is_shown,
);
