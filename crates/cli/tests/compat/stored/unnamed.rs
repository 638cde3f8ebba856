//! A crontab that ran without `--name` gets one, by the steps in `CHANGELOG.md`. The dumps of 0.1.4 to 0.1.6 have it.

use leasehold_testbed::wait;
use serde_json::{Value, json};

use super::release::Release;
use super::triggers::{self, CLOSED_FIRING, PLAIN};
use super::{Store, Target, json_lines, load_dump, start_scheduler, stop_scheduler};
use crate::fixture::Kind;

/// The name that is written in one of its lines.
const WRITTEN: &str = "edited";

/// Returns the name that `cron --check` prints for the unnamed line.
fn checked_name(store: &Store, flags: &[&str]) -> String {
    let jobs = json_lines(store, &[&["cron", "--check", "crontab"], flags].concat());
    jobs[0]["name"].as_str().unwrap().to_owned()
}

/// Returns `null` if the list lacks the job.
fn job(store: &Store, name: &str) -> Value {
    serde_json::from_str(&store.run(&["jobs", name, "--json"]).stdout).unwrap_or_default()
}

fn tokens_of_runs(store: &Store, name: &str) -> Vec<Value> {
    json_lines(store, &["history", name]).iter().map(|run| run["token"].clone()).collect()
}

fn give_it_a_name(release: Release, kind: Kind) {
    let Some(store) = Store::start(Target::Plain(kind)) else { return };
    let store = &store;
    load_dump(store, release);
    let lines = triggers::lines("*");
    store.fixture.write("crontab", &lines);
    let plain_runs = tokens_of_runs(store, PLAIN);
    let written_runs = tokens_of_runs(store, WRITTEN);

    assert_eq!(checked_name(store, &[]), PLAIN);
    for name in [PLAIN, WRITTEN] {
        let listed = job(store, name);
        assert_eq!(json!([listed["name"], listed["crontab"]]), json!([name, null]));
    }
    assert_eq!(store.run(&["jobs", "retire", PLAIN]).code, Some(0));
    let new_name = checked_name(store, &["--name", "app"]);
    assert_eq!(new_name, format!("app:{PLAIN}"));

    let repeated = triggers::trigger(store, &[WRITTEN, "--for", CLOSED_FIRING]);
    let scheduler = start_scheduler(store, "app", &lines, &[]);
    for name in [new_name.as_str(), WRITTEN] {
        wait::until("the crontab has the job", || job(store, name)["crontab"] == "app");
    }
    let repeated = triggers::answer(repeated);
    stop_scheduler(scheduler);

    assert_eq!(json!([repeated["request"], repeated["succeeded"]]), json!([null, true]));
    assert!(!store.fixture.path(&format!("{WRITTEN}-{CLOSED_FIRING}")).exists());
    assert!(tokens_of_runs(store, WRITTEN).ends_with(&written_runs));
    assert_eq!(job(store, PLAIN), Value::Null);
    assert_eq!(tokens_of_runs(store, PLAIN), plain_runs);
}

#[test]
fn a_crontab_of_0_1_4_gets_a_name_on_sqlite() {
    give_it_a_name(Release::V0_1_4, Kind::Sqlite);
}

#[test]
fn a_crontab_of_0_1_6_gets_a_name_on_sqlite() {
    give_it_a_name(Release::V0_1_6, Kind::Sqlite);
}

#[test]
fn a_crontab_of_0_1_6_gets_a_name_on_redis_server() {
    give_it_a_name(Release::V0_1_6, Kind::Redis);
}
