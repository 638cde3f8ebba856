//! The check before the commit of a joined transaction.

use leasehold_core::Error;
use leasehold_fence::work::Stop;

use super::call::{Call, Db, Keys, assert_refused};
use crate::connection::Place;
use crate::kind::Kind;

/// Does work in the open transaction.
async fn join(db: &mut Db, key: &str, kind: Kind) -> Call {
    let mut call = Call::new(kind, key, true, db);
    call.work(db).await;
    call.close(db).await.unwrap();
    call
}

pub(super) async fn work_is_verified_until_it_is_undone(place: &Place, keys: &mut Keys) {
    let db = &mut Db::connect(place).await;
    for kind in Kind::ALL {
        db.run("BEGIN").await;
        let mut kept = join(db, &keys.fresh(), kind).await;
        db.run("SAVEPOINT callers").await;
        let mut undone = join(db, &keys.fresh(), kind).await;
        undone.verify(db).await.unwrap();
        db.run("ROLLBACK TO SAVEPOINT callers").await;
        assert_refused(undone.verify(db).await, "was rolled back");
        kept.verify(db).await.unwrap();
        db.run("COMMIT").await;
        assert!(kept.transaction.confirm(db).await && !undone.transaction.confirm(db).await);

        db.run("BEGIN").await;
        let mut call = join(db, &keys.fresh(), kind).await;
        db.run("ROLLBACK").await;
        db.run("BEGIN").await;
        assert_refused(call.verify(db).await, "was rolled back");

        let mut unfinished = Call::new(kind, &keys.fresh(), true, db);
        unfinished.work(db).await;
        assert_refused(unfinished.verify(db).await, "has not finished");
        db.run("ROLLBACK").await;
    }
}

pub(super) async fn replay_of_uncommitted_work_is_undone_with_it(place: &Place, keys: &mut Keys) {
    let db = &mut Db::connect(place).await;
    for commits in [true, false] {
        db.run("BEGIN").await;
        let mut first = join(db, &keys.fresh(), Kind::Call).await;
        let mut again = Call::new(Kind::Call, &first.key, true, db);
        again.replay(db).await;
        // Its claim must not see what the replay has found.
        join(db, &keys.fresh(), Kind::Call).await;
        first.verify(db).await.unwrap();
        again.verify(db).await.unwrap();
        db.run(if commits { "COMMIT" } else { "ROLLBACK" }).await;
        assert_eq!(again.transaction.confirm(db).await, commits);
    }
}

pub(super) async fn lost_lease_stops_the_commit(place: &Place, keys: &mut Keys) {
    let db = &mut Db::connect(place).await;
    for kind in Kind::ALL {
        db.run("BEGIN").await;
        let mut call = join(db, &keys.fresh(), kind).await;
        call.leases.is_lost = true;
        assert_eq!(matches!(call.verify(db).await, Err(Stop::Refused(Error::Lost(_)))), kind.has_fence());
        call.leases.is_lost = false;
        call.leases.is_kept_lost = true;
        assert!(matches!(call.verify(db).await, Err(Stop::Refused(Error::Lost(_)))));
        db.run("ROLLBACK").await;

        let mut own = Call::new(kind, &keys.fresh(), false, db);
        own.work(db).await;
        own.leases.is_kept_lost = true;
        assert!(matches!(own.close(db).await, Err(Stop::Refused(Error::Lost(_)))));
        assert_eq!(db.effects(&own.key).await, 0);
    }
}

pub(super) async fn aborted_transaction_is_refused(place: &Place, keys: &mut Keys) {
    let db = &mut Db::connect(place).await;
    for kind in Kind::ALL {
        db.run("BEGIN").await;
        let mut call = join(db, &keys.fresh(), kind).await;
        db.swallow_error().await;
        assert_refused(call.verify(db).await, "its error was caught");
        db.run("COMMIT").await;
        assert!(!call.transaction.confirm(db).await);
    }
}

pub(super) async fn later_settings_do_not_hide_the_work(place: &Place, keys: &mut Keys) {
    let db = &mut Db::connect(place).await;
    for kind in Kind::ALL {
        for setting in
            ["SET LOCAL search_path = elsewhere", "SET LOCAL ROLE visitor", "SET TRANSACTION READ ONLY"]
        {
            db.run("BEGIN").await;
            let mut call = join(db, &keys.fresh(), kind).await;
            db.run(setting).await;
            call.verify(db).await.unwrap();
            assert!(call.transaction.confirm(db).await);
            db.run("COMMIT").await;
            assert_eq!(db.effects(&call.key).await, 1);
        }
    }
}
