//! Output that is labelled or kept: what reaches its reader, and what a flood or a slow reader does to the run.

use std::fs::File;
use std::io::{self, Read as _};
use std::process::Stdio;

use leasehold_testbed::wait;
use serde_json::Value;

use super::{pid_in, shell, touch};
use crate::any_store::schema;
use crate::fixture::{Fixture, Process};

/// Starts a scheduler whose lines each run once, at once.
fn scheduler(fixture: &Fixture, flags: &[&str], lines: &[&str], stdout: impl Into<Stdio>) -> Process {
    let lines: Vec<_> =
        lines.iter().map(|line| format!("* * * * * * leasehold run --once 365d {line}\n")).collect();
    fixture.write("crontab", &lines.concat());
    let mut command = fixture.leasehold(&[&["cron", "--name", "app", "crontab"], flags].concat());
    Process::spawn(command.stdout(stdout).stderr(create(fixture, "err")))
}

fn create(fixture: &Fixture, file: &str) -> File {
    File::create(fixture.path(file)).unwrap()
}

/// Waits until the run has stored its output, and returns that.
fn kept(fixture: &Fixture, name: &str) -> Value {
    let read = || fixture.run(&["history", name, "--output", "--json"]).stdout;
    wait::until("the output is kept", || !read().is_empty());
    serde_json::from_str(&read()).unwrap()
}

fn stop(scheduler: Process) {
    scheduler.signal("TERM");
    assert_eq!(scheduler.wait().exit_code(), 0);
}

fn peak_memory_kib(pid: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    status.split_once("VmHWM:").unwrap().1.split_whitespace().next().unwrap().parse().unwrap()
}

#[test]
fn labels_go_only_to_the_schedulers_own_streams() {
    let fixture = Fixture::sqlite().initialized();
    let lines = [
        r#"a -c 'echo "one${LEASEHOLD_CRON_OUTPUT-}"; echo two >&2; printf three'"#,
        "dump -c 'echo data' >> dump",
        "quiet --only-errors -c 'echo hidden'",
        "loud --only-errors -c 'echo shown; exit 1'",
    ];
    let cron =
        scheduler(&fixture, &["--label-output", "--keep-output", "1k"], &lines, create(&fixture, "out"));
    for (name, text) in [("dump", "data\n"), ("quiet", "hidden\n"), ("loud", "shown\n")] {
        assert_eq!(kept(&fixture, name)["text"], text);
    }
    kept(&fixture, "a");
    stop(cron);
    let out = fixture.read("out");
    let labelled = out.lines().map(|line| line.split_once(' ').unwrap());
    let mut texts: Vec<_> =
        labelled.map(|(time, text)| time.parse::<jiff::Timestamp>().map(|_| text).unwrap()).collect();
    texts.sort_unstable();
    assert_eq!(texts, ["a: one", "a: three", "loud: shown"]);
    assert!(fixture.read("err").contains("Z a: two\n"));
    assert_eq!(fixture.read("dump"), "data\n");
}

#[test]
fn json_lines_of_jobs_that_share_a_pipe_never_mix() {
    let fixture = Fixture::sqlite().initialized();
    let lines = ["a", "b"]
        .map(|name| format!("{name} -c 'head -c 300000 /dev/urandom; yes {name} | head -200000 | xargs'"));
    let (mut reader, writer) = io::pipe().unwrap();
    let flags = ["--label-output", "--keep-output", "10", "--json"];
    let cron = scheduler(&fixture, &flags, &[&lines[0], &lines[1]], writer);
    let reading = std::thread::spawn(move || io::read_to_string(&mut reader).unwrap());
    for name in ["a", "b"] {
        assert_eq!(kept(&fixture, name)["failure"], Value::Null);
    }
    stop(cron);
    assert!(schema::check("cron-output", &reading.join().unwrap()) > 400);
}

/// A job prints `bytes` of each kind to a reader that at first reads nothing for longer than the TTL.
fn flood(bytes: u64) {
    for source in ["yes $(seq -s. 40)", "tr '\\0' x < /dev/zero", "cat /dev/urandom"] {
        let fixture = Fixture::sqlite().initialized();
        let script = format!(
            "echo $LEASE_HOLDER | cut -d/ -f2 > pid; {source} | head -c {bytes}; echo end; touch printed; \
             until [ -e measured ]; do sleep 0.1; done"
        );
        fixture.write("job.sh", &script);
        let (mut reader, writer) = io::pipe().unwrap();
        // Its own messages, one for each renewal, go to the full pipe too.
        let line = "flood --ttl 6s -vv -- sh job.sh 2>&1";
        let cron = scheduler(&fixture, &["--label-output", "--keep-output", "32KiB"], &[line], writer);
        let run = pid_in(&fixture, "pid");
        if source.starts_with("yes") {
            let renewals = || fixture.status("flood")["holders"][0]["renewals"].as_u64().unwrap();
            wait::until("the lease outlives its TTL", || renewals() >= 4);
        }
        let before = peak_memory_kib(run);
        let mut chunk = vec![0; 1 << 16];
        let reading = std::thread::spawn(move || {
            std::iter::from_fn(|| Some(reader.read(&mut chunk).unwrap() as u64).filter(|count| *count > 0))
                .sum::<u64>()
        });
        let patience = wait::TIMEOUT * u32::try_from(1 + bytes / 50_000_000).unwrap();
        assert!(wait::within(patience, || fixture.path("printed").exists()));
        // The kernel only approximates the peak, so it may even fall.
        let growth = peak_memory_kib(run).saturating_sub(before);
        println!("{source}: {before} KiB, and then {growth} KiB more");
        assert!(growth < 4096, "{source}: {growth} KiB");
        touch(&fixture, "measured");
        let kept = kept(&fixture, "flood");
        assert_eq!(kept["failure"], Value::Null);
        assert!(kept["text"].as_str().unwrap().ends_with("end\n"));
        assert!(kept["omitted_bytes"].as_u64().unwrap().abs_diff(bytes - 32_768) < 8);
        stop(cron);
        assert!(reading.join().unwrap() > bytes / 2);
    }
}

#[test]
#[cfg_attr(xtask, heavy)]
fn a_flood_keeps_its_lease_and_takes_no_memory() {
    flood(12 << 20);
}

/// A debug build needs a whole processor for minutes, which it does not get beside the sweeps of faults.
#[test]
#[cfg_attr(xtask, tier(full), alone)]
fn a_gigabyte_keeps_its_lease_and_takes_no_memory() {
    flood(1 << 30);
}

#[test]
fn a_stuck_reader_delays_neither_the_release_nor_the_kept_output_and_loses_nothing() {
    for is_signalled in [false, true] {
        let fixture = Fixture::sqlite().initialized();
        let (mut reader, writer) = io::pipe().unwrap();
        // The pipe is full, whatever its size, once `head` has blocked.
        let mut filler = Process::spawn(
            fixture.shell("exec head -c 2000000 /dev/zero").stdout(writer.try_clone().unwrap()),
        );
        wait::until("the pipe is full", || rustix::io::ioctl_fionread(&reader).unwrap() >= 65_536);
        let args = ["run", "demo", "--keep-output", "1k", "-c", "echo first; sleep 0.2; echo last"];
        let mut run = Process::spawn(fixture.leasehold(&args).stdout(writer));
        assert_eq!(kept(&fixture, "demo")["text"], "first\nlast\n");
        assert!(fixture.is_free("demo") && run.is_running() && filler.is_running());
        drop(filler);
        if is_signalled {
            run.signal("TERM");
        } else {
            assert!(io::read_to_string(&mut reader).unwrap().ends_with("\0first\nlast\n"));
        }
        assert_eq!(run.wait().exit_code(), 0);
    }
}

#[test]
fn a_closed_or_full_destination_fails_the_command_as_it_would_without_the_capture() {
    let fixture = Fixture::sqlite().initialized();
    let output = shell(&fixture, "{ $LH run demo --keep-output 1k -- yes; echo $? >&2; } | head -1");
    assert_eq!((output.stdout.as_str(), output.stderr.as_str()), ("y\n", "141\n"));
    let output = shell(&fixture, "$LH run dump --once-key k --keep-output 1k -- echo data > /dev/full");
    assert_eq!(output.exit_code(), 1);
    assert!(output.stderr.contains("cannot write the command's output: No space left"), "{output:?}");
    assert_eq!(shell(&fixture, "$LH run dump --once-key k -- echo again").stdout, "again\n");
}

#[test]
fn a_released_process_can_still_print() {
    let fixture = Fixture::sqlite().initialized();
    let script = "(until [ -e go ]; do sleep 0.05; done; echo late) & echo early";
    let args = ["run", "demo", "--keep-output", "1k", "--descendants", "release", "-c", script];
    let mut run = fixture.spawn(&args);
    wait::until("the run has exited", || !run.is_running());
    touch(&fixture, "go");
    assert_eq!(run.wait().stdout, "early\nlate\n");
    assert_eq!(kept(&fixture, "demo")["text"], "early\n");
}
