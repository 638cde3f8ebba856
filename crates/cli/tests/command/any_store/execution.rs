//! Check 1 and the first part of check 2: how a command starts and exits, and what it inherits.
#![cfg_attr(xtask, with(redlock))]

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::process::Stdio;

use crate::fixture::{Finish as _, Fixture, Process};

#[test]
fn check_01_exits_with_the_command_status() {
    let env = Fixture::any_store();
    for (script, expected) in
        [("exit 0", 0), ("exit 7", 7), ("exit 255", 255), ("kill -KILL $$", 137), ("kill -TERM $$", 143)]
    {
        let output = env.run(&["run", "demo", "--", "sh", "-c", script]);
        assert_eq!(output.exit_code(), expected, "{script}: {output:?}");
        assert!(output.stderr.is_empty() && output.stdout.is_empty(), "{script}: {output:?}");
        assert!(env.is_free("demo"), "{script}");
    }
}

#[test]
fn check_01_failed_start_releases_the_lock() {
    let env = Fixture::any_store();
    let plain = env.write("plain", "echo hi\n");
    let orphan = env.write("orphan", "#!/nonexistent/interpreter\n");
    std::fs::set_permissions(&orphan, std::os::unix::fs::PermissionsExt::from_mode(0o700)).unwrap();
    for (command, expected, message) in [
        ("/nonexistent/command", 127, "this host has no such file"),
        ("no-such-command-anywhere", 127, "not found"),
        ("cat -v f", 127, "with -c"),
        (plain.to_str().unwrap(), 126, "chmod +x"),
        (orphan.to_str().unwrap(), 127, "interpreter"),
    ] {
        let output = env.run(&["run", "demo", "--", command]);
        assert_eq!(output.exit_code(), expected, "{command}: {output:?}");
        let text = &output.stderr;
        assert!(text.starts_with("error[LH0041]: ") && text.contains(message), "{command}: {text}");
        assert!(env.is_free("demo"), "{command}");
    }
}

#[test]
fn arguments_are_passed_verbatim() {
    let env = Fixture::any_store();
    let unusual: &[&[u8]] =
        &[b"-v", b"--help", b"--", b"a b", b"", b"$(id)", b"*", b"\n", b"\xff\xfe", b"--ttl"];
    let mut command = env.leasehold(&["run", "demo", "--", "printf", "<%s>"]);
    command.args(unusual.iter().map(|word| OsStr::from_bytes(word)));
    let output = command.stdout(std::fs::File::create(env.path("out")).unwrap()).finish();
    let expected: Vec<u8> = unusual.iter().flat_map(|word| [b"<", *word, b">"].concat()).collect();
    assert_eq!(OsStr::from_bytes(&std::fs::read(env.path("out")).unwrap()), OsStr::from_bytes(&expected));
    assert_eq!(output.exit_code(), 0);
}

#[test]
fn environment_has_the_lease_but_no_claim_id() {
    let env = Fixture::any_store();
    let mut command = env.leasehold(&["run", "demo", "--ttl", "2m", "--", "env"]);
    command
        .env("LEASE_TOKEN", "of an outer run")
        .env("LEASEHOLD_NAMESPACE", "prod")
        .env("OTHER", "kept")
        .env_remove("LH");
    let text = command.finish().stdout;
    let value = |name: &str| {
        let mut values = text.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix('='));
        let value = values.next().unwrap_or_else(|| panic!("{name} is missing in {text}"));
        assert_eq!(values.next(), None, "{name} twice");
        value.to_owned()
    };
    assert_eq!(value("LEASE_NAME"), "demo");
    assert!(value("LEASE_TOKEN").parse::<u64>().unwrap() > 0);
    assert_eq!(value("LEASE_HOLDER").split('/').count(), 3);
    assert_eq!(value("LEASE_TTL_MS"), "120000");
    assert_eq!(value("LEASE_AT_MOST_AT"), "", "must be set, for scripts that use set -u");
    assert_eq!(value("LEASEHOLD_STORE"), env.url());
    assert_eq!(value("OTHER"), "kept");
    // A claim id has 128 bits, so a leaked one would be the only run of 32 hex digits.
    let long = text.split(|c: char| !c.is_ascii_hexdigit()).any(|word| word.len() >= 32);
    assert!(!long, "possible claim id in the environment: {text}");
}

#[test]
fn environment_has_the_at_most_deadline() {
    let env = Fixture::any_store();
    let args = ["run", "demo", "--at-most", "1h", "--", "sh", "-c", "echo $LEASE_AT_MOST_AT"];
    let now = || leasehold::Clock::system().wall_micros() / 1_000_000;
    let before = now();
    let text = env.run(&args).stdout;
    let deadline: jiff::Timestamp = text.trim().parse().unwrap();
    let deadline = u64::try_from(deadline.as_second()).unwrap();
    assert!((before + 3600..=now() + 3600).contains(&deadline), "{text}, from {before}");
}

#[test]
fn tokens_rise_from_run_to_run() {
    let env = Fixture::any_store();
    let token = || {
        let output = env.run(&["run", "demo", "--", "sh", "-c", "echo $LEASE_TOKEN"]);
        output.stdout.trim().parse::<u64>().unwrap()
    };
    let tokens: Vec<u64> = (0..5).map(|_| token()).collect();
    assert!(tokens.windows(2).all(|pair| pair[0] < pair[1]), "{tokens:?}");
}

#[test]
fn check_02_stdio_is_inherited() {
    let env = Fixture::any_store();
    let mut command = env.leasehold(&["run", "demo", "--", "sh", "-c", "cat; echo to-stderr >&2"]);
    command.stdin(Stdio::piped());
    let mut running = Process::spawn(&mut command);
    running.type_in("piped in\0\u{1}\n");
    let output = running.wait();
    assert_eq!(output.stdout, "piped in\0\u{1}\n");
    assert_eq!(output.stderr, "to-stderr\n");
    for descriptor in ["0", "1", "2"] {
        let output = env.run(&["run", "demo", "--", "test", "-t", descriptor]);
        assert_eq!(output.exit_code(), 1, "{descriptor} must not look like a terminal");
    }
}

#[test]
fn closed_stderr_is_harmless() {
    let env = Fixture::any_store();
    assert_eq!(env.shell("exec $LH -v run demo -- sh -c 'exit 5' 2>&-").finish().code, Some(5));
}
