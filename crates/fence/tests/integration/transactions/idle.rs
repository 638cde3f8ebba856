//! The idle limit, which stays on the caller's transaction after joined work has returned.

use std::time::Duration;

use leasehold_fence::work::{Dialect, Failure, Transaction};
use leasehold_testbed::wait;

use super::call::{Call, Db, Keys, assert_refused};
use crate::connection::Place;
use crate::kind::Kind;

/// Returns joined work that has returned, once the server has ended its transaction.
async fn outlive(place: &Place, db: &mut Db, key: &str) -> Call {
    let mut call = Call::new(Kind::Call, key, true, db);
    let mut plan = call.transaction.plan().clone();
    plan.limits.max_idle = Duration::from_secs(3);
    call.transaction = Transaction::new(plan);
    db.run("BEGIN").await;
    call.work(db).await;
    call.close(db).await.unwrap();
    let sessions = match place.dialect() {
        Dialect::Postgres => "pg_stat_activity WHERE pid",
        _ => "information_schema.processlist WHERE id",
    };
    let find = format!("SELECT 'open' FROM {sessions} = {}", db.connection.session());
    let other = &mut Db::connect(place).await.connection;
    wait::until_async("the session ends", async || other.query(&find, &[]).await.unwrap().is_empty()).await;
    call
}

pub(super) async fn limit_is_named_after_joined_work_has_returned(place: &Place, keys: &mut Keys) {
    let before_commit = async |key: String| {
        let db = &mut Db::connect(place).await;
        let mut call = outlive(place, db, &key).await;
        assert_refused(call.verify(db).await, "max_idle (3s)");
    };
    let at_callers_statement = async |key: String| {
        let db = &mut Db::connect(place).await;
        let mut call = outlive(place, db, &key).await;
        let duplicate = Failure::new(Some("23000".to_owned()), 1062, "duplicate".to_owned());
        assert!(call.transaction.diagnose(&duplicate, place.dialect(), &call.leases).is_none());
        let failure = db.connection.change("COMMIT", &[]).await.unwrap_err();
        assert!(call.transaction.diagnose(&failure, place.dialect(), &call.leases).is_some(), "{failure:?}");
    };
    tokio::join!(before_commit(keys.fresh()), at_callers_statement(keys.fresh()));
}

pub(super) async fn connection_that_closes_before_the_limit_is_not_blamed_on_it(
    place: &Place,
    keys: &mut Keys,
) {
    let db = &mut Db::connect(place).await;
    let mut call = Call::new(Kind::Call, &keys.fresh(), true, db);
    db.run("BEGIN").await;
    call.work(db).await;
    call.close(db).await.unwrap();
    assert!(call.transaction.diagnose(&Failure::default(), place.dialect(), &call.leases).is_none());
    db.run("ROLLBACK").await;
}

pub(super) async fn work_that_the_client_has_ended_sends_nothing_more(place: &Place, keys: &mut Keys) {
    let db = &mut Db::connect(place).await;
    let mut call = Call::new(Kind::Call, &keys.fresh(), false, db);
    call.work(db).await;
    let error = call.transaction.end_as_idle();
    db.run("ROLLBACK").await;
    db.sent.clear();
    assert_refused(call.close(db).await, "max_idle");
    assert_eq!(call.abort(db).await, Some(error.to_string()));
    assert_eq!(db.sent, [""; 0]);
    assert!(!call.transaction.is_clean());
}

pub(super) async fn failed_joined_work_restores_only_a_limit_that_it_was_first_to_set(
    place: &Place,
    keys: &mut Keys,
) {
    let db = &mut Db::connect(place).await;
    db.run("SET SESSION wait_timeout = 3600, innodb_lock_wait_timeout = 600").await;
    let limits = "SELECT CAST(CONCAT(@@wait_timeout, ' ', @@innodb_lock_wait_timeout) AS CHAR)";
    for is_joined in [false, true] {
        if is_joined {
            db.run("BEGIN").await;
        }
        let mut outer = Call::new(Kind::Call, &keys.fresh(), is_joined, db);
        outer.work(db).await;
        for succeeds in [false, true] {
            let mut inner = Call::new(Kind::Lock, &keys.fresh(), true, db);
            inner.work(db).await;
            if succeeds {
                inner.close(db).await.unwrap();
            } else {
                inner.abort(db).await;
                assert!(inner.transaction.is_clean());
            }
            assert_eq!(db.value(limits).await, "120 600");
        }
        outer.abort(db).await;
        assert_eq!(db.value(limits).await, "3600 600");
        db.run("ROLLBACK").await;
    }
}
