//! Markers, pauses and history: their age, their format, and which prefix they belong to.

use std::time::Duration;

use leasehold_testbed::servers::etcd::{self, Etcd};
use leasehold_testbed::servers::{or_skip, zookeeper};

use crate::fixture::{Fixture, Kind, now, sleep_until};

const ONCE: &[&str] = &["run", "done", "--once", "order-17", "--", "echo", "ran"];
const PAUSED: &[&str] = &["run", "paused", "--", "echo", "ran"];

/// Writes a marker and a pause, has `rewrite` turn each into a newer format, and asserts that neither is ignored.
fn assert_newer_format_is_refused(fixture: &Fixture, rewrite: impl Fn(&str)) {
    assert_eq!(fixture.run(ONCE).stdout, "ran\n");
    assert_eq!(fixture.run(&["pause", "paused", "--for", "1h"]).code, Some(0));
    for (kind, args) in [("once", ONCE), ("pause", PAUSED)] {
        rewrite(kind);
        let run = fixture.run(args);
        assert_eq!((run.code, run.stdout.as_str()), (Some(76), ""), "{kind}: {run:?}");
    }
}

#[test]
fn etcd_refuses_markers_in_a_newer_format() {
    let Some(fixture) = Fixture::start(Kind::Etcd) else { return };
    let server = fixture.server();
    assert_newer_format_is_refused(&fixture, |kind| {
        for key in etcd::keys_from(server, &format!("lock/~mark/{kind}/")).unwrap() {
            let key = etcd::encode_base64(&key);
            let value = etcd::encode_base64("lh2 newer");
            let put = format!(r#"{{"key":"{key}","value":"{value}","ignore_lease":true}}"#);
            etcd::query(server, "/v3/kv/put", &put).unwrap();
        }
    });
}

#[test]
fn zookeeper_refuses_markers_in_a_newer_format() {
    let Some(fixture) = Fixture::start(Kind::Zookeeper) else { return };
    let server = fixture.server();
    assert_newer_format_is_refused(&fixture, |kind| {
        let nodes = zookeeper::nodes(server, &format!("/leasehold/%lh/mark/{kind}")).unwrap();
        for (path, _) in nodes.iter().filter(|(_, data)| !data.is_empty()) {
            zookeeper::overwrite(server, path, "lh2 newer").unwrap();
        }
    });
}

fn history_is_kept_per_prefix(kind: Kind) {
    let Some(fixture) = Fixture::start(kind) else { return };
    let url = |prefix: &str| format!("{}/{prefix}", fixture.direct_url());
    assert_eq!(fixture.run(&["-s", &url("app/staging"), "run", "job", "--", "true"]).code, Some(0));
    for (prefix, has_run) in [("app/staging", true), ("app/prod", false), ("app", false)] {
        let history = fixture.run(&["-s", &url(prefix), "history", "job", "--json"]);
        assert_eq!(history.stdout.contains("\"token\""), has_run, "{prefix}: {history:?}");
    }
}

#[test]
fn history_is_kept_per_prefix_on_etcd() {
    history_is_kept_per_prefix(Kind::Etcd);
}

#[test]
fn history_is_kept_per_prefix_on_zookeeper() {
    history_is_kept_per_prefix(Kind::Zookeeper);
}

#[test]
fn etcd_ages_and_pauses_survive_a_new_leader() {
    const AGE: Duration = Duration::from_secs(6);
    let Some(mut server) = or_skip(Etcd::default().start()) else { return };
    let fixture = Fixture::sqlite();
    let url = etcd::url(&server);
    let run = |args: &[&str]| fixture.run(&[&["-s", &url], args].concat());
    assert_eq!(run(ONCE).stdout, "ran\n");
    assert_eq!(run(&["pause", "paused", "--for", "6s"]).code, Some(0));
    let written = now();
    // A restart elects a leader, which restarts every lease.
    server.kill();
    sleep_until(written + AGE);
    server.restart().unwrap();

    assert_eq!(run(PAUSED).stdout, "ran\n");
    let skipped = run(&["run", "done", "--once", "order-17", "--overdue", "5s", "--", "echo", "ran"]);
    assert!(skipped.stdout.is_empty() && skipped.stderr.contains("overdue"), "{skipped:?}");
    assert_eq!(run(&["pause", "paused", "--for", "1h"]).code, Some(0));
    assert_eq!(run(PAUSED).stdout, "");
}
