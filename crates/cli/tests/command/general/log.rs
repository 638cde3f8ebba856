//! Log destinations: messages go to exactly one of stderr, the journal, syslog and a file.

use std::collections::BTreeMap;
use std::os::unix::net::UnixDatagram;
use std::process::Output;

use crate::test_env::{BINARY, Place, Running, code, stderr, until};
use crate::tools::unshare;

/// Mounts the test's directories over `/run` and `/dev`, for one process and its children.
const ELSEWHERE: &str = "
    for device in null zero urandom; do
        touch dev/$device && mount --bind /dev/$device dev/$device || exit 99
    done
    # The test's own directory may be in /dev/shm.
    mkdir -p dev/shm && mount --bind /dev/shm dev/shm || exit 99
    ln -sfn /proc/self/fd dev/fd; mount --bind run /run && mount --rbind dev /dev || exit 99
    ";

/// A simulated host whose journal and syslog sockets belong to the test.
struct Machine {
    place: Place,
    journal: UnixDatagram,
    syslog: UnixDatagram,
}

impl Machine {
    fn new() -> Self {
        let place = Place::sqlite();
        for folder in ["run/systemd/journal", "dev"] {
            std::fs::create_dir_all(place.path(folder)).unwrap();
        }
        let bind = |path: &str| {
            let socket = UnixDatagram::bind(place.path(path)).unwrap();
            socket.set_nonblocking(true).unwrap();
            socket
        };
        Self { journal: bind("run/systemd/journal/socket"), syslog: bind("dev/log"), place }
    }

    /// Runs a shell line on the simulated host. Returns `None` if mounting is not permitted.
    fn shell(&self, line: &str) -> Option<Output> {
        let mut command = unshare(&["--mount"])?;
        command.args(["sh", "-c", &format!("{ELSEWHERE}{line}")]);
        self.place.settle(&mut command);
        let output = command.env("LH", BINARY).output().unwrap();
        let text = stderr(&output);
        if code(output.status) == 99 {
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
        assert!(fields.insert(key, value).is_none(), "a field stands there twice");
    }
    assert!(entry.is_empty());
    fields
}

#[test]
fn the_journal_gets_fields_and_stderr_nothing() {
    let machine = Machine::new();
    let inner = "\"$LH\" --log journal run demo --nested fail -- true";
    let held = format!("\"$LH\" --log journal -v run demo -- {inner}");
    let Some(output) = machine.shell(&held) else { return };
    assert_eq!((code(output.status), stderr(&output).as_str()), (75, ""), "{output:?}");
    let entries = machine.entries();
    let said = |part: &str| {
        let found = entries.iter().find(|entry| entry["MESSAGE"].contains(part));
        found.unwrap_or_else(|| panic!("{part}: {entries:?}"))
    };
    let released = said("demo released after ");
    assert_eq!((released["PRIORITY"].as_str(), released["LEASE_NAME"].as_str()), ("6", "demo"));
    assert!(released["LEASE_TOKEN"].parse::<u64>().is_ok() && released.contains_key("LEASE_HOLDER"));
    assert!(!said("ttl 30s").contains_key("LEASE_TOKEN"));
    let refused = said("error[LH0042]: ");
    assert_eq!((refused["PRIORITY"].as_str(), refused["LEASEHOLD_CODE"].as_str()), ("3", "LH0042"));
    assert!(refused["MESSAGE"].contains("\n  hint "), "{refused:?}");
    assert!(entries.iter().all(|entry| entry["SYSLOG_IDENTIFIER"] == "leasehold"));
}

#[test]
fn a_stderr_that_is_the_journal_is_found_out_and_not_written_to() {
    let machine = Machine::new();
    let line = "\"$LH\" run 'a b' -- true";
    let stream = "$(stat -L -c %d:%i /proc/self/fd/2)";
    let Some(output) = machine.shell(&format!("export JOURNAL_STREAM={stream}; {line}")) else { return };
    assert_eq!((code(output.status), stderr(&output).as_str()), (64, ""), "{output:?}");
    assert_eq!(machine.entries()[0]["LEASEHOLD_CODE"], "LH0004");
    // An inherited `JOURNAL_STREAM` is stale once stderr has been redirected.
    let output = machine.shell(&format!("export JOURNAL_STREAM={stream}; {line} 2> other")).unwrap();
    assert_eq!((code(output.status), machine.entries().len()), (64, 0), "{output:?}");
    assert!(machine.place.read("other").starts_with("error[LH0004]: "));
}

#[test]
fn syslog_gets_lines_as_from_services() {
    let machine = Machine::new();
    let Some(output) = machine.shell("LEASEHOLD_LOG=syslog \"$LH\" run demo -- /none") else { return };
    assert_eq!((code(output.status), stderr(&output).as_str()), (127, ""), "{output:?}");
    let lines = received(&machine.syslog);
    let lines: Vec<_> = lines.iter().map(|line| String::from_utf8_lossy(line)).collect();
    // Facility 3, severity 3, then a fixed-width timestamp.
    let text = lines[0].strip_prefix("<27>").unwrap_or_else(|| panic!("{lines:?}"));
    assert!(text["Dec 18 16:52:27 ".len()..].starts_with("leasehold["), "{lines:?}");
    assert!(text.contains("]: error[LH") && lines.len() > 1, "{lines:?}");
}

#[test]
fn several_write_to_one_file_and_each_line_is_whole() {
    let place = Place::sqlite();
    let run = |index: i32| {
        let name = format!("demo{index}");
        Running::of(place.leasehold(["-vv", "--log", "all.log", "run", &name, "--", "true"]))
    };
    for running in (0..6).map(run).collect::<Vec<_>>() {
        let output = running.output();
        assert_eq!((code(output.status), stderr(&output).as_str()), (0, ""), "{output:?}");
    }
    let text = place.read("all.log");
    for line in text.lines() {
        let (time, rest) = line.split_once(' ').unwrap();
        assert!(time.parse::<jiff::Timestamp>().is_ok() && time.ends_with('Z'), "{line}");
        assert!(rest.starts_with("leasehold[") && rest.contains("]: "), "{line}");
    }
    assert_eq!(text.matches(" released after ").count(), 6, "{text}");
    let output =
        place.leasehold(["--json", "--log", "json.log", "run", "demo", "--", "/none"]).output().unwrap();
    assert!(output.stderr.is_empty(), "{output:?}");
    assert_eq!(crate::any_store::schema::check("error", &place.read("json.log")), 1);
    assert!(place.read("json.log").contains("\"at\":\""));
}

#[test]
fn what_is_said_of_a_lost_lease_stands_in_the_log_alone() {
    let place = Place::sqlite();
    let file = "[run]\nlog = '/somewhere/else.log'\n[[lock]]\nmatch = 'd*'\nlog = 'LOG'\n";
    let log = place.path("jobs.log");
    place.write(".config/leasehold/config.toml", &file.replace("LOG", log.to_str().unwrap()));
    let running = place.start(&["--ttl", "3s"], "sleep 60");
    let token = place.status("demo")["token"].to_string();
    let broken = place.leasehold(["break", "demo", "--token", &token, "--yes"]).output().unwrap();
    assert_eq!(code(broken.status), 0, "{broken:?}");
    let output = running.output();
    assert_eq!((code(output.status), stderr(&output).as_str()), (79, ""), "{output:?}");
    let text = place.read("jobs.log");
    let stopping = text.find("]: demo: stopping the command, ").unwrap_or_else(|| panic!("{text}"));
    assert!(text.find("]: error[LH0031]: ").is_some_and(|lost| lost > stopping), "{text}");
    let shown = place.leasehold(["config", "show", "demo", "--origin"]).output().unwrap();
    let shown = String::from_utf8(shown.stdout).unwrap();
    let row = shown.lines().find(|line| line.starts_with("log ")).unwrap();
    assert!(row.contains("jobs.log") && row.ends_with("config.toml [[lock]] \"d*\" log"), "{row}");
}

#[test]
fn a_log_that_cannot_be_opened_stops_a_job_before_it_starts_and_later_never() {
    let place = Place::sqlite();
    let run = |log: &str| place.leasehold(["-v", "run", "demo", "--log", log, "--", "touch", "ran"]).output();
    let output = run("/nowhere/jobs.log").unwrap();
    assert_eq!(code(output.status), 64, "{output:?}");
    assert!(stderr(&output).starts_with("error[LH0005]: --log /nowhere/jobs.log: "), "{output:?}");
    assert!(stderr(&output).contains("\n  hint ") && !place.path("ran").exists(), "{output:?}");
    let output = run("jornal").unwrap();
    assert!(stderr(&output).contains("write stderr, journal, syslog or a file"), "{output:?}");
    assert!(!place.path("ran").exists());
    // `/dev/full` can be opened, but every write fails.
    let output = run("/dev/full").unwrap();
    assert!(code(output.status) == 0 && place.path("ran").exists(), "{output:?}");
    let text = stderr(&output);
    assert_eq!(
        text.matches("cannot write to the log /dev/full, using stderr instead: ").count(),
        1,
        "{text}"
    );
    assert!(text.contains("leasehold: demo released after "), "{text}");
}

#[test]
fn a_wrong_command_line_is_told_on_stderr_as_well() {
    let place = Place::sqlite();
    for words in
        [&["--log", "x.log", "run", "a b", "--", "true"][..], &["run", "--log=x.log", "demo", "--ttl", "2"]]
    {
        let output = place.leasehold(words).output().unwrap();
        assert_eq!(code(output.status), 64, "{output:?}");
        let first = stderr(&output).lines().next().unwrap().to_owned();
        assert!(first.starts_with("error[LH") && place.read("x.log").contains(&first), "{first}");
    }
}

#[test]
fn no_log_has_a_password() {
    let place = Place::sqlite();
    let secret = "hunter2-and-no-other-word";
    let url = format!("redis://locks:{secret}@127.0.0.1:1/0");
    let words = ["-vv", "--log", "x.log", "-s", &url, "--timeout", "200ms", "run", "demo", "--", "true"];
    let output = place.leasehold(words).output().unwrap();
    assert_eq!(code(output.status), 69, "{output:?}");
    let text = place.read("x.log");
    assert!(text.contains("127.0.0.1:1") && !text.contains(secret), "{text}");
}

/// The background renewer of `--while-pid` has no usable stderr.
#[test]
fn a_renewer_in_the_background_has_a_log() {
    let place = Place::sqlite();
    let script = "\"$LH\" --log x.log acquire demo --ttl 3s --while-pid $$ > token; read line";
    let mut command = place.shell(script);
    command.stdin(std::process::Stdio::piped());
    let _script = Running::of(command);
    until("the lease was taken", || place.read("token").ends_with('\n'));
    let token = place.read("token");
    let broken = place.leasehold(["break", "demo", "--token", token.trim(), "--yes"]).output().unwrap();
    assert_eq!(code(broken.status), 0, "{broken:?}");
    until("the renewer has told it", || place.read("x.log").contains("error[LH0031]: "));
}
