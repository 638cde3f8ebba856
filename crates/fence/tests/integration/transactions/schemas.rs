//! Tenants that select their schema on the connection.

use leasehold_fence::work::{OwnTable, Placeholders, RowAccess, Schema, done_table, probe};

use super::call::{Call, Db, Keys, assert_refused};
use crate::connection::Place;
use crate::kind::Kind;

/// Commits a call from this schema. Returns the schema that its claim has seen, which a read of its row must also see.
async fn schema_of_call(db: &mut Db, keys: &mut Keys, schema: &str) -> Schema {
    db.run(&format!("SET search_path = {schema}, public")).await;
    let mut call = Call::new(Kind::Call, &keys.fresh(), false, db);
    call.work(db).await;
    call.close(db).await.unwrap();
    assert_eq!(call.leases.changes.into_inner().unwrap(), [""; 0]);
    let seen = call.leases.schemas.into_inner().unwrap().remove(0);
    let key = call.transaction.plan().row.clone().unwrap();
    let row = RowAccess::new(key, Placeholders::Dollar, false).read(db).await.unwrap().unwrap();
    assert_eq!(row.schema.as_ref(), Some(&seen));
    seen
}

pub(super) async fn holder_learns_the_schema_and_its_table(place: &Place, keys: &mut Keys) {
    let db = &mut Db::connect(place).await;
    for schema in ["a", "b", "own"] {
        db.run(&format!("CREATE SCHEMA {schema}")).await;
    }
    db.run("CREATE TABLE own.leasehold_done (LIKE leasehold_done INCLUDING ALL)").await;
    let first = schema_of_call(db, keys, "a").await;
    let second = schema_of_call(db, keys, "b").await;
    let own = schema_of_call(db, keys, "own").await;
    assert_eq!([&first.name, &second.name, &own.name], ["a", "b", "own"]);
    assert_eq!([first.has_own_table, second.has_own_table, own.has_own_table], [false, false, true]);

    db.run("SET search_path = a, public").await;
    let mut call = Call::new(Kind::Call, &keys.fresh(), false, db);
    call.work(db).await;
    db.run("SET LOCAL search_path = b, public").await;
    call.close(db).await.unwrap();
    assert_eq!(call.leases.changes.into_inner().unwrap(), ["a to b"]);

    let mut call = Call::new(Kind::Call, &keys.fresh(), false, db);
    call.work(db).await;
    db.run("SET LOCAL search_path = own, public").await;
    assert_refused(call.close(db).await, "changed its schema from a to own");
    assert_eq!(db.effects(&call.key).await, 0);
}

pub(super) async fn work_that_uses_another_database_is_refused(place: &Place, keys: &mut Keys) {
    place.administer("CREATE DATABASE other; GRANT ALL ON other.* TO 'locks'@'127.0.0.1'");
    let db = &mut Db::connect(place).await;
    db.run("USE other").await;
    assert_refused(probe(db, OwnTable::Done).await, "has no table leasehold_done");
    assert_refused(probe(db, OwnTable::Fence).await, "has no table leasehold_fence");
    db.run(done_table(place.dialect())).await;

    let db = &mut Db::connect(place).await;
    let mut call = Call::new(Kind::Call, &keys.fresh(), false, db);
    call.work(db).await;
    db.run("USE other").await;
    assert_refused(call.close(db).await, "changed its schema from locks to other");
    assert_eq!(Db::connect(place).await.effects(&call.key).await, 0);
}
