use super::Dialect::{MySql, Postgres, Sqlite};
use super::Effect::{
    Begin, Commit, ExclusiveLock, Read, Rollback, Setting, SharedLock, TransactionSetting, Unknown, Use,
    Write,
};
use super::*;

const DIALECTS: [Dialect; 3] = [Postgres, MySql, Sqlite];
const COMMIT: Effect = Commit { is_plain: true };

fn set(name: &str) -> Effect {
    Effect::Savepoint(SavepointUse::Set(name.to_owned()))
}

fn roll_back_to(name: &str) -> Effect {
    Effect::Savepoint(SavepointUse::RollBackTo(name.to_owned()))
}

/// Single statements that mean the same in every dialect.
fn statements() -> Vec<(&'static str, Effect)> {
    vec![
        ("SELECT 1", Read),
        ("( SELECT 1 ) UNION ( SELECT 2 )", Read),
        ("SELECT 'it''s;COMMIT' , CASE WHEN true THEN 1 END", Read),
        ("SELECT 'FOR UPDATE' , \"delete\" , updated , größe FROM t", Read),
        ("SELECT * FROM t FOR UPDATE SKIP LOCKED", ExclusiveLock),
        ("SELECT * FROM t FOR NO KEY UPDATE", ExclusiveLock),
        ("SELECT * FROM a , b FOR UPDATE OF a FOR SHARE OF b", ExclusiveLock),
        ("SELECT * FROM t FOR SHARE", SharedLock),
        ("SELECT * FROM t FOR KEY SHARE", SharedLock),
        ("SELECT * FROM t LOCK IN SHARE MODE", SharedLock),
        ("INSERT INTO t VALUES ( 1 )", Write),
        ("UPDATE", Write),
        ("DELETE FROM t", Write),
        ("MERGE INTO t USING s ON true WHEN MATCHED THEN DELETE", Write),
        ("REPLACE INTO t VALUES ( 1 )", Write),
        ("TRUNCATE t", Write),
        ("LOAD DATA INFILE 'f' INTO TABLE t", Write),
        ("LOAD 'auto_explain'", Unknown),
        ("COPY shop.t ( a , b ) FROM STDIN", Write),
        ("COPY t TO STDOUT", Unknown),
        ("COPY ( SELECT a FROM t ) TO STDOUT", Unknown),
        ("WITH a AS ( SELECT 1 ) INSERT INTO t SELECT * FROM a", Write),
        ("WITH a AS ( SELECT 1 FOR UPDATE ) UPDATE \"t\" SET n = 1", Write),
        ("WITH a AS ( DELETE FROM t RETURNING * ) SELECT * FROM a", Write),
        ("WITH a AS ( SELECT 1 ) REPLACE INTO t SELECT * FROM a", Write),
        ("WITH a AS ( SELECT 'INSERT' AS updated ) SELECT * FROM a", Read),
        ("WITH a AS ( SELECT 1 ) SELECT ( replace ( b , 'x' , '' ) ) , count ( merge ) FROM a", Read),
        ("WITH a AS ( SELECT * FROM t FOR UPDATE ) SELECT * FROM a FOR SHARE", ExclusiveLock),
        ("WITH a AS ( SELECT * FROM t FOR SHARE ) SELECT * FROM a", SharedLock),
        ("WITH RECURSIVE a AS ( SELECT 1 ) CYCLE id SET seen USING path DELETE FROM t", Unknown),
        ("SET search_path = shop", Setting),
        ("SET @n = ( SELECT n FROM t FOR UPDATE )", ExclusiveLock),
        ("SET STATEMENT max_statement_time = 1 FOR DELETE FROM t", Unknown),
        ("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE", TransactionSetting),
        ("SHOW TABLES", Setting),
        ("PRAGMA foreign_keys = ON", Setting),
        ("USE shop", Use),
        ("BEGIN", Begin { is_plain: true }),
        ("BEGIN IMMEDIATE", Begin { is_plain: false }),
        ("START TRANSACTION", Begin { is_plain: true }),
        ("START TRANSACTION READ ONLY", Begin { is_plain: false }),
        ("START REPLICA", Unknown),
        ("COMMIT WORK", COMMIT),
        ("END TRANSACTION", COMMIT),
        ("COMMIT AND CHAIN", Commit { is_plain: false }),
        ("END IF", Unknown),
        ("ROLLBACK", Rollback { is_plain: true }),
        ("ABORT", Rollback { is_plain: true }),
        ("ROLLBACK AND CHAIN", Rollback { is_plain: false }),
        ("PREPARE TRANSACTION 'a'", Effect::PrepareTransaction),
        ("PREPARE a AS SELECT 1", Unknown),
        ("SAVEPOINT \"S1_x1\"", set("s1_x1")),
        ("ROLLBACK TO SAVEPOINT mine", roll_back_to("mine")),
        ("ROLLBACK WORK TO mine", roll_back_to("mine")),
        ("RELEASE SAVEPOINT mine", Effect::ReleaseSavepoint),
        ("CREATE TABLE event ( id int )", Unknown),
        ("CALL pay ( )", Unknown),
        ("commits", Unknown),
    ]
}

#[test]
fn each_statement_has_its_effect_in_every_dialect() {
    for (sql, effect) in statements() {
        for dialect in DIALECTS {
            assert_eq!(Effects::of(sql, dialect).each, std::slice::from_ref(&effect), "{sql} in {dialect:?}");
        }
    }
}

#[test]
fn comments_and_quotes_follow_the_dialect() {
    let cases: &[(Dialect, &str, &[Effect])] = &[
        (Postgres, "", &[]),
        (Postgres, " ; -- COMMIT", &[]),
        (Postgres, "/* tag */ INSERT INTO t VALUES (1)", &[Write]),
        (Postgres, "--tag\rUPDATE t SET n = 1", &[Write]),
        (Postgres, "/* a /* b */ ; COMMIT */ SELECT 1", &[Read]),
        (Postgres, r"SELECT $x$; COMMIT $x$, E'\'; COMMIT'", &[Read]),
        (Postgres, r"SELECT E'a''\'; COMMIT'", &[Read]),
        (Postgres, r"SELECT '\'; COMMIT", &[Read, COMMIT]),
        (Postgres, r"SELECT date'\'; COMMIT", &[Read, COMMIT]),
        (Postgres, "SELECT $x$ $X$ $$; COMMIT $x$", &[Read]),
        (Postgres, "SELECT $1, a$b$; COMMIT", &[Read, COMMIT]),
        (Postgres, "SELECT 1 # 2, a[1]; COMMIT", &[Read, COMMIT]),
        (Postgres, "DO $$ BEGIN NULL; END $$", &[Unknown]),
        (Postgres, "SELECT 'no end; COMMIT", &[Read]),
        (Postgres, "WITH a AS (SELECT %(merge)s) SELECT * FROM a", &[Read]),
        (MySql, r#"SELECT '\'; COMMIT', "\"; COMMIT", `; COMMIT`"#, &[Read]),
        (MySql, r"SELECT `\`; COMMIT", &[Read, COMMIT]),
        (MySql, "# tag; COMMIT\nDELETE FROM t", &[Write]),
        (MySql, "SELECT 1--1; COMMIT", &[Read, COMMIT]),
        (MySql, "SELECT $$; COMMIT", &[Read, COMMIT]),
        (MySql, "/* a /* b */ COMMIT", &[COMMIT]),
        (MySql, "SELECT */* ; COMMIT */ FROM t /*!50700 FOR UPDATE */", &[ExclusiveLock]),
        (MySql, "/*M! COMMIT */", &[COMMIT]),
        (MySql, "ROLLBACK TO SAVEPOINT `s1`", &[roll_back_to("s1")]),
        (Sqlite, "SELECT [; COMMIT], `; COMMIT` --; COMMIT", &[Read]),
        (Sqlite, r"SELECT '\'; COMMIT", &[Read, COMMIT]),
    ];
    for (dialect, sql, effects) in cases {
        assert_eq!(Effects::of(sql, *dialect).each, *effects, "{sql} in {dialect:?}");
    }
}

#[test]
fn only_a_plain_statement_by_itself_can_become_a_savepoint() {
    for (sql, control) in [
        ("BEGIN;", Some(Control::Begin)),
        ("end", Some(Control::Commit)),
        ("/* done */ rollback work -- now", Some(Control::Rollback)),
        ("START TRANSACTION READ ONLY", Some(Control::Other)),
        ("COMMIT AND CHAIN", Some(Control::Other)),
        ("BEGIN; SELECT ';'; COMMIT", Some(Control::Other)),
        ("PREPARE TRANSACTION 'a'", Some(Control::Other)),
        ("CREATE TABLE event (id int); COMMIT", Some(Control::Other)),
        ("COMMIT; CREATE PROCEDURE p() BEGIN SELECT 1; END", Some(Control::Other)),
        ("CREATE TRIGGER a AFTER INSERT ON t BEGIN DELETE FROM u; END", None),
        ("BEGIN NOT ATOMIC SELECT 1; END", None),
        ("SAVEPOINT a; ROLLBACK TO SAVEPOINT a", None),
    ] {
        assert_eq!(Effects::of(sql, MySql).control(), control, "{sql}");
    }
}

#[test]
fn a_commit_counts_after_a_routine_and_its_end_does_not() {
    for (dialect, routine) in [
        (Postgres, "CREATE FUNCTION f() RETURNS int AS $$ BEGIN RETURN 1; END $$ LANGUAGE plpgsql"),
        (
            Postgres,
            "CREATE FUNCTION f() RETURNS int BEGIN ATOMIC SELECT 1; SELECT CASE WHEN true THEN 2 END; END",
        ),
        (Postgres, "CREATE PROCEDURE p() BEGIN ATOMIC END"),
        (Postgres, "CREATE TRIGGER a AFTER INSERT ON t EXECUTE FUNCTION f()"),
        (Sqlite, "CREATE TRIGGER a AFTER INSERT ON t BEGIN SELECT 1; DELETE FROM u; END"),
        (MySql, "BEGIN NOT ATOMIC SELECT 1; BEGIN SELECT 2; END; IF 1 THEN SELECT 3; END IF; END"),
    ] {
        assert_eq!(Effects::of(routine, dialect).control(), None, "{routine}");
        let effects = Effects::of(&format!("{routine}; COMMIT"), dialect);
        assert_eq!((effects.commits(), effects.control()), (true, Some(Control::Other)), "{routine}");
    }
}

#[test]
fn only_mysql_commits_at_ddl() {
    for (sql, commits) in [
        ("TRUNCATE t", true),
        ("DELETE FROM t; /* next */ alter table t ADD n int", true),
        ("CREATE OR REPLACE VIEW v AS SELECT 1", true),
        ("CREATE PROCEDURE p() BEGIN SELECT 1; END; COMMIT", true),
        ("DROP TABLE t", true),
        ("LOCK TABLES t WRITE", true),
        ("OPTIMIZE LOCAL TABLE t", true),
        ("CREATE TEMPORARY TABLE t (n int)", false),
        ("CREATE OR REPLACE TEMPORARY TABLE t (n int)", false),
        ("DROP TEMPORARY TABLE t", false),
        ("DROP PREPARE p", false),
        ("ANALYZE SELECT 1", false),
        ("SELECT 'TRUNCATE t', truncate(1.5, 0)", false),
    ] {
        let found = DIALECTS.map(|dialect| Effects::of(sql, dialect).commits_implicitly());
        assert_eq!(found, [false, commits, false], "{sql}");
    }
}

#[test]
fn an_inner_transaction_acts_on_one_savepoint() {
    let InnerTransaction { begin, commit, rollback } = InnerTransaction::new(7);
    let effects = Effects::of(&format!("{begin}; {rollback}; {commit}"), Postgres);
    let name = "leasehold_inner_7";
    assert_eq!(effects.each, [set(name), roll_back_to(name), Effect::ReleaseSavepoint]);
}

#[test]
fn each_question_has_its_answer() {
    type Question = fn(&Effects) -> bool;
    let questions: [(&str, Question); 6] = [
        ("writes", Effects::writes),
        ("leaves_nothing", Effects::leaves_nothing),
        ("only_reads", Effects::only_reads),
        ("sets_transaction", Effects::sets_transaction),
        ("may_follow_fence", Effects::may_follow_fence),
        ("commits", Effects::commits),
    ];
    for (sql, expected) in [
        ("SELECT 1", "leaves_nothing only_reads may_follow_fence"),
        ("SELECT 1 FOR SHARE", "only_reads may_follow_fence"),
        ("SELECT 1 FOR UPDATE", "may_follow_fence"),
        ("SELECT 1; DELETE FROM t", "writes may_follow_fence"),
        ("CREATE FUNCTION f() AS 'x'; INSERT INTO t VALUES (1)", "writes may_follow_fence"),
        ("CALL pay()", "may_follow_fence"),
        ("USE shop", "leaves_nothing may_follow_fence"),
        ("SET a = 1", "leaves_nothing"),
        ("SET TRANSACTION READ ONLY", "leaves_nothing sets_transaction"),
        ("BEGIN IMMEDIATE", ""),
        ("SAVEPOINT a", "may_follow_fence"),
        ("ROLLBACK TO a", ""),
        ("RELEASE a", ""),
        ("ROLLBACK", ""),
        ("COMMIT AND CHAIN", "may_follow_fence commits"),
    ] {
        let effects = Effects::of(sql, Postgres);
        let answers: Vec<_> =
            questions.iter().filter(|(_, ask)| ask(&effects)).map(|(name, _)| *name).collect();
        assert_eq!(answers.join(" "), expected, "{sql}");
    }
}

#[test]
fn case_comments_and_neighbours_do_not_change_what_a_statement_does() {
    const BLANKS: [&str; 5] = [" ", "\r\n\t", "/**/", "/* '; COMMIT; é */", " -- \"; DELETE /*\n"];
    let statements = statements();
    for seed in 0..2000 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut sql = String::new();
        let mut expected = Vec::new();
        for _ in 0..random.usize(1..5) {
            let (statement, effect) = &statements[random.usize(..statements.len())];
            // A blank cannot go into the string `'FOR UPDATE'`, because it may have a quote.
            for word in statement.replace("'FOR ", "'FOR_").split(' ') {
                sql += BLANKS[random.usize(..BLANKS.len())];
                sql += &if random.bool() { word.to_ascii_lowercase() } else { word.to_ascii_uppercase() };
            }
            sql += &";".repeat(random.usize(1..3));
            expected.push(effect.clone());
        }
        for dialect in DIALECTS {
            assert_eq!(Effects::of(&sql, dialect).each, expected, "seed {seed}: {sql} in {dialect:?}");
        }
    }
}

/// A quadratic reader would need hours for any of these.
#[test]
fn long_repetitions_are_read_in_linear_time() {
    for piece in
        ["/*", "'", "\\'", "$a", "$1$", "$a$ $b ", "(", ";", "[", "-- ", "create ", "(update(", "/*!"]
    {
        let sql = format!("WITH {};", piece.repeat(200_000));
        for dialect in DIALECTS {
            assert_eq!(Effects::of(&sql, dialect).control(), None, "{piece} in {dialect:?}");
        }
    }
}
