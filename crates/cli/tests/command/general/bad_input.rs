//! Bad input: the error suggests a fix, the exit code is 64 or 78, and nothing runs.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

use crate::fixture::{Finish as _, Fixture};

/// The arguments before `-- touch ran` (or all arguments, if prefixed with `!`), the exit code, and expected
/// parts of the message.
const TABLE: &[(&str, i32, &[&str])] = &[
    ("run a --wait 30", 64, &["error[LH0003]: --wait 30: missing unit: write 30s, 30m or 30h\n"]),
    ("run a --ttl -3s", 64, &["LH0003", "--ttl -3s: a duration cannot be negative"]),
    ("run a --wait -1s", 64, &["LH0003", "--wait -1s: a duration cannot be negative"]),
    ("run a --slots -2", 64, &["--slots -2: the number cannot be negative"]),
    ("run a --ttl 0", 64, &["LH0005", "at least 1s"]),
    ("run a --ttl 500ms", 64, &["LH0005", "at least 1s"]),
    ("run a --ttl forever", 64, &["LH0003", "invalid duration"]),
    ("run a --ttl --grace 2s", 64, &["LH0005", "--ttl: its value is missing"]),
    ("run a --timeout 0", 64, &["LH0005", "the timeout must be longer than 0"]),
    ("run a --ttl 9s --grace 4s", 64, &["LH0005", "a third of the TTL", "--grace 3s"]),
    ("run a --busy maybe", 64, &["LH0005", "--busy maybe", "write skip, fail or replace"]),
    ("run a --store-down never", 64, &["LH0005", "write fail, skip or run"]),
    ("run a --scope world", 64, &["LH0005", "write host or fleet"]),
    ("run a --color pink", 64, &["LH0005", "auto, always or never"]),
    ("run a --retry 2", 64, &["LH0001", "unknown flag --retry; did you mean --retries?"]),
    ("run a --max-hold=1m", 64, &["LH0001", "did you mean --at-most?"]),
    ("run a --retry-count=2", 64, &["LH0001", "did you mean --retries?"]),
    ("run a --retry-dely 2s", 64, &["LH0001", "did you mean --retry-delay?"]),
    ("run a --no-more 1h", 64, &["LH0001", "unknown flag --no-more"]),
    (
        "run a --once dayly",
        64,
        &["LH0005", "--once dayly: invalid period", "did you mean daily? For a literal key, use --once-key"],
    ),
    ("run a --once 2months", 64, &["LH0005", "invalid period"]),
    ("run a --tz Mars/Olympus", 64, &["LH0005", "unknown time zone", "Europe/Berlin"]),
    ("run a --at-least 2", 64, &["LH0003", "missing unit: write 2s"]),
    ("run a --overdue 0", 64, &["LH0005", "the limit must be longer than 0"]),
    ("run a --on-fail maybe", 64, &["LH0005", "write hold or release"]),
    ("run a --slots 0", 64, &["LH0005", "a number of at least 1"]),
    ("run a -x", 64, &["LH0001", "-x"]),
    ("run a b", 64, &["LH0001", "unknown argument b"]),
    ("run", 64, &["LH0004", "missing lock name"]),
    ("run -- --ttl", 64, &["LH0004", "missing lock name"]),
    ("run a*", 64, &["LH0004", "'*' at position 2", "try      a\n"]),
    ("run lh:x", 64, &["LH0004", "starts with lh:"]),
    ("run -n", 64, &["LH0001", "-n"]),
    ("run a --note x\u{1b}[31m", 64, &["LH0005", "control character"]),
    ("run a --config /nonexistent.toml", 78, &["LH0080", "/nonexistent.toml"]),
    ("run a -s nowhere", 78, &["LH0080", "unknown store \"nowhere\""]),
    ("run a -s nosuch://h", 78, &["LH0102", "known: sqlite:"]),
    ("run a -s cache:6379", 78, &["LH0102", "write redis://host:6379"]),
    ("run a -s sqlite:x?mode=ro", 78, &["LH0102", "has no option \"mode\"", "known: group"]),
    ("run a -s mysql://h", 78, &["LH0102"]),
    ("!run a", 64, &["LH0002", "you mean    leasehold run a -- COMMAND"]),
    ("!run a --", 64, &["LH0002", "you mean    leasehold run a -- COMMAND"]),
    ("!runn a", 64, &["LH0001", "unknown command runn; did you mean run?"]),
    ("!stauts a", 64, &["LH0001", "did you mean status?"]),
    ("!lock a", 64, &["LH0001", "did you mean run or acquire?"]),
    (
        "!unlock a",
        64,
        &["LH0001", "unknown command unlock", "release (your lease) or break (another holder's)?"],
    ),
    ("run a --nested maybe", 64, &["LH0005", "write reuse or fail"]),
    ("!break a", 64, &["LH0001", "no terminal to confirm on", "leasehold break a --token N --yes"]),
    ("!break a --yes", 64, &["LH0001", "--yes needs --token"]),
    ("!break a --token 0 --yes", 64, &["LH0005", "--token 0: invalid token: expected a number above 0"]),
    ("!break", 64, &["LH0004", "missing lock name"]),
    ("!acquire", 64, &["LH0004", "missing lock name"]),
    ("!acquire a --print csh", 64, &["LH0005", "write sh"]),
    ("!acquire a --ttl 2", 64, &["LH0003", "missing unit: write 2s"]),
    ("!acquire a --wait 5s --no-wait", 64, &["LH0001", "--wait cannot be used with --no-wait"]),
    ("!acquire a --while-pid 0", 64, &["LH0005", "--while-pid 0: there is no such process"]),
    ("!acquire a --while-pid x", 64, &["LH0005", "--while-pid x: invalid value"]),
    ("!try a --wait 5s", 64, &["LH0001", "unknown flag --wait"]),
    ("!check", 64, &["LH0005", "cannot identify the lease: LEASE_NAME is not set", "eval"]),
    ("!check a --left 3", 64, &["LH0003", "missing unit: write 3s"]),
    ("!renew a", 64, &["LH0005", "LEASE_TOKEN is not set"]),
    ("!release a b", 64, &["LH0001", "unknown argument b"]),
    ("!status", 64, &["LH0004"]),
    ("!status a b", 64, &["LH0001", "unknown argument b"]),
    ("!run a --ttl -- touch ran", 64, &["LH0005", "--ttl: its value is missing"]),
    (
        "!init --print fence",
        64,
        &[
            "LH0005",
            "--print fence: unknown file name",
            "write schema.sql, grants.sql, fence.sql or done.sql",
        ],
    ),
    ("!explain nothing", 64, &["LH0005", "exit-codes"]),
];

#[test]
fn usage_errors_suggest_a_fix_and_run_nothing() {
    let env = Fixture::sqlite();
    for (line, expected, parts) in TABLE {
        let args = line.strip_prefix('!').unwrap_or(line).split(' ');
        let command: &[&str] = if line.starts_with('!') { &[] } else { &["--", "touch", "ran"] };
        let output = env.run(&Vec::from_iter(args.chain(command.iter().copied())));
        let text = &output.stderr;
        assert_eq!(output.exit_code(), *expected, "{line}: {text}");
        for part in *parts {
            assert!(text.contains(part), "{line}: {part:?} is missing in {text}");
        }
        assert!(text.starts_with("error[LH"), "{line}: {text}");
        assert!(output.stdout.is_empty(), "{line}: {output:?}");
        assert!(!env.path("ran").exists(), "{line} ran the command");
    }
    assert!(!env.path("locks.db").exists(), "a usage error must not create a store");
}

#[test]
fn invalid_utf8_is_refused_and_raw_name_allows_spaces() {
    let env = Fixture::sqlite();
    let output =
        env.leasehold(&["run"]).arg(OsStr::from_bytes(b"a\xff")).args(["--", "touch", "ran"]).finish();
    assert!(output.stderr.starts_with("error[LH0004]: "), "{output:?}");
    let output = env.run(&["run", "daily report", "--raw-name", "--", "touch", "ran"]);
    assert_eq!(output.exit_code(), 0, "{output:?}");
    assert!(env.path("ran").exists());
}

#[test]
fn variables_are_checked_like_flags() {
    let env = Fixture::sqlite();
    for (name, value, expected, part) in [
        ("LEASEHOLD_TIMEOUT", "5", 64, "error[LH0003]: LEASEHOLD_TIMEOUT: missing unit: write 5s"),
        ("LEASEHOLD_SCOPE", "world", 64, "error[LH0005]: LEASEHOLD_SCOPE: "),
        ("LEASEHOLD_STORE", "nowhere", 78, "(from environment LEASEHOLD_STORE)"),
        ("LEASEHOLD_CONFIG", "/nonexistent.toml", 78, "/nonexistent.toml"),
    ] {
        let mut command = env.leasehold(&["run", "a", "--", "touch", "ran"]);
        let output = command.env(name, value).finish();
        assert_eq!(output.exit_code(), expected, "{output:?}");
        assert!(output.stderr.contains(part), "{output:?}");
    }
    let mut command = env.leasehold(&["run", "a", "--ttl", "2", "--", "touch", "ran"]);
    let output = command.env("LEASEHOLD_JSON", "1").finish();
    assert!(output.stderr.starts_with(r#"{"error":"#), "{output:?}");
    assert!(!env.path("ran").exists());
}

#[test]
fn passwords_are_never_printed() {
    let env = Fixture::sqlite();
    for store in
        ["redis://me:hunter2@h", "redis://me:hunter2@h?x=1", "nope://me:hunter2@h", "redis:me:hunter2@h"]
    {
        for args in [&["run", "a", "--", "true"][..], &["config", "show", "--origin"], &[]] {
            let output = env.leasehold(args).env("LEASEHOLD_STORE", store).finish();
            assert!(!format!("{output:?}").contains("hunter2"), "{args:?} {store}: {output:?}");
        }
    }
}
