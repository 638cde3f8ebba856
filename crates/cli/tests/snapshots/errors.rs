//! Errors for invalid command lines and unusable stores. Each suggests a fix.

use leasehold_harness::servers::redis::{Redis, url};
use leasehold_harness::servers::{Server, there};

use crate::test_env::{Place, stdout, until};
use crate::transcript::Page;

#[test]
fn a_line_that_is_not_understood() {
    let place = Place::bare_sqlite();
    let mut page = Page::new(&place);
    for line in [
        "leasehold run report:daily --ttl 2m ./report.sh --fast",
        "leasehold run report:daily --ttl 2 -- ./report.sh",
        "leasehold run report:daily --at-lest 5m -- ./report.sh",
        "leasehold run 'daily report' -- ./report.sh",
    ] {
        page.run(line);
    }
    assert!(!place.path("locks.db").exists(), "no store is made for a line that is refused");
    page.is("refused");
}

fn start(lines: &[&str]) -> Option<Server> {
    there(lines.iter().fold(Redis::default(), |redis, line| redis.line(*line)).start())
}

#[test]
fn a_store_that_cannot_be_used() {
    let Some(primary) = start(&[]) else { return };
    let Some(replica) = start(&[&format!("replicaof 127.0.0.1 {}", primary.address().port())]) else {
        return;
    };
    let Some(other) = start(&[]) else { return };
    let Some(secure) = there(Redis { tls: true, ..Redis::default() }.start()) else { return };
    let place = Place::bare_sqlite();
    let mut page = Page::new(&place);
    let quorum = format!(
        "redlock+redis://{},{},127.0.0.2:1,127.0.0.2:2,127.0.0.2:3?restart_delay=0s",
        primary.address(),
        other.address()
    );
    for store in ["redis://127.0.0.1:1", &format!("redis://{}", secure.address()), &url(&replica), &quorum] {
        let line = format!("leasehold run report:daily --store {store} --timeout 1s -- ./report.sh");
        let mut output = Page::start(&place, &line).output();
        // The error names the cause only if it is found before the timeout, so retry on a busy machine.
        until("it is told why", || {
            let told = !stdout(&output).contains("(no response in ");
            if !told {
                output = Page::start(&place, &line).output();
            }
            told
        });
        page.write(&line, &output);
    }
    page.run("leasehold run report:daily --scope fleet -- ./report.sh");
    page.is("store_trouble");
}
