//! Work that ends or spoils its own transaction.

use leasehold_fence::work::{Dialect, Failure};

use super::call::{Call, Db, Keys, assert_refused, every_form};
use crate::connection::Place;
use crate::kind::Kind;

/// Begins work on a new connection, because a failed savepoint leaves that unfit for reuse.
async fn begin(place: &Place, keys: &mut Keys, kind: Kind, is_joined: bool) -> (Call, Db) {
    let mut db = Db::connect(place).await;
    let mut call = Call::new(kind, &keys.fresh(), is_joined, &db);
    if is_joined {
        db.run("BEGIN").await;
    }
    call.work(&mut db).await;
    (call, db)
}

/// Sends a `COMMIT` or `ROLLBACK` from the work. Some drivers then begin another transaction.
async fn end(db: &mut Db, sql: &str, begins_again: bool) {
    db.run(sql).await;
    if begins_again {
        db.run("BEGIN").await;
    }
}

/// Ends what is left of the caller's transaction, which may be nothing.
async fn roll_back(db: &mut Db) {
    drop(db.connection.change("ROLLBACK", &[]).await);
}

pub(super) async fn work_that_rolls_back_fails(place: &Place, keys: &mut Keys) {
    for (kind, is_joined) in every_form() {
        for begins_again in [false, true] {
            let (mut call, mut db) = begin(place, keys, kind, is_joined).await;
            let db = &mut db;
            end(db, "ROLLBACK", begins_again).await;
            assert_refused(call.close(db).await, "has ended in the middle of the work");
            assert_eq!(call.transaction.is_clean(), !is_joined, "{:?}", call.transaction);
            roll_back(db).await;

            let mut retry = Call::new(kind, &call.key, false, db);
            retry.work(db).await;
            assert!(!retry.transaction.repeats_part());
            retry.close(db).await.unwrap();
            assert_eq!(db.effects(&call.key).await, 1);
        }
    }
}

pub(super) async fn work_that_commits_is_reported_and_recorded(place: &Place, keys: &mut Keys) {
    for kind in Kind::ALL {
        for begins_again in [false, true] {
            let (mut call, mut db) = begin(place, keys, kind, false).await;
            let db = &mut db;
            end(db, "COMMIT", begins_again).await;
            call.write(db).await;
            assert!(call.close(db).await.unwrap().was_split);
            assert_eq!(db.effects(&call.key).await, 2);
            if kind.has_row() {
                Call::new(kind, &call.key, false, db).replay(db).await;
            }
        }
    }
}

pub(super) async fn work_that_commits_and_fails_is_reported_to_it_and_its_retry(
    place: &Place,
    keys: &mut Keys,
) {
    for (kind, is_joined) in every_form() {
        for begins_again in [false, true] {
            let (mut call, mut db) = begin(place, keys, kind, is_joined).await;
            let db = &mut db;
            end(db, "COMMIT", begins_again).await;
            let note = call.abort(db).await.unwrap();
            assert!(note.contains("has committed by itself") && call.transaction.was_split(), "{note}");
            roll_back(db).await;

            let mut retry = Call::new(kind, &call.key, false, db);
            retry.work(db).await;
            assert_eq!(retry.transaction.repeats_part(), kind.has_row());
            assert!(!retry.close(db).await.unwrap().was_split);
        }
    }
}

/// That includes a rollback after which nothing can commit by itself, as an ORM makes when a flush fails.
pub(super) async fn ordinary_failure_is_not_reported(place: &Place, keys: &mut Keys) {
    for (kind, is_joined) in every_form() {
        for rolls_back in [false, true] {
            let (mut call, mut db) = begin(place, keys, kind, is_joined).await;
            let db = &mut db;
            if rolls_back {
                end(db, "ROLLBACK", true).await;
            } else if place.dialect() == Dialect::Postgres {
                db.swallow_error().await;
            }
            assert_eq!(call.abort(db).await, None);
            assert!(!call.transaction.was_split());
            if is_joined && !rolls_back {
                call.verify(db).await.unwrap();
                db.run("COMMIT").await;
            }
            roll_back(db).await;
            assert_eq!(db.effects(&call.key).await, 0);
        }
    }
}

pub(super) async fn statements_after_a_rollback_are_reported(place: &Place, keys: &mut Keys) {
    for kind in Kind::ALL {
        let (mut call, mut db) = begin(place, keys, kind, false).await;
        let db = &mut db;
        db.run("ROLLBACK").await;
        call.write(db).await;
        let note = call.abort(db).await.unwrap();
        assert!(note.contains("may have committed by itself") && call.transaction.was_split(), "{note}");
    }
}

pub(super) async fn rollback_at_a_deadlock_is_not_reported(place: &Place, keys: &mut Keys) {
    const DEADLOCK: u32 = 1213;
    const DUPLICATE_KEY: u32 = 1062;
    if place.dialect() != Dialect::MySql {
        return;
    }
    for (kind, is_joined) in every_form() {
        for (ending, number, is_reported) in
            [("ROLLBACK", DEADLOCK, false), ("ROLLBACK", DUPLICATE_KEY, true), ("COMMIT", DEADLOCK, true)]
        {
            let (mut call, mut db) = begin(place, keys, kind, is_joined).await;
            db.run(ending).await;
            let failure = Failure::new(None, number, String::new());
            assert!(call.transaction.diagnose(&failure, Dialect::MySql, &call.leases).is_none());
            assert_eq!(call.abort(&mut db).await.is_some(), is_reported, "{ending} {number}");
        }
    }
}

pub(super) async fn swallowed_error_fails(place: &Place, keys: &mut Keys) {
    for (kind, is_joined) in every_form() {
        let (mut call, mut db) = begin(place, keys, kind, is_joined).await;
        db.swallow_error().await;
        assert_refused(call.close(&mut db).await, "its error was caught");
        assert!(call.transaction.is_clean() && !call.transaction.was_split());

        // PostgreSQL answers this commit with a rollback, and no error.
        let (mut call, mut db) = begin(place, keys, kind, is_joined).await;
        db.swallow_error().await;
        db.run("COMMIT").await;
        assert_refused(call.close(&mut db).await, "has ended in the middle of the work");
    }
}

pub(super) async fn commit_is_reported_after_a_failed_statement(place: &Place, keys: &mut Keys) {
    for (kind, is_joined) in every_form() {
        let (mut call, mut db) = begin(place, keys, kind, is_joined).await;
        end(&mut db, "COMMIT", true).await;
        db.swallow_error().await;
        let note = call.abort(&mut db).await.unwrap();
        assert!(note.contains("committed by itself"), "{note}");
    }
}
