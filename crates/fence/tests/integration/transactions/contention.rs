//! Asking whether a transaction is working on a row.

use leasehold_fence::work::{Contention, Database as _, Dialect, Placeholders, RowAccess, RowKey};

use super::call::{Call, Db, Keys};
use crate::connection::Place;
use crate::kind::Kind;

async fn ask(db: &mut Db, key: &RowKey, is_joined: bool) -> Contention {
    let mut access = RowAccess::new(key.clone(), Placeholders::native(db.dialect()), is_joined);
    let found = access.contention(db).await.unwrap();
    assert!(access.is_clean());
    found
}

pub(super) async fn claim_is_seen_until_its_transaction_ends(place: &Place, keys: &mut Keys) {
    let holder = &mut Db::connect(place).await;
    let other = &mut Db::connect(place).await;
    let claimed =
        if place.dialect() == Dialect::Sqlite { Contention::FileLocked } else { Contention::Claimed };
    // An earlier question may have left an expired row, which the claim updates.
    for has_asked_before in [false, true] {
        let mut call = Call::new(Kind::Job, &keys.fresh(), false, holder);
        let key = &call.transaction.plan().row.clone().unwrap();
        if has_asked_before {
            assert_eq!(ask(other, key, false).await, Contention::Free);
        }
        call.work(holder).await;
        assert_eq!(ask(other, key, false).await, claimed);
        assert_eq!(ask(holder, key, true).await, Contention::Claimed);
        call.close(holder).await.unwrap();
        assert_eq!(ask(other, key, false).await, Contention::Free);
        Call::new(Kind::Job, &call.key, false, other).replay(other).await;
    }
}

pub(super) async fn callers_transaction_stays_usable_and_blocks_no_claim(place: &Place, keys: &mut Keys) {
    let holder = &mut Db::connect(place).await;
    let caller = &mut Db::connect(place).await;
    let mut call = Call::new(Kind::Job, &keys.fresh(), false, holder);
    let key = &call.transaction.plan().row.clone().unwrap();
    let is_postgres = place.dialect() == Dialect::Postgres;
    caller.run("BEGIN").await;
    let before = ask(caller, key, true).await;
    call.work(holder).await;
    let found = [before, ask(caller, key, true).await];
    if is_postgres {
        assert_eq!(found, [Contention::Free, Contention::Claimed]);
        assert_eq!(caller.value("SELECT current_setting('lock_timeout')").await, "0");
    } else {
        assert_eq!(found, [Contention::Unknown; 2]);
    }
    caller.run("COMMIT").await;
    call.close(holder).await.unwrap();
}
