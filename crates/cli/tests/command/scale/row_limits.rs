//! Oversized rows that another program wrote to the tables of PostgreSQL, MariaDB or SQLite.

use leasehold_testbed::servers::{mysql, postgres};

use crate::fixture::{Fixture, Kind};

/// Runs SQL that is written for PostgreSQL. `BIG` is a text of 3 MB, and `NUMBERS` has the numbers up to 20,001.
fn execute(fixture: &Fixture, kind: Kind, sql: &str) {
    let sql = |big: &str, numbers: &str| sql.replace("BIG", big).replace("NUMBERS", numbers);
    let big = "repeat('x', 3000000)";
    match kind {
        Kind::Postgres => {
            drop(postgres::query(fixture.server(), &sql(big, "generate_series(1, 20001) seq")).unwrap())
        }
        Kind::Mysql => drop(mysql::query(fixture.server(), &sql(big, "seq_1_to_20001")).unwrap()),
        _ => {
            let numbers = "(WITH RECURSIVE n(seq) AS (SELECT 1 UNION SELECT seq + 1 FROM n LIMIT 20001) SELECT * FROM n)";
            let sql = sql("hex(zeroblob(1500000))", numbers);
            let sql =
                sql.replace("leasehold_claim", "member").replace("leasehold_", "").replace("body", "text");
            rusqlite::Connection::open(fixture.path("locks.db")).unwrap().execute_batch(&sql).unwrap();
        }
    }
}

fn reads_are_bounded(kind: Kind) {
    let Some(fixture) = Fixture::start(kind) else { return };
    let execute = |sql: &str| execute(&fixture, kind, sql);
    let assert_refused = |args: &[&str], limit: &str| {
        let refused = fixture.run(args);
        assert!(refused.code == Some(76) && refused.stderr.contains(limit), "{refused:?}");
    };
    let once = ["run", "job", "--once-key", "k", "--", "true"];
    assert_eq!(fixture.run(&once).code, Some(0));
    assert_eq!(fixture.run(&["acquire", "held", "--ttl", "10m"]).code, Some(0));

    execute("UPDATE leasehold_record SET body = BIG");
    let history = fixture.run(&["history", "job", "--json"]);
    assert_eq!((history.code, history.stdout.as_str()), (Some(0), ""));

    execute("UPDATE leasehold_mark SET body = BIG");
    assert_refused(&once, "the limit of");

    execute("UPDATE leasehold_claim SET program = substr(BIG, 1, 60000)");
    let status = fixture.run(&["status", "held", "--json"]);
    assert!(status.code == Some(0) && status.stdout.len() < 4000, "{status:?}");

    execute(
        "UPDATE leasehold_claim SET program = 'sh';
         CREATE TEMPORARY TABLE copies AS SELECT c.*, seq FROM leasehold_claim c, NUMBERS;
         UPDATE copies SET place = place + seq;
         ALTER TABLE copies DROP COLUMN seq;
         INSERT INTO leasehold_claim SELECT * FROM copies",
    );
    assert_refused(&["status", "held"], "the limit of 20000 holders and waiters");
    assert_refused(&["run", "held", "--", "true"], "the limit of 20000 holders and waiters");
    assert_eq!(fixture.run(&["run", "other", "--", "true"]).code, Some(0));
}

#[test]
fn on_postgres() {
    reads_are_bounded(Kind::Postgres);
}

#[test]
fn on_mariadb() {
    reads_are_bounded(Kind::Mysql);
}

#[test]
fn on_sqlite() {
    reads_are_bounded(Kind::Sqlite);
}
