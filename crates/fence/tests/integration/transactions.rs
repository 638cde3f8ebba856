//! What one transaction of `db` does on the real databases, beside others and with work that misbehaves.

mod call;
mod contention;
mod endings;
mod idle;
mod neighbours;
mod schemas;
mod snapshots;
mod verifying;

use std::time::Duration;

use leasehold_core::Error;
use leasehold_fence::work::{
    Database, Dialect, Failure, Opened, OwnTable, Placeholders, Reply, Statement, Stop, done_table, probe,
    sweep,
};
use leasehold_testbed::servers::mysql::Flavor;

use self::call::{Call, Db, Keys};
use crate::connection::{Connection, Isolation, Place};
use crate::kind::Kind;

/// The checks share a server, because starting one takes longer than all of them.
async fn check_any_database(place: &Place, keys: &mut Keys) {
    endings::work_that_rolls_back_fails(place, keys).await;
    endings::work_that_commits_is_reported_and_recorded(place, keys).await;
    endings::work_that_commits_and_fails_is_reported_to_it_and_its_retry(place, keys).await;
    endings::ordinary_failure_is_not_reported(place, keys).await;
    endings::statements_after_a_rollback_are_reported(place, keys).await;
    endings::rollback_at_a_deadlock_is_not_reported(place, keys).await;
    verifying::work_is_verified_until_it_is_undone(place, keys).await;
    verifying::replay_of_uncommitted_work_is_undone_with_it(place, keys).await;
    verifying::lost_lease_stops_the_commit(place, keys).await;
    contention::claim_is_seen_until_its_transaction_ends(place, keys).await;
    contention::callers_transaction_stays_usable_and_blocks_no_claim(place, keys).await;
    for table in [OwnTable::Done, OwnTable::Fence] {
        probe(&mut Db::connect(place).await, table).await.unwrap();
    }
    if place.dialect() != Dialect::Sqlite {
        idle::connection_that_closes_before_the_limit_is_not_blamed_on_it(place, keys).await;
        idle::work_that_the_client_has_ended_sends_nothing_more(place, keys).await;
        neighbours::unrelated_keys_do_not_conflict(place, keys).await;
        wait_for_an_open_transaction_is_limited(place, keys).await;
    }
}

#[tokio::test]
async fn postgres() {
    let Some(place) = &Place::postgres() else { return };
    let keys = &mut Keys::default();
    check_any_database(place, keys).await;
    first_run_takes_round_trips(place, keys, [(Kind::Call, 5), (Kind::Lock, 5), (Kind::Job, 6)]).await;
    work_has_the_callers_lock_timeout(place, keys).await;
    endings::swallowed_error_fails(place, keys).await;
    endings::commit_is_reported_after_a_failed_statement(place, keys).await;
    verifying::aborted_transaction_is_refused(place, keys).await;
    verifying::later_settings_do_not_hide_the_work(place, keys).await;
    neighbours::repeats_do_not_conflict(place, keys).await;
    schemas::holder_learns_the_schema_and_its_table(place, keys).await;
    idle::limit_is_named_after_joined_work_has_returned(place, keys).await;
    sweep_deletes_in_batches_and_passes_over_a_locked_row(place).await;
    sweep_needs_only_select_and_delete(place).await;
}

#[tokio::test]
async fn postgres_with_partitioned_tables() {
    let Some(place) = &Place::postgres() else { return };
    let db = &mut Db::connect(place).await;
    for (table, key) in [("leasehold_done", "name"), ("leasehold_fence", "resource")] {
        db.run(&format!("CREATE TABLE new (LIKE {table} INCLUDING ALL) PARTITION BY HASH ({key})")).await;
        db.run(&format!("ALTER TABLE {table} RENAME TO old_{table}")).await;
        db.run(&format!("ALTER TABLE new RENAME TO {table}")).await;
        for part in 0..2 {
            let values = format!("FOR VALUES WITH (MODULUS 2, REMAINDER {part})");
            db.run(&format!("CREATE TABLE {table}_{part} PARTITION OF {table} {values}")).await;
        }
    }
    check_any_database(place, &mut Keys::default()).await;
}

async fn check_innodb(place: &Place) {
    let keys = &mut Keys::default();
    check_any_database(place, keys).await;
    first_run_takes_round_trips(place, keys, [(Kind::Call, 10), (Kind::Lock, 10), (Kind::Job, 12)]).await;
    work_has_the_callers_wait_on_innodb(place, keys).await;
    idle::failed_joined_work_restores_only_a_limit_that_it_was_first_to_set(place, keys).await;
    snapshots::inner_lock_sees_its_last_holder_if_the_outer_work_was_fresh(place, keys).await;
    snapshots::fresh_work_is_still_fenced(place, keys).await;
    schemas::work_that_uses_another_database_is_refused(place, keys).await;
    idle::limit_is_named_after_joined_work_has_returned(place, keys).await;
}

#[tokio::test]
async fn mysql() {
    let Some(place) = &Place::innodb(Flavor::MySql) else { return };
    check_innodb(place).await;
}

#[tokio::test]
async fn mariadb() {
    let Some(place) = &Place::innodb(Flavor::MariaDb) else { return };
    check_innodb(place).await;
}

#[tokio::test]
async fn sqlite() {
    check_any_database(&Place::sqlite(), &mut Keys::default()).await;
}

/// The counts include one statement of the work.
async fn first_run_takes_round_trips(place: &Place, keys: &mut Keys, counts: [(Kind, usize); 3]) {
    for (kind, expected) in counts {
        let db = &mut Db::connect(place).await;
        let mut call = Call::new(kind, &keys.fresh(), false, db);
        call.work(db).await;
        call.close(db).await.unwrap();
        call.transaction.leave(db).await;
        assert_eq!(db.sent.len(), expected, "{:#?}", db.sent);
    }
}

async fn insert_expired_rows(db: &mut Db, count: u32) {
    let rows = format!("SELECT 'old:' || i, 'done', '', '1', 1 FROM generate_series(1, {count}) AS i");
    db.run(&format!("INSERT INTO leasehold_done {rows}")).await;
}

async fn sweep_deletes_in_batches_and_passes_over_a_locked_row(place: &Place) {
    let caller = &mut Db::connect(place).await;
    caller.run("GRANT DELETE ON leasehold_done TO locks").await;
    sweep(caller, Placeholders::Dollar).await.unwrap();
    insert_expired_rows(caller, 2501).await;
    caller.run("BEGIN").await;
    caller.run("UPDATE leasehold_done SET expires_ms = 9e15 WHERE name = 'old:2501'").await;
    let db = &mut Db::connect(place).await;
    assert_eq!(sweep(db, Placeholders::Dollar).await.unwrap(), 2500);
    assert_eq!(db.sent.len(), 4 * 3, "{:#?}", db.sent);
    caller.run("COMMIT").await;
    assert_eq!(sweep(db, Placeholders::Dollar).await.unwrap(), 0);
}

async fn sweep_needs_only_select_and_delete(place: &Place) {
    let db = &mut Db::connect(place).await;
    insert_expired_rows(db, 3).await;
    db.run("REVOKE INSERT, UPDATE ON leasehold_done FROM locks").await;
    assert_eq!(sweep(db, Placeholders::Dollar).await.unwrap(), 3);
}

#[test]
fn done_table_is_one_statement_also_for_a_program_that_splits_it() {
    for dialect in [Dialect::Postgres, Dialect::MySql, Dialect::Sqlite] {
        assert_eq!(done_table(dialect).trim().split_terminator(';').count(), 1);
    }
}

async fn work_has_the_callers_lock_timeout(place: &Place, keys: &mut Keys) {
    let db = &mut Db::connect(place).await;
    db.run("SET lock_timeout = '1h'").await;
    let limits = "SELECT current_setting('lock_timeout') || ' ' || current_setting('idle_in_transaction_session_timeout')";
    for kind in Kind::ALL {
        let mut call = Call::new(kind, &keys.fresh(), false, db);
        call.work(db).await;
        assert_eq!(db.value(limits).await, "1h 2min");
        call.close(db).await.unwrap();
        assert_eq!(db.value(limits).await, "1h 0");
    }
}

/// Our limit is 120 s. The driver prepares each statement once, so this also shows that none keeps an earlier setting.
async fn work_has_the_callers_wait_on_innodb(place: &Place, keys: &mut Keys) {
    let db = &mut Db::connect(place).await;
    for wait in ["50", "3600", "120", "121"] {
        db.run(&format!("SET SESSION innodb_lock_wait_timeout = {wait}")).await;
        for kind in Kind::ALL {
            let mut call = Call::new(kind, &keys.fresh(), false, db);
            call.work(db).await;
            assert_eq!(db.value("SELECT CAST(@@innodb_lock_wait_timeout AS CHAR)").await, wait);
            call.close(db).await.unwrap();
            call.transaction.leave(db).await;
        }
    }
}

async fn wait_for_an_open_transaction_is_limited(place: &Place, keys: &mut Keys) {
    let frozen = &mut Db::connect(place).await;
    let key = keys.fresh();
    Call::new(Kind::Job, &key, false, frozen).work(frozen).await;
    let wait = async |kind| {
        let db = &mut Db::connect(place).await;
        let opened = Call::waiting(Duration::ZERO, kind, &key, false, db).open(db).await;
        assert!(matches!(opened, Err(Stop::Refused(Error::Busy(_)))), "{opened:?}");
    };
    tokio::join!(wait(Kind::Call), wait(Kind::Lock));
    frozen.run("ROLLBACK").await;
}

/// After each statement, another connection writes if it can.
struct Overtaken {
    db: Db,
    other: Connection,
}

impl Database for Overtaken {
    type Error = Failure;

    fn dialect(&self) -> Dialect {
        Dialect::Sqlite
    }

    async fn execute(&mut self, statement: &Statement) -> Result<Reply, Failure> {
        let reply = self.db.execute(statement).await;
        drop(self.other.change("INSERT INTO effect (work) VALUES ('other')", &[]).await);
        reply
    }

    fn describe(error: &Failure) -> Failure {
        error.clone()
    }

    fn release(&mut self, _is_clean: bool) {}
}

/// A transaction that has read cannot write after another one has, however long it may wait.
#[tokio::test]
async fn deferred_transaction_of_sqlite_writes_before_it_reads() {
    let place = &Place::sqlite();
    let other = place.connect(Isolation::Serializable).await;
    let overtaken = &mut Overtaken { db: Db::connect(place).await, other };
    let keys = &mut Keys::default();
    for kind in Kind::ALL {
        let mut call = Call::new(kind, &keys.fresh(), true, &overtaken.db);
        overtaken.db.run("BEGIN DEFERRED").await;
        let opened = call.transaction.open(overtaken, &call.leases).await;
        assert!(matches!(opened, Ok(Opened::Work)), "{opened:?}");
        overtaken.db.run("ROLLBACK").await;
    }
}
