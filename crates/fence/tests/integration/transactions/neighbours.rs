//! Transactions that are open at the same time, and must not notice each other.

use std::time::Duration;

use super::call::{Call, Db, Keys, every_form};
use crate::connection::{Isolation, Place};
use crate::kind::Kind;

const CALLERS: usize = 3;

/// What has happened to a key before its work runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Past {
    Nothing,
    Forgotten,
    Expired,
    /// The same transaction has replayed a neighbouring key.
    Replay,
    /// The same transaction has tried the work, which has failed.
    Failure,
}

async fn commit(kind: Kind, key: &str, db: &mut Db) {
    let mut call = Call::new(kind, key, false, db);
    call.work(db).await;
    call.close(db).await.unwrap();
}

/// One task takes all steps, so a statement that waited for another caller would fail.
pub(super) async fn unrelated_keys_do_not_conflict(place: &Place, keys: &mut Keys) {
    for isolation in [Isolation::ReadCommitted, Isolation::RepeatableRead, Isolation::Serializable] {
        let mut dbs = Vec::new();
        for _ in 0..CALLERS {
            dbs.push(Db::at(isolation, place).await);
        }
        for (kind, is_joined) in every_form() {
            for past in [Past::Nothing, Past::Forgotten, Past::Expired, Past::Replay, Past::Failure] {
                if is_joined || !matches!(past, Past::Replay | Past::Failure) {
                    println!("{isolation:?} {kind:?} joined={is_joined} {past:?}");
                    run_in_step(&mut dbs, keys, kind, is_joined, past).await;
                }
            }
        }
    }
}

async fn run_in_step(dbs: &mut [Db], keys: &mut Keys, kind: Kind, is_joined: bool, past: Past) {
    let new_call = |key: &str, db: &Db| Call::waiting(Duration::ZERO, kind, key, is_joined, db);
    let mut callers = Vec::new();
    for db in dbs {
        let neighbour = keys.fresh();
        let key = keys.fresh();
        match past {
            Past::Nothing | Past::Failure => {}
            Past::Forgotten => commit(kind, &key, db).await,
            Past::Expired => {
                commit(kind, &key, db).await;
                db.run(&format!("UPDATE leasehold_done SET expires_ms = 1 WHERE name = '{key}'")).await;
            }
            Past::Replay => commit(Kind::Call, &neighbour, db).await,
        }
        let mut call = new_call(&key, db);
        call.leases.forgets = past == Past::Forgotten;
        callers.push((call, neighbour, db));
    }
    for (call, neighbour, db) in &mut callers {
        if is_joined {
            db.run("BEGIN").await;
        }
        if past == Past::Replay {
            Call::new(Kind::Call, neighbour, true, db).replay(db).await;
        }
        if past == Past::Failure {
            let mut failing = new_call(&call.key, db);
            failing.work(db).await;
            assert_eq!(failing.abort(db).await, None);
        }
    }
    for (call, _, db) in &mut callers {
        call.work(db).await;
    }
    for (call, _, db) in &mut callers {
        call.close(db).await.unwrap();
    }
    if !is_joined {
        return;
    }
    for (call, _, db) in &mut callers {
        call.verify(db).await.unwrap();
    }
    for (call, _, db) in &mut callers {
        db.run("COMMIT").await;
        assert!(call.transaction.confirm(*db).await);
        call.transaction.leave(*db).await;
    }
}

/// A replay changes no row, so the next one passes although its snapshot is older.
pub(super) async fn repeats_do_not_conflict(place: &Place, keys: &mut Keys) {
    let key = keys.fresh();
    let mut dbs =
        [Db::at(Isolation::Serializable, place).await, Db::at(Isolation::Serializable, place).await];
    commit(Kind::Call, &key, &mut dbs[0]).await;
    for db in &mut dbs {
        db.run("BEGIN").await;
        assert_eq!(db.effects(&key).await, 1);
    }
    for db in &mut dbs {
        let mut call = Call::new(Kind::Call, &key, true, db);
        call.replay(db).await;
        call.verify(db).await.unwrap();
        db.run("COMMIT").await;
        assert!(call.transaction.confirm(db).await);
    }
}
