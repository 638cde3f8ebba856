//! Check 1 and the first part of check 2: how a command starts and exits, and what it inherits.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::process::Stdio;

use crate::test_env::{Running, TestEnv, code, stderr, stdout};

#[test]
fn check_01_exits_with_the_command_status() {
    let env = TestEnv::new();
    for (script, expected) in
        [("exit 0", 0), ("exit 7", 7), ("exit 255", 255), ("kill -KILL $$", 137), ("kill -TERM $$", 143)]
    {
        let output = env.leasehold(["run", "demo", "--", "sh", "-c", script]).output().unwrap();
        assert_eq!(code(output.status), expected, "{script}: {output:?}");
        assert!(output.stderr.is_empty() && output.stdout.is_empty(), "{script}: {output:?}");
        assert!(env.is_free("demo"), "{script}");
    }
}

#[test]
fn check_01_failed_start_releases_the_lock() {
    let env = TestEnv::new();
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
        let output = env.leasehold(["run", "demo", "--", command]).output().unwrap();
        assert_eq!(code(output.status), expected, "{command}: {output:?}");
        let text = stderr(&output);
        assert!(text.starts_with("error[LH0041]: ") && text.contains(message), "{command}: {text}");
        assert!(env.is_free("demo"), "{command}");
    }
}

#[test]
fn arguments_are_passed_verbatim() {
    let env = TestEnv::new();
    let unusual: &[&[u8]] =
        &[b"-v", b"--help", b"--", b"a b", b"", b"$(id)", b"*", b"\n", b"\xff\xfe", b"--ttl"];
    let args = ["run", "demo", "--", "printf", "<%s>"].map(OsString::from);
    let args = args.into_iter().chain(unusual.iter().map(|word| OsString::from_vec(word.to_vec())));
    let output = env.leasehold(args).output().unwrap();
    let expected: Vec<u8> = unusual.iter().flat_map(|word| [b"<", *word, b">"].concat()).collect();
    assert_eq!(OsStr::from_bytes(&output.stdout), OsStr::from_bytes(&expected));
    assert_eq!(code(output.status), 0);
}

#[test]
fn environment_has_the_lease_but_no_claim_id() {
    let env = TestEnv::new();
    let mut command = env.leasehold(["run", "demo", "--ttl", "2m", "--", "env"]);
    command.env("LEASE_TOKEN", "of an outer run").env("LEASEHOLD_NAMESPACE", "prod").env("OTHER", "kept");
    let text = stdout(&command.output().unwrap());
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
    let env = TestEnv::new();
    let args = ["run", "demo", "--at-most", "1h", "--", "sh", "-c", "echo $LEASE_AT_MOST_AT"];
    let now = || leasehold::Clock::system().wall_micros() / 1_000_000;
    let before = now();
    let text = stdout(&env.leasehold(args).output().unwrap());
    let deadline: jiff::Timestamp = text.trim().parse().unwrap();
    let deadline = u64::try_from(deadline.as_second()).unwrap();
    assert!((before + 3600..=now() + 3600).contains(&deadline), "{text}, from {before}");
}

#[test]
fn tokens_rise_from_run_to_run() {
    let env = TestEnv::new();
    let token = || {
        let output = env.leasehold(["run", "demo", "--", "sh", "-c", "echo $LEASE_TOKEN"]).output().unwrap();
        stdout(&output).trim().parse::<u64>().unwrap()
    };
    let tokens: Vec<u64> = (0..5).map(|_| token()).collect();
    assert!(tokens.windows(2).all(|pair| pair[0] < pair[1]), "{tokens:?}");
}

#[test]
fn check_02_stdio_is_inherited() {
    let env = TestEnv::new();
    let mut command = env.leasehold(["run", "demo", "--", "sh", "-c", "cat; echo to-stderr >&2"]);
    command.stdin(Stdio::piped());
    let mut running = Running::spawn(command);
    running.type_in("piped in\0\u{1}\n");
    let output = running.output();
    assert_eq!(stdout(&output), "piped in\0\u{1}\n");
    assert_eq!(stderr(&output), "to-stderr\n");
    for descriptor in ["0", "1", "2"] {
        let output = env.leasehold(["run", "demo", "--", "test", "-t", descriptor]).output().unwrap();
        assert_eq!(code(output.status), 1, "{descriptor} must not look like a terminal");
    }
}

#[test]
fn closed_stderr_is_harmless() {
    let env = TestEnv::new();
    let script = format!("exec {} -v run demo -- sh -c 'exit 5' 2>&-", crate::test_env::BINARY);
    let mut command = std::process::Command::new("sh");
    command.args(["-c", &script]);
    env.configure(&mut command);
    assert_eq!(code(command.output().unwrap().status), 5);
}
