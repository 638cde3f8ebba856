//! Clients with different schema versions on one file, and which writes wait for the disk.

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{
    Claim, ClaimId, ClaimKind, Clock, Code, LockDelay, LockMode, LockName, Note, Op, QueuePolicy,
    ReleaseMode, Renew, Renewal, State, Store, StoreUrl,
};

use super::SqliteStore;
use crate::schema::{Migration, Schema};

const FIRST: Migration = Migration { sql: include_str!("../schema.sql"), compatible: 1 };
/// A compatible migration: it adds a column that older clients ignore.
const ADDITIVE: Schema = Schema(&[
    FIRST,
    Migration { sql: "ALTER TABLE member ADD COLUMN colour TEXT NOT NULL DEFAULT 'red'", compatible: 1 },
]);
/// A migration that older clients would misread.
const BREAKING: Schema =
    Schema(&[FIRST, Migration { sql: "ALTER TABLE member RENAME COLUMN until TO till", compatible: 2 }]);

fn url(home: &tempfile::TempDir) -> StoreUrl {
    format!("sqlite:{}", home.path().join("locks.db").display()).parse().unwrap()
}

fn open(url: &StoreUrl, schema: Schema) -> leasehold_core::Result<SqliteStore> {
    SqliteStore::open_with_schema(url, Clock::system(), schema)
}

fn claim() -> Claim {
    Claim {
        name: LockName::parse("a").unwrap(),
        id: ClaimId::random().unwrap(),
        owner: Arc::default(),
        lock_mode: LockMode::EXCLUSIVE,
        mode_sequence: 0,
        queue_policy: QueuePolicy::Now,
        ttl: Duration::from_secs(30),
        note: Note::NONE,
        anchored: false,
        lock_delay: LockDelay::NONE,
        succeeds: None,
        tokens: 1,
        seen: None,
        proposed: None,
        not_after: None,
    }
}

async fn holds(store: &SqliteStore, claim: &Claim) -> bool {
    matches!(store.claim(claim, ClaimKind::Ordinary).await.unwrap().state, State::Granted(_))
}

#[tokio::test]
async fn compatible_versions_exclude_each_other() {
    let home = tempfile::tempdir().unwrap();
    let url = url(&home);
    // Simulate a rolling upgrade: the old version is running and holds a lock.
    let old = open(&url, Schema::CURRENT).unwrap();
    let mine = claim();
    assert!(holds(&old, &mine).await);
    let new = open(&url, ADDITIVE).unwrap();
    let theirs = claim();
    assert!(!holds(&new, &theirs).await, "the old version holds the lock");
    let renew = Renew::first(&mine, leasehold_core::Token::new(1).unwrap());
    assert!(matches!(old.renew(&[renew]).await[0], Ok(Renewal::Kept { .. })));
    old.release(&mine.name, mine.id, ReleaseMode::Open).await.unwrap();
    assert!(holds(&new, &theirs).await);
    assert!(!holds(&old, &claim()).await, "the new version holds the lock");
    // An old-version client that starts after the migration is excluded too.
    let late = open(&url, Schema::CURRENT).unwrap();
    assert!(!holds(&late, &claim()).await);
    new.release(&theirs.name, theirs.id, ReleaseMode::Open).await.unwrap();
    assert!(holds(&late, &claim()).await);
}

#[tokio::test]
async fn incompatible_migration_stops_a_running_client() {
    let home = tempfile::tempdir().unwrap();
    let url = url(&home);
    let old = open(&url, Schema::CURRENT).unwrap();
    assert!(holds(&old, &claim()).await);
    // Run only the migration. The new version's behaviour is not under test.
    drop(open(&url, BREAKING).unwrap());
    let error = old.claim(&claim(), ClaimKind::Ordinary).await.unwrap_err();
    assert_eq!(error.code(), Code::NEWER_SCHEMA, "{error}");
    let error = open(&url, Schema::CURRENT).unwrap_err();
    assert_eq!(error.code(), Code::NEWER_SCHEMA, "{error}");
    assert!(error.help().unwrap().contains("update"), "{error}");
}

#[tokio::test]
async fn claim_with_a_lock_delay_waits_for_the_disk_only_if_it_is_granted() {
    let home = tempfile::tempdir().unwrap();
    let store = open(&url(&home), Schema(&[FIRST])).unwrap();
    let client = &store.0.client;
    let audit = "CREATE TEMP TABLE audit (level);
                 CREATE TEMP TRIGGER audit AFTER INSERT ON member
                 BEGIN INSERT INTO audit SELECT synchronous FROM pragma_synchronous; END";
    client.run(Op::Check, None, |db, _| Ok(db.connection.execute_batch(audit)?)).await.unwrap();
    let lock_delay = LockDelay { delay: Duration::from_secs(60), at_least: Duration::ZERO };
    let delayed = || Claim { lock_delay, queue_policy: QueuePolicy::Fifo, ..claim() };
    assert!(holds(&store, &delayed()).await);
    assert!(!holds(&store, &delayed()).await);
    store.claim_all(&[Claim { name: LockName::parse("b").unwrap(), ..delayed() }]).await.unwrap();
    let read = "SELECT group_concat(iif(level = 2, 'synced', 'not synced'), ', ') FROM audit";
    let levels =
        client.run(Op::Check, None, |db, _| Ok(db.connection.query_row(read, [], |row| row.get(0))?));
    let levels: String = levels.await.unwrap();
    assert_eq!(levels, "synced, not synced, synced");
}
