//! Clients and servers that do not match: schemes, databases, prefixes, data formats and replica counts.

use leasehold_testbed::servers::or_skip;
use leasehold_testbed::servers::redis::{Redis, query, tls_url, url};

use crate::fixture::{Finish as _, Fixture, Kind};

#[test]
fn fail_open_does_not_cover_a_wrong_scheme_database_or_trust_store() {
    let Some(plain) = Fixture::start(Kind::Redis) else { return };
    let Some(secure) = or_skip(Redis { tls: true, ..Redis::default() }.start()) else { return };
    let secure_port = secure.address().port();
    let tls_to_plain = tls_url(&secure)
        .replace(&format!(":{secure_port}"), &format!(":{}", plain.server().address().port()));
    for (store, certificates, cause) in [
        (url(&secure), None, "requires TLS"),
        (tls_to_plain, None, "TLS"),
        (format!("rediss://localhost:{secure_port}"), Some("missing.pem"), "cannot set up TLS"),
        (format!("{}/99", plain.url()), None, "no database"),
    ] {
        let mut command =
            plain.leasehold(&["run", "job", "--store-down", "run", "--timeout", "30s", "--", "echo", "ran"]);
        command.env("LEASEHOLD_STORE", &store).envs(certificates.map(|file| ("SSL_CERT_FILE", file)));
        let run = command.finish();
        assert_eq!((run.code, run.stdout.as_str()), (Some(77), ""), "{store}: {run:?}");
        assert!(run.stderr.contains(cause), "{store}: {run:?}");
    }
}

#[test]
fn a_marker_or_pause_in_a_newer_format_stops_the_job() {
    let Some(fixture) = Fixture::start(Kind::Redis) else { return };
    for key in ["lh:{lock:job}:m:once", "lh:{lock:lh:pauses}:m:pause"] {
        query(fixture.server(), &["FLUSHALL"]).unwrap();
        query(fixture.server(), &["HSET", key, "job", "v2|1|2|me|"]).unwrap();
        let run = fixture.run(&["run", "job", "--once", "daily", "--", "echo", "ran"]);
        assert_eq!((run.code, run.stdout.as_str()), (Some(76), ""), "{key}: {run:?}");
    }
}

#[test]
fn overdue_is_tracked_per_prefix() {
    let Some(fixture) = Fixture::start(Kind::Redis) else { return };
    let run = |prefix: &str, limit: &str, command: &str| {
        let store = format!("{}?prefix={prefix}", fixture.url());
        fixture.run(&["-s", &store, "run", "job", "--overdue", limit, "--", command])
    };
    assert_eq!(run("prod:", "1h", "false").code, Some(1));
    assert_eq!(run("staging:", "1h", "true").code, Some(0));
    let prod = run("prod:", "1ms", "false");
    assert!(prod.stderr.contains("job is overdue: no successful run"), "{prod:?}");
}

#[test]
fn too_few_replicas_are_named_as_the_cause() {
    let Some(fixture) = Fixture::start(Kind::Redis) else { return };
    let store = format!("{}?min_replicas=1", fixture.url());
    let run = fixture.run(&["-s", &store, "run", "job", "--", "echo", "ran"]);
    assert_eq!((run.code, run.stdout.as_str()), (Some(69), ""), "{run:?}");
    assert!(run.stderr.contains("fewer than 1 replicas"), "{run:?}");
}
