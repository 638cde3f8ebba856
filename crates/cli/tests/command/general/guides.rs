//! Runs the `sh` samples of the README and the guides.

use std::os::unix::fs::symlink;
use std::path::Path;

use crate::fixture::{Finish as _, Fixture, binary};
use crate::tools::has;

fn run_samples(page: &str) {
    if !has("bash") {
        return;
    }
    let text =
        std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(page)).unwrap();
    let samples: Vec<&str> =
        text.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next()).collect();
    // `testing/http/test_sessions.py` runs the samples that have a prompt.
    assert!(!samples.is_empty() || text.contains("```console\n$ "), "{page} has no sample");
    for sample in samples {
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
}

#[test]
fn readme() {
    run_samples("README.md");
}

#[test]
fn guides() {
    for page in ["cli", "cron", "fencing", "jobs", "operations"] {
        run_samples(&format!("docs/guide/{page}.md"));
    }
}
