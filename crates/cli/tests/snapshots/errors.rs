//! Errors for invalid command lines and unusable stores. Each suggests a fix.

use leasehold_testbed::servers::redis::{Redis, url};
use leasehold_testbed::servers::{Server, or_skip};

use crate::fixture::Fixture;
use crate::transcript::Transcript;

#[test]
fn usage_errors() {
    let env = Fixture::sqlite();
    let mut transcript = Transcript::new(&env);
    for line in [
        "leasehold run report:daily --ttl 2m ./report.sh --fast",
        "leasehold run report:daily --ttl 2 -- ./report.sh",
        "leasehold run report:daily --at-lest 5m -- ./report.sh",
        "leasehold run 'daily report' -- ./report.sh",
    ] {
        transcript.run(line);
    }
    assert!(!env.path("locks.db").exists(), "a usage error must not create a store");
    transcript.assert_snapshot("refused");
}

/// The snapshot shows the URLs, so they have no login.
fn start(lines: &[&str]) -> Option<Server> {
    or_skip(lines.iter().fold(Redis::default().without_login(), |redis, line| redis.line(*line)).start())
}

#[test]
fn store_errors() {
    let Some(primary) = start(&[]) else { return };
    let Some(replica) = start(&[&format!("replicaof 127.0.0.1 {}", primary.address().port())]) else {
        return;
    };
    let Some(other) = start(&[]) else { return };
    let Some(secure) = or_skip(Redis { tls: true, ..Redis::default() }.start()) else { return };
    let env = Fixture::sqlite();
    let mut transcript = Transcript::new(&env);
    let quorum = format!(
        "redlock+redis://{},{},127.0.0.2:1,127.0.0.2:2,127.0.0.2:3?restart_delay=0s&node_timeout=3s",
        primary.address(),
        other.address()
    );
    // Side by side, because an outage takes the whole timeout.
    let runs = ["redis://127.0.0.1:1", &format!("redis://{}", secure.address()), &url(&replica), &quorum]
        .map(|store| {
            let line = format!("leasehold run report:daily --store '{store}' -- ./report.sh");
            (Transcript::start(&env, &line), line)
        });
    for (run, line) in runs {
        transcript.write(&line, &run.wait());
    }
    transcript.run("leasehold run report:daily --scope fleet -- ./report.sh");
    transcript.assert_snapshot("store_trouble");
}
