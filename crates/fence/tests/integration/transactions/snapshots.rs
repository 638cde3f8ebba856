//! When the snapshot of a MySQL transaction begins, at its default level.

use leasehold_core::Code;
use leasehold_fence::work::Stop;

use super::call::{Call, Db, Keys};
use crate::connection::Place;
use crate::kind::Kind;

/// Commits one effect under a lock, on a connection of its own.
async fn hold_and_commit(place: &Place, key: &str) {
    let db = &mut Db::connect(place).await;
    let mut call = Call::new(Kind::Lock, key, false, db);
    call.work(db).await;
    call.close(db).await.unwrap();
}

/// Begins work in a transaction that has just begun, as under Spring.
async fn open_first(db: &mut Db, kind: Kind, key: &str, is_fresh: bool) {
    db.run("BEGIN").await;
    let mut call = Call::new(kind, key, true, db);
    if is_fresh {
        call.transaction.note_fresh();
    }
    call.work(db).await;
}

pub(super) async fn inner_lock_sees_its_last_holder_if_the_outer_work_was_fresh(
    place: &Place,
    keys: &mut Keys,
) {
    let db = &mut Db::connect(place).await;
    for kind in [Kind::Lock, Kind::Job] {
        for is_fresh in [true, false] {
            let inner = keys.fresh();
            open_first(db, kind, &keys.fresh(), is_fresh).await;
            hold_and_commit(place, &inner).await;
            let opened = Call::new(Kind::Lock, &inner, true, db).open(db).await;
            let is_stale =
                matches!(&opened, Err(Stop::Refused(error)) if error.code() == Code::STALE_SNAPSHOT);
            assert!(if is_fresh { opened.is_ok() } else { is_stale }, "{opened:?}");
            db.run("ROLLBACK").await;
        }
        // A lock without `db` sends no statement, so its block simply reads.
        let inner = keys.fresh();
        open_first(db, kind, &keys.fresh(), true).await;
        hold_and_commit(place, &inner).await;
        assert_eq!(db.effects(&inner).await, 1);
        db.run("ROLLBACK").await;
    }
}

pub(super) async fn fresh_work_is_still_fenced(place: &Place, keys: &mut Keys) {
    let db = &mut Db::connect(place).await;
    let key = keys.fresh();
    let mut stale = Call::new(Kind::Lock, &key, true, db);
    stale.transaction.note_fresh();
    hold_and_commit(place, &key).await;
    db.run("BEGIN").await;
    let opened = stale.open(db).await;
    assert!(matches!(&opened, Err(Stop::Refused(error)) if error.code() == Code::STALE_TOKEN), "{opened:?}");
    db.run("ROLLBACK").await;
}
