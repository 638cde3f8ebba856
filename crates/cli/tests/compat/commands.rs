//! Every released subcommand, flag, environment variable, config key and exit code still works.

use leasehold_testbed::faults::proxy::Mode;
use leasehold_testbed::servers::redis;

use crate::data;
use crate::fixture::{Fixture, Kind, Process};

#[test]
fn released_command_lines_keep_their_exit_codes() {
    let text = std::fs::read_to_string(data("commands.txt")).unwrap();
    let mut failures = Vec::new();
    let mut count = 0;
    for section in text.split("\n\n") {
        let fixture = Fixture::sqlite();
        for line in section.lines().filter(|line| !line.starts_with('#')) {
            let (code, script) = line.split_once(' ').unwrap();
            let script = format!("lh() {{ \"$LH\" \"$@\"; }}; exec >stdout; {script}");
            let finished = Process::spawn(fixture.command("sh").args(["-c", &script])).wait();
            if finished.code != Some(code.parse().unwrap()) {
                failures.push(format!("{line}\n    exit {:?}: {}", finished.code, finished.stderr));
            }
            count += 1;
        }
    }
    assert!(count > 0 && failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn store_failures_keep_their_exit_codes() {
    let Some(fixture) = Fixture::start(Kind::Redis) else { return };
    let code =
        |policy| fixture.run(&["run", "a", "--timeout", "1s", "--store-down", policy, "-c", "exit 7"]).code;
    fixture.proxy().set(Mode::Refuse);
    assert_eq!(["fail", "skip", "run"].map(code), [Some(69), Some(0), Some(7)]);

    redis::query(fixture.server(), &["CONFIG", "SET", "requirepass", "secret"]).unwrap();
    let denied = fixture.run(&["--store", &fixture.direct_url(), "run", "a", "--", "true"]);
    assert_eq!(denied.code, Some(77), "{denied:?}");
}
