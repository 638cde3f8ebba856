//! `leasehold init --print`: prints SQL that a database accepts unmodified, and changes nothing itself.

use rusqlite::Connection;

use crate::test_env::{Place, code, stdout};

fn printed(place: &Place, words: &[&str]) -> String {
    let words = ["init", "--print", "fence.sql"].iter().chain(words);
    let output = place.leasehold(words).env_remove("LEASEHOLD_STORE").output().unwrap();
    assert_eq!(code(output.status), 0, "{output:?}");
    stdout(&output)
}

fn titles(text: &str) -> Vec<&str> {
    let titles = ["-- PostgreSQL", "-- MySQL, MariaDB", "-- SQLite"];
    text.lines().filter(|line| titles.contains(line)).collect()
}

#[test]
fn the_fence_is_printed_for_the_database_that_is_named_and_else_for_all() {
    let place = Place::bare_sqlite();
    let all = ["-- PostgreSQL", "-- MySQL, MariaDB", "-- SQLite"];
    assert_eq!(titles(&printed(&place, &[])), all);
    assert_eq!(titles(&printed(&place, &["-s", "redis://nowhere"])), all);
    for (url, title) in [
        ("postgres://me:hunter2@db/shop", all[0]),
        ("mysql://db/shop", all[1]),
        ("mariadb://db/shop", all[1]),
        ("sqlite:shop.db", all[2]),
    ] {
        let text = printed(&place, &["-s", url]);
        assert_eq!(titles(&text), [title]);
        assert!(text.contains("CREATE TABLE IF NOT EXISTS leasehold_fence") && !text.contains("hunter2"));
    }
    assert!(!place.path("shop.db").exists() && !place.path("locks.db").exists());
}

#[test]
fn what_is_printed_for_sqlite_makes_the_table_there_and_says_how_it_is_used() {
    let place = Place::bare_sqlite();
    let db = Connection::open_in_memory().unwrap();
    db.execute_batch(&printed(&place, &["-s", "sqlite:shop.db"])).unwrap();
    let line: serde_json::Value =
        serde_json::from_str(&printed(&place, &["-s", "sqlite:shop.db", "--json"])).unwrap();
    let show = line["show_token"][0].as_str().unwrap();
    assert_eq!((db.execute(show, ("a", 42)), db.execute(show, ("a", 41))), (Ok(1), Ok(0)));
}

#[test]
fn tables_and_grants_are_printed_for_who_may_make_them() {
    let place = Place::bare_sqlite();
    let printed = |words: &[&str]| place.leasehold(words).output().unwrap();
    let url = "postgres://locks:hunter2@db/shop?schema=app";
    for (file, holds) in
        [("schema.sql", "CREATE TABLE IF NOT EXISTS \"app\".leasehold_claim"), ("grants.sql", "TO \"locks\"")]
    {
        let output = printed(&["init", "--print", file, "-s", url]);
        let text = stdout(&output);
        assert!(code(output.status) == 0 && text.contains(holds) && !text.contains("hunter2"), "{output:?}");
    }
    let output = printed(&["init", "--print", "grants.sql", "-s", "mysql://locks:hunter2@db/shop"]);
    assert!(stdout(&output).contains("ON leasehold_claim TO 'locks'@'%'"), "{output:?}");
    let output = printed(&["init", "--print", "schema.sql", "-s", "redis://cache"]);
    assert_eq!(code(output.status), 78, "{output:?}");
}

#[test]
fn a_store_is_made_ready_without_a_lock_and_as_often_as_one_likes() {
    let place = Place::bare_sqlite();
    for _ in 0..2 {
        let output = place.leasehold(["init", "-s", "sqlite:made.db", "--json"]).output().unwrap();
        let line: serde_json::Value = serde_json::from_str(&stdout(&output)).unwrap();
        assert!(code(output.status) == 0 && line["ready"] == true, "{output:?}");
    }
    assert!(place.path("made.db").exists());
}
