//! Log destinations: messages go to exactly one of stderr, the journal, syslog and a file.

use std::collections::BTreeMap;
use std::os::unix::net::UnixDatagram;

use leasehold_testbed::wait;

use crate::fixture::{Finish as _, Finished, Fixture, Process};

/// Mounts the test's directories over `/run` and `/dev`, for one process and its children.
const MOUNT_SOCKETS: &str = "
    for device in null zero urandom; do
        touch dev/$device && mount --bind /dev/$device dev/$device || exit 99
    done
    # The test's own directory may be in /dev/shm.
    mkdir -p dev/shm && mount --bind /dev/shm dev/shm || exit 99
    ln -sfn /proc/self/fd dev/fd; mount --bind run /run && mount --rbind dev /dev || exit 99
    ";

/// A simulated host whose journal and syslog sockets belong to the test.
struct Machine {
    env: Fixture,
    journal: UnixDatagram,
    syslog: UnixDatagram,
}

impl Machine {
    fn new() -> Self {
        let env = Fixture::sqlite().initialized();
        for dir in ["run/systemd/journal", "dev"] {
            std::fs::create_dir_all(env.path(dir)).unwrap();
        }
        let bind = |path: &str| {
            let socket = UnixDatagram::bind(env.path(path)).unwrap();
            socket.set_nonblocking(true).unwrap();
            socket
        };
        Self { journal: bind("run/systemd/journal/socket"), syslog: bind("dev/log"), env }
    }

    /// Runs a shell line on the simulated host. Returns `None` if mounting is not permitted.
    fn shell(&self, line: &str) -> Option<Finished> {
        let mut command = self.env.unshare(&["--mount"])?;
        command.args(["sh", "-c", &format!("{MOUNT_SOCKETS}{line}")]);
        let output = command.finish();
        let text = &output.stderr;
        if output.exit_code() == 99 {
            eprintln!("skipped: nothing may be mounted here ({}); run as root", text.trim());
            return None;
        }
        Some(output)
    }

    /// Returns the fields of each entry that the journal received.
    fn entries(&self) -> Vec<BTreeMap<String, String>> {
        received(&self.journal).iter().map(|entry| fields(entry)).collect()
    }
}

fn received(socket: &UnixDatagram) -> Vec<Vec<u8>> {
    let mut bytes = vec![0; 1 << 16];
    std::iter::from_fn(|| socket.recv(&mut bytes).ok().map(|count| bytes[..count].to_vec())).collect()
}

/// Parses an entry as journald does. A field is `KEY=value`, or a key followed by a length-prefixed value.
fn fields(mut entry: &[u8]) -> BTreeMap<String, String> {
    let mut fields = BTreeMap::new();
    while let Some(end) = entry.iter().position(|byte| *byte == b'\n') {
        let line = String::from_utf8(entry[..end].to_vec()).unwrap();
        entry = &entry[end + 1..];
        let (key, value) = match line.split_once('=') {
            Some((key, value)) => (key.to_owned(), value.to_owned()),
            None => {
                let (length, rest) = entry.split_first_chunk::<8>().unwrap();
                let (value, rest) = rest.split_at(usize::try_from(u64::from_le_bytes(*length)).unwrap());
                entry = rest.strip_prefix(b"\n").unwrap();
                (line, String::from_utf8(value.to_vec()).unwrap())
            }
        };
        assert!(fields.insert(key, value).is_none(), "duplicate field");
    }
    assert!(entry.is_empty());
    fields
}

#[test]
fn journal_receives_structured_fields() {
    let machine = Machine::new();
    let inner = "\"$LH\" --log journal run demo --nested fail -- true";
    let held = format!("\"$LH\" --log journal -v run demo -- {inner}");
    let Some(output) = machine.shell(&held) else { return };
    assert_eq!((output.exit_code(), output.stderr.as_str()), (75, ""), "{output:?}");
    let entries = machine.entries();
    let entry_with = |part: &str| {
        let found = entries.iter().find(|entry| entry["MESSAGE"].contains(part));
        found.unwrap_or_else(|| panic!("{part}: {entries:?}"))
    };
    let released = entry_with("demo released after ");
    assert_eq!((released["PRIORITY"].as_str(), released["LEASE_NAME"].as_str()), ("6", "demo"));
    assert!(released["LEASE_TOKEN"].parse::<u64>().is_ok() && released.contains_key("LEASE_HOLDER"));
    assert!(!entry_with("ttl 30s").contains_key("LEASE_TOKEN"));
    let refused = entry_with("error[LH0042]: ");
    assert_eq!((refused["PRIORITY"].as_str(), refused["LEASEHOLD_CODE"].as_str()), ("3", "LH0042"));
    assert!(refused["MESSAGE"].contains("\n  hint "), "{refused:?}");
    assert!(entries.iter().all(|entry| entry["SYSLOG_IDENTIFIER"] == "leasehold"));
}

#[test]
fn journal_stream_is_detected() {
    let machine = Machine::new();
    let line = "\"$LH\" run 'a b' -- true";
    let stream = "$(stat -L -c %d:%i /proc/self/fd/2)";
    let Some(output) = machine.shell(&format!("export JOURNAL_STREAM={stream}; {line}")) else { return };
    assert_eq!((output.exit_code(), output.stderr.as_str()), (64, ""), "{output:?}");
    assert_eq!(machine.entries()[0]["LEASEHOLD_CODE"], "LH0004");
    // An inherited `JOURNAL_STREAM` is stale once stderr has been redirected.
    let output = machine.shell(&format!("export JOURNAL_STREAM={stream}; {line} 2> other")).unwrap();
    assert_eq!((output.exit_code(), machine.entries().len()), (64, 0), "{output:?}");
    assert!(machine.env.read("other").starts_with("error[LH0004]: "));
}

#[test]
fn syslog_uses_the_daemon_facility() {
    let machine = Machine::new();
    let Some(output) = machine.shell("LEASEHOLD_LOG=syslog \"$LH\" run demo -- /none") else { return };
    assert_eq!((output.exit_code(), output.stderr.as_str()), (127, ""), "{output:?}");
    let lines = received(&machine.syslog);
    let lines: Vec<_> = lines.iter().map(|line| String::from_utf8_lossy(line)).collect();
    // Facility 3, severity 3, then a fixed-width timestamp.
    let text = lines[0].strip_prefix("<27>").unwrap_or_else(|| panic!("{lines:?}"));
    assert!(text["Dec 18 16:52:27 ".len()..].starts_with("leasehold["), "{lines:?}");
    assert!(text.contains("]: error[LH") && lines.len() > 1, "{lines:?}");
}

#[test]
fn concurrent_writers_keep_lines_whole() {
    let env = Fixture::sqlite().initialized();
    let run = |index: i32| {
        let name = format!("demo{index}");
        env.spawn(&["-vv", "--log", "all.log", "run", &name, "--", "true"])
    };
    for running in (0..6).map(run).collect::<Vec<_>>() {
        let output = running.wait();
        assert_eq!((output.exit_code(), output.stderr.as_str()), (0, ""), "{output:?}");
    }
    let text = env.read("all.log");
    for line in text.lines() {
        let (time, rest) = line.split_once(' ').unwrap();
        assert!(time.parse::<jiff::Timestamp>().is_ok() && time.ends_with('Z'), "{line}");
        assert!(rest.starts_with("leasehold[") && rest.contains("]: "), "{line}");
    }
    assert_eq!(text.matches(" released after ").count(), 6, "{text}");
    let output = env.run(&["--json", "--log", "json.log", "run", "demo", "--", "/none"]);
    assert!(output.stderr.is_empty(), "{output:?}");
    assert_eq!(crate::any_store::schema::check("error", &env.read("json.log")), 1);
    assert!(env.read("json.log").contains("\"at\":\""));
}

#[test]
fn lease_loss_goes_only_to_the_log() {
    let env = Fixture::sqlite().initialized();
    let file = "[run]\nlog = '/somewhere/else.log'\n[[lock]]\nmatch = 'd*'\nlog = 'LOG'\n";
    let log = env.path("jobs.log");
    env.write_config(&file.replace("LOG", log.to_str().unwrap()));
    let running = env.hold(&["--ttl", "9s"], "sleep 600");
    let token = env.status("demo")["token"].to_string();
    let broken = env.run(&["break", "demo", "--token", &token, "--yes"]);
    assert_eq!(broken.exit_code(), 0, "{broken:?}");
    let output = running.wait();
    assert_eq!((output.exit_code(), output.stderr.as_str()), (79, ""), "{output:?}");
    let text = env.read("jobs.log");
    let stopping = text.find("]: demo: stopping the command, ").unwrap_or_else(|| panic!("{text}"));
    assert!(text.find("]: error[LH0031]: ").is_some_and(|lost| lost > stopping), "{text}");
    let shown = env.run(&["config", "show", "demo", "--origin"]);
    let shown = shown.stdout;
    let row = shown.lines().find(|line| line.starts_with("log ")).unwrap();
    assert!(row.contains("jobs.log") && row.ends_with("config.toml [[lock]] \"d*\" log"), "{row}");
}

#[test]
fn unopenable_log_is_fatal_but_write_errors_are_not() {
    let env = Fixture::sqlite().initialized();
    let run = |log: &str| env.run(&["-v", "run", "demo", "--log", log, "--", "touch", "ran"]);
    let output = run("/nowhere/jobs.log");
    assert_eq!(output.exit_code(), 64, "{output:?}");
    assert!(output.stderr.starts_with("error[LH0005]: --log /nowhere/jobs.log: "), "{output:?}");
    assert!(output.stderr.contains("\n  hint ") && !env.path("ran").exists(), "{output:?}");
    let output = run("jornal");
    assert!(output.stderr.contains("write stderr, journal, syslog or a file"), "{output:?}");
    assert!(!env.path("ran").exists());
    // `/dev/full` can be opened, but every write fails.
    let output = run("/dev/full");
    assert!(output.exit_code() == 0 && env.path("ran").exists(), "{output:?}");
    let text = &output.stderr;
    assert_eq!(
        text.matches("cannot write to the log /dev/full, using stderr instead: ").count(),
        1,
        "{text}"
    );
    assert!(text.contains("leasehold: demo released after "), "{text}");
}

#[test]
fn usage_errors_also_go_to_stderr() {
    let env = Fixture::sqlite().initialized();
    for args in
        [&["--log", "x.log", "run", "a b", "--", "true"][..], &["run", "--log=x.log", "demo", "--ttl", "2"]]
    {
        let output = env.run(args);
        assert_eq!(output.exit_code(), 64, "{output:?}");
        let first = output.stderr.lines().next().unwrap().to_owned();
        assert!(first.starts_with("error[LH") && env.read("x.log").contains(&first), "{first}");
    }
}

#[test]
fn passwords_are_never_logged() {
    let env = Fixture::sqlite().initialized();
    let secret = "hunter2-and-no-other-word";
    let url = format!("redis://locks:{secret}@127.0.0.1:1/0");
    let args = ["-vv", "--log", "x.log", "-s", &url, "--timeout", "200ms", "run", "demo", "--", "true"];
    let output = env.run(&args);
    assert_eq!(output.exit_code(), 69, "{output:?}");
    let text = env.read("x.log");
    assert!(text.contains("127.0.0.1:1") && !text.contains(secret), "{text}");
}

/// The background renewer of `--while-pid` has no usable stderr.
#[test]
fn background_renewer_logs() {
    let env = Fixture::sqlite().initialized();
    let script = "\"$LH\" --log x.log acquire demo --ttl 9s --while-pid $$ > token; read line";
    let mut command = env.shell(script);
    command.stdin(std::process::Stdio::piped());
    let _script = Process::spawn(&mut command);
    wait::until("the lease is acquired", || env.read("token").ends_with('\n'));
    let token = env.read("token");
    let broken = env.run(&["break", "demo", "--token", token.trim(), "--yes"]);
    assert_eq!(broken.exit_code(), 0, "{broken:?}");
    wait::until("the renewer logs the loss", || env.read("x.log").contains("error[LH0031]: "));
}
