//! Without a terminal: what the command inherits, `--only-errors`, and the grace period.

use std::fs::File;

use leasehold_testbed::wait;

use super::{pid_in, shell, spawn};
use crate::fixture::{Finish as _, Finished, Fixture};

#[test]
fn a_kill_after_the_grace_period_is_reported_on_sqlite() {
    let fixture = Fixture::sqlite();
    let wrapper =
        spawn(&fixture, &["run", "job", "--grace", "200ms", "-c", "trap '' TERM; echo $$ > pid; sleep 100"]);
    pid_in(&fixture, "pid");
    wrapper.signal("TERM");
    let Finished { code, stderr, .. } = wrapper.wait();
    assert_eq!(code, Some(137));
    assert!(
        stderr.contains("200ms after SIGTERM and was killed") && stderr.contains("--stop-grace"),
        "{stderr}"
    );
}

#[test]
fn ignored_and_blocked_signals_are_inherited_on_sqlite() {
    let fixture = Fixture::sqlite();
    // The low 32 bits: the C library uses the next two for itself.
    let masks = |line: &str| -> Vec<u64> {
        let finished = shell(&fixture, &format!("{line} grep -E '^Sig(Blk|Ign)' /proc/self/status"));
        assert_eq!(finished.code, Some(0), "{line}: {finished:?}");
        let mask = |line: &str| u64::from_str_radix(&line["SigBlk:\t".len()..], 16).unwrap() & 0x7fff_ffff;
        finished.stdout.lines().map(mask).collect()
    };
    for setting in ["", "--ignore-signal=PIPE,HUP,TTOU,CHLD,ALRM", "--block-signal=CHLD,USR1,TERM,ALRM"] {
        let direct = masks(&format!("exec env {setting}"));
        for wrapper in ["run job", "lead job", "lead job --on-elected true", "run job -- $LH run job"] {
            assert_eq!(masks(&format!("exec env {setting} $LH {wrapper} --")), direct, "{setting} {wrapper}");
        }
    }
}

#[test]
fn open_descriptors_are_inherited_on_sqlite() {
    let fixture = Fixture::sqlite();
    let finished = shell(&fixture, "$LH run job -c 'echo three >&3; echo nine >&9' 3> three 9> nine");
    assert_eq!(finished.code, Some(0), "{finished:?}");
    assert_eq!((fixture.read("three"), fixture.read("nine")), ("three\n".into(), "nine\n".into()));
}

#[test]
fn only_errors_keeps_output_when_the_command_reopens_its_streams_on_sqlite() {
    let fixture = Fixture::sqlite();
    let job = "echo a; echo b > /dev/stdout; echo c >&2; echo d > /dev/stderr; exit 3";
    let Finished { code, stdout, stderr } = fixture.run(&["run", "job", "--only-errors", "-c", job]);
    assert_eq!((code, stdout.as_str()), (Some(3), "a\nb\n"));
    assert!(stderr.ends_with("c\nd\n"), "{stderr}");
}

#[test]
fn only_errors_needs_no_temporary_directory_on_sqlite() {
    let fixture = Fixture::sqlite();
    // About 15 MB, which is more than stays in memory.
    let run = |tmpdir: &str, exit: &str| {
        let job = format!("seq 2000000 && exit {exit}");
        let mut command = fixture.leasehold(&["run", "job", "--only-errors", "-c", &job]);
        command.env("TMPDIR", fixture.path(tmpdir)).stdout(File::create(fixture.path("out")).unwrap());
        (command.finish(), fixture.read("out"))
    };
    let (finished, out) = run("missing", "0");
    assert_eq!((finished.code, out.len()), (Some(0), 0), "{finished:?}");

    let (finished, out) = run("missing", "3");
    assert_eq!(finished.code, Some(3), "{finished:?}");
    assert!(out.starts_with("1\n2\n") && out.ends_with("\n2000000\n") && out.contains(" bytes omitted]"));
    assert!(finished.stderr.contains("TMPDIR"), "{finished:?}");

    let (finished, out) = run("", "3");
    assert_eq!(finished.code, Some(3), "{finished:?}");
    assert!(out.lines().map(|line| line.parse::<u32>().unwrap()).eq(1..=2_000_000));
}

#[test]
fn only_errors_lets_released_descendants_keep_writing_on_sqlite() {
    let fixture = Fixture::sqlite();
    let job = "(until [ -e go ]; do sleep 0.02; done; seq 100000 && touch wrote) &";
    let finished = fixture.run(&["run", "job", "--only-errors", "--descendants", "release", "-c", job]);
    assert_eq!(finished.code, Some(0), "{finished:?}");
    fixture.write("go", "");
    wait::until("the descendant has written", || fixture.path("wrote").exists());
}
