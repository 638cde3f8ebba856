//! ShedLock compatibility: ShedLock's own statements and this store exclude each other on a shared table.

use std::sync::Arc;
use std::time::Duration;

use leasehold_conformance::by_hand::{claim, end, granted, renewed, soon, waits};
use leasehold_core::{Claim, Release, ReleaseMode, Renewal, State, Store as _};
use leasehold_harness::servers::mysql::{Flavor, Mysqld, ask, url};
use leasehold_harness::servers::{Server, there};
use leasehold_mysql::MySqlStore;
use sqlx::{Connection as _, MySqlConnection};

const TABLE: &str = "CREATE TABLE shedlock (name VARCHAR(64) NOT NULL, lock_until TIMESTAMP(3) NOT NULL,
    locked_at TIMESTAMP(3) NOT NULL DEFAULT CURRENT_TIMESTAMP(3), locked_by VARCHAR(255) NOT NULL, PRIMARY KEY (name))";
/// Takes the lock for 30 s by the server's clock. `FIRST` inserts a new row and `AGAIN` updates an existing
/// one.
const FIRST: &str = "INSERT IGNORE INTO shedlock (name, lock_until, locked_at, locked_by)
    VALUES ('job', TIMESTAMPADD(MICROSECOND, 30000000, UTC_TIMESTAMP(3)), UTC_TIMESTAMP(3), 'here')";
const AGAIN: &str = "UPDATE shedlock SET lock_until = TIMESTAMPADD(MICROSECOND, 30000000, UTC_TIMESTAMP(3)),
    locked_at = UTC_TIMESTAMP(3), locked_by = 'here' WHERE name = 'job' AND lock_until <= UTC_TIMESTAMP(3)";
const UNLOCK: &str =
    "UPDATE shedlock SET lock_until = UTC_TIMESTAMP(3) WHERE name = 'job' AND locked_by = 'here'";

/// A simulated ShedLock client with the same host name as our claims.
struct Shed(MySqlConnection);

impl Shed {
    async fn does(&mut self, words: &'static str) -> bool {
        sqlx::raw_sql(words).execute(&mut self.0).await.unwrap().rows_affected() == 1
    }

    async fn locks(&mut self) -> bool {
        self.does(FIRST).await || self.does(AGAIN).await
    }
}

async fn start(flavor: Flavor) -> Option<(Server, MySqlStore, Shed)> {
    let server = there(Mysqld::new(flavor).line("default-time-zone = '+09:00'").start())?;
    ask(&server, TABLE).unwrap();
    // Keep the server's time zone, as a JDBC driver does.
    let options = url(&server).parse::<sqlx::mysql::MySqlConnectOptions>().unwrap().timezone(None);
    let shed = Shed(MySqlConnection::connect_with(&options).await.unwrap());
    let store = format!("{}?layout=shedlock&timeout=10s", url(&server)).parse().unwrap();
    Some((server, MySqlStore::open(&store).unwrap(), shed))
}

fn ours(name: &str) -> Claim {
    let mut ours = claim(name);
    "here".clone_into(&mut Arc::make_mut(&mut ours.owner).host);
    ours
}

async fn what_we_hold_it_finds_locked_until_we_let_go_or_die(flavor: Flavor) {
    let Some((_server, store, mut shed)) = start(flavor).await else { return };
    let held = ours("job");
    let token = granted(&store, &held).await;
    assert!(!shed.locks().await && !shed.does(UNLOCK).await);
    assert!(matches!(renewed(&store, &held, token).await.unwrap(), Renewal::Kept { .. }));
    assert!(!shed.locks().await);
    assert_eq!(end(&store, &held).await, Release::Released);
    assert!(shed.locks().await && shed.does(UNLOCK).await);
    let dying = Claim { ttl: Duration::from_secs(1), ..ours("job") };
    let token = granted(&store, &dying).await;
    soon("it has run out", async { while !shed.locks().await {} }).await;
    assert_eq!(renewed(&store, &dying, token).await.unwrap(), Renewal::Lost);
}

async fn what_it_holds_we_wait_for_and_show(flavor: Flavor) {
    let Some((server, store, mut shed)) = start(flavor).await else { return };
    assert!(shed.locks().await);
    let waiting = ours("job");
    waits(&store, &waiting).await;
    let seen = store.inspect(&waiting.name).await.unwrap();
    assert_eq!((&*seen.holders[0].owner.host, &*seen.holders[0].owner.program), ("here", "ShedLock"));
    assert!(
        seen.holders[0].left > Duration::from_secs(15) && seen.holders[0].left <= Duration::from_secs(30)
    );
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
    assert!(!shed.locks().await);
    // ShedLock's table compares names case-insensitively.
    waits(&store, &ours("JOB")).await;
    end(&store, &waiting).await;
    granted(&store, &ours("JOB")).await;
    assert!(!shed.locks().await);
    let tried = store.release(&waiting.name, waiting.id, ReleaseMode::Open).await.unwrap();
    assert_eq!(tried, Release::NotHeld);
    assert!(!shed.locks().await, "nor has that set the other one free");
    assert_eq!(ask(&server, "SELECT count(*) FROM shedlock").unwrap(), "1");
}

on_both_servers!(what_we_hold_it_finds_locked_until_we_let_go_or_die, what_it_holds_we_wait_for_and_show,);
