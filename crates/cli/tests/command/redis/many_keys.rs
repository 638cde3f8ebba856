//! A keyed run does not depend on the number of its name's markers.

use crate::fixture::{Fixture, Kind};

/// Stores 70,000 copies of a marker. They are padded beyond the 16 MiB that one read may return, so a run that reads
/// them all fails.
const COPY: &str = "local marker = redis.call('HGET', KEYS[1], 'first') .. string.rep(' ', 200) \
    for n = 1, 70000 do redis.call('HSET', KEYS[1], 'copy-' .. n, marker) end return redis.call('HLEN', KEYS[1])";

#[test]
fn keyed_run_works_beside_70_000_markers() {
    let Some(env) = Fixture::start(Kind::Redis) else { return };
    let output_of = |args: &[&str]| {
        let output = env.run(args);
        assert_eq!(output.exit_code(), 0, "{args:?}: {output:?}");
        output.stdout
    };
    let run = |key| output_of(&["run", "demo", "--once-key", key, "--", "echo", "ran"]);
    assert_eq!(run("first"), "ran\n");
    assert_eq!(env.redis(&["EVAL", COPY, "1", "lh:{lock:demo}:m:once"]).trim(), ":70001");

    assert_eq!(run("copy-7"), "");
    assert_eq!(run("new"), "ran\n");
    assert_eq!(run("new"), "");
    output_of(&["forget", "demo", "--once-key", "new"]);
    assert_eq!(run("new"), "ran\n");
}
