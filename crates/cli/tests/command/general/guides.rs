//! Runs the `sh` samples of the README and the manual that need no server.

use std::os::unix::fs::symlink;
use std::path::Path;

use crate::fixture::{Finish as _, Fixture, binary};
use crate::tools::has;

/// Other pages have `sh` samples that need a server or a compiler, and `testing/http` has tests for most of them.
const PAGES: &[&str] = &[
    "README.md",
    "docs/guide/cli.md",
    "docs/guide/cron.md",
    "docs/guide/failures.md",
    "docs/guide/fencing.md",
    "docs/guide/jobs.md",
    "docs/guide/production.md",
    "docs/reference/crontab.md",
    "docs/reference/fenced-resources.md",
    "docs/reference/intervening.md",
    "docs/reference/job-list.md",
    "docs/reference/jobs.md",
    "docs/reference/maintenance.md",
    "docs/reference/processes.md",
    "docs/reference/running.md",
    "docs/reference/scheduler.md",
];

/// Returns the number of samples. `testing/http/test_sessions.py` runs those that have a prompt.
fn run_samples(page: &str) -> usize {
    let text =
        std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(page)).unwrap();
    let samples: Vec<&str> =
        text.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next()).collect();
    for sample in &samples {
        assert!(!sample.contains("://"), "{page} has a sample that names a server:\n{sample}");
        let fixture = Fixture::sqlite();
        // `run` keeps its sockets in the directory `leasehold`.
        std::fs::create_dir(fixture.path("bin")).unwrap();
        symlink(binary(), fixture.path("bin/leasehold")).unwrap();
        fixture.write("text", sample);
        // A sample may execute itself. A file that this process has written could still be open in another thread's fork.
        let script = "PATH=$HOME/bin:$PATH; cp text sample; chmod +x sample; exec bash -e ./sample";
        let finished = fixture.command("bash").args(["-ec", script]).finish();
        assert_eq!(finished.code, Some(0), "{page}:\n{sample}{finished:?}");
    }
    samples.len()
}

#[test]
fn the_samples_of_the_manual_succeed() {
    if !has("bash") {
        return;
    }
    let count: usize = PAGES.iter().copied().map(run_samples).sum();
    assert!(count >= 4, "only {count} samples were found");
}
