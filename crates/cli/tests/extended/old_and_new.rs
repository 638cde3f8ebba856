//! The released binary and the current one share each store, as in a half-upgraded fleet.

use std::ffi::OsString;
use std::time::Duration;

use crate::backend::{Backend, Store};
use crate::fixture::{binary, wait_until};
use crate::runner::Case;
use crate::sandbox::{Running, Sandbox};

sweep!(6 at once, also on redlock: Redlock);

#[derive(Debug, Clone, Copy)]
enum Version {
    Old,
    New,
}

impl Version {
    fn binary(self) -> OsString {
        match self {
            Self::Old => std::env::var_os("LEASEHOLD_RELEASED_BINARY")
                .unwrap_or_else(|| panic!("set LEASEHOLD_RELEASED_BINARY, or use `cargo xtask extended`")),
            Self::New => binary(),
        }
    }

    fn spawn<'a>(self, sandbox: &'a Sandbox, line: &str) -> Running<'a> {
        sandbox.start(&mut sandbox.command_line(self.binary(), line))
    }
}

/// Values of `--once` and `--tz`, including those whose marker key has changed.
const PERIODS: [&[&str]; 10] = [
    &["order-17"],
    &["hourly"],
    &["daily"],
    &["weekly"],
    &["monthly"],
    &["daily", "--tz", "Asia/Tokyo"],
    &["hourly", "--tz", "Etc/UTC"],
    &["12h", "--tz", "America/New_York"],
    &["@daily"],
    &["0 * * * *"],
];

fn cases(backend: &Backend) -> Vec<Case> {
    // The released binary cannot create the tables on MySQL 9.6. Elsewhere, the new one has to accept its tables.
    let creator = if backend.store == Store::MySql { Version::New } else { Version::Old };
    creator.spawn(&Sandbox::new(backend, "setup"), "run NAME -- true").exits(0);

    let mut cases = vec![Case::new("contention", contention)];
    for (first, second) in [(Version::Old, Version::New), (Version::New, Version::Old)] {
        let mut add = |what: &str, body: fn(&Sandbox, Version, Version)| {
            let label = format!("{what}, {first:?} then {second:?}");
            cases.push(Case::new(label, move |sandbox| body(sandbox, first, second)));
        };
        add("holder", holder);
        add("script lease", script_lease);
        // The old version has no ledger on Redlock.
        if backend.store == Store::Redlock {
            continue;
        }
        add("cooldown", cooldown);
        add("pause", pause);
        add("history", history);
        for period in PERIODS {
            let label = format!("--once {}, {first:?} then {second:?}", period.join(" "));
            cases.push(Case::new(label, move |sandbox| once(sandbox, period, first, second)));
        }
    }
    cases
}

fn contention(sandbox: &Sandbox) {
    const ROUNDS: usize = 8;
    let script = format!(
        "for round in $(seq {ROUNDS}); do \"$0\" run {} --wait 50s -c 'sh job $$ & sleep 0.05; touch $$.stop; wait' \
         || exit; done",
        sandbox.name
    );
    let workers = [Version::Old, Version::New, Version::Old, Version::New]
        .map(|version| sandbox.start(sandbox.command("sh").args(["-c", &script]).arg(version.binary())));
    for worker in workers {
        worker.exits(0);
    }
    assert_eq!((sandbox.logged("overlap"), sandbox.logged("start")), (0, 4 * ROUNDS));
    let log = sandbox.read("log");
    let starts = log.lines().filter(|line| line.starts_with("start"));
    let tokens: Vec<u64> = starts.map(|line| line.rsplit(' ').next().unwrap().parse().unwrap()).collect();
    assert!(tokens.is_sorted_by(|one, next| one < next), "tokens do not rise");
}

fn holder(sandbox: &Sandbox, first: Version, second: Version) {
    let holder = first.spawn(sandbox, "run NAME -- sh job holder");
    sandbox.wait_for_start("holder");
    second.spawn(sandbox, "run NAME --busy fail -- true").exits(75);
    second.spawn(sandbox, "status NAME").exits(0);
    let waiter = second.spawn(sandbox, "run NAME --wait 50s -- sh job waiter");
    // Redlock has no queue.
    wait_until("the waiter is queued", || {
        sandbox.store == Store::Redlock || sandbox.inspect().waiters.len() == 1
    });
    sandbox.stop("all");
    holder.exits(0);
    waiter.exits(0);
    assert_eq!((sandbox.logged("overlap"), sandbox.logged("start waiter")), (0, 1));
}

fn script_lease(sandbox: &Sandbox, first: Version, second: Version) {
    let token = first.spawn(sandbox, "acquire NAME --ttl 1m").exits(0).stdout;
    second.spawn(sandbox, "try NAME").exits(75);
    for (subcommand, code) in [("check", 0), ("renew", 0), ("release", 0), ("check", 79)] {
        let mut command = sandbox.command_line(second.binary(), &format!("{subcommand} NAME"));
        sandbox.start(command.env("LEASE_TOKEN", token.trim())).exits(code);
    }
    first.spawn(sandbox, "run NAME --busy fail -- true").exits(0);
}

fn cooldown(sandbox: &Sandbox, first: Version, second: Version) {
    first.spawn(sandbox, "run NAME --at-least 5m -- true").exits(0);
    second.spawn(sandbox, "run NAME --busy fail -- true").exits(75);
}

fn pause(sandbox: &Sandbox, first: Version, second: Version) {
    first.spawn(sandbox, "pause NAME --for 1h").exits(0);
    second.spawn(sandbox, "run NAME -- false").exits(0);
    second.spawn(sandbox, "resume NAME").exits(0);
    first.spawn(sandbox, "run NAME -- false").exits(1);
}

fn history(sandbox: &Sandbox, first: Version, second: Version) {
    first.spawn(sandbox, "run NAME -- true").exits(0);
    second.spawn(sandbox, "run NAME -- false").exits(1);
    for version in [first, second] {
        let printed = version.spawn(sandbox, "history NAME --json").exits(0).stdout;
        let runs = printed.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap());
        assert_eq!(runs.map(|run| run["outcome"].clone()).collect::<Vec<_>>(), ["failed", "ok"]);
    }
}

fn once(sandbox: &Sandbox, period: &[&str], first: Version, second: Version) {
    // Every period here starts on a full hour, so both runs must fall within one.
    while jiff::Timestamp::now().as_second() % 3600 > 3540 {
        std::thread::sleep(Duration::from_secs(1));
    }
    sandbox.stop("all");
    for version in [first, second, first] {
        let mut command = sandbox.command_line(version.binary(), "run NAME --busy fail --once");
        sandbox.start(command.args(period).args(["--", "sh", "job", "once"])).exits(0);
        assert_eq!(sandbox.logged("start"), 1, "starts after the {version:?} binary ran");
    }
}
