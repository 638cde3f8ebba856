//! The files that `leasehold cron` accepts and refuses.

mod background;
mod commented_out;
mod default_file;
mod limits;
mod name_flag;
mod plain;
mod programs;
mod reboot;

use serde_json::Value;

use crate::fixture::Fixture;

const TABLE: &str = "# nightly\nCRON_TZ=Asia/Shanghai\n0 23 * * * leasehold run report --once daily -- true\n\
                     @weekly /usr/local/bin/leasehold run clean --tz UTC -c 'true' >> /var/log/clean 2>&1\n";

/// Returns each job's name, schedule, zone and period, or the error.
fn check(env: &Fixture, bytes: &[u8]) -> Result<Vec<String>, String> {
    std::fs::write(env.path("crontab"), bytes).unwrap();
    let output = env.run(&["cron", "--check", "crontab", "--json"]);
    if output.code != Some(0) {
        assert_eq!(output.exit_code(), 78, "{output:?}");
        let error = &serde_json::from_str::<Value>(&output.stderr).unwrap()["error"];
        return Err(format!(
            "{} | {}",
            error["message"].as_str().unwrap(),
            error["hint"].as_str().unwrap_or_default()
        ));
    }
    let describe = |line: &str| {
        let job: Value = serde_json::from_str(line).unwrap();
        assert_eq!(job["next"].as_array().unwrap().len(), 3, "{job}");
        ["name", "schedule", "tz", "once"].map(|key| job[key].as_str().unwrap()).join(", ")
    };
    Ok(output.stdout.lines().map(describe).collect())
}

#[test]
fn a_table_is_the_same_however_it_was_saved() {
    let env = Fixture::sqlite();
    let expected = ["report, 0 23 * * *, Asia/Shanghai, daily", "clean, 0 0 * * 0, UTC, 0 0 * * 0"];
    for bytes in [
        TABLE.into(),
        format!("\u{feff}{}", TABLE.replace('\n', "\r\n")).into_bytes(),
        TABLE.replace('\n', "\r").into_bytes(),
        TABLE.trim_end().replace(' ', " \t").into_bytes(),
        [b"# caf\xe9\n", TABLE.as_bytes()].concat(),
    ] {
        assert_eq!(check(&env, &bytes).unwrap(), expected, "{}", String::from_utf8_lossy(&bytes));
    }
    assert!(!env.path("locks.db").exists());
}

#[test]
fn the_recipe_is_accepted() {
    let recipe = include_bytes!("../../../../../docs/recipes/scheduler/crontab");
    assert_eq!(check(&Fixture::sqlite(), recipe).unwrap().len(), 2);
}

#[test]
fn a_job_cannot_have_one_schedule_in_two_zones() {
    let env = Fixture::sqlite();
    let line = "0 9 * * * leasehold run greet -- true";
    env.write("crontab", &format!("CRON_TZ=Asia/Tokyo\n{line}\nCRON_TZ=Europe/Berlin\n{line}\n"));
    let checked = env.run(&["cron", "--check", "--name", "app", "crontab"]);
    assert_eq!(checked.code, Some(78), "{checked:?}");
    assert!(checked.stderr.contains("line 2 has the same name and period in Asia/Tokyo"), "{checked:?}");
}

#[test]
fn a_bad_line_is_named_with_its_fix() {
    let env = Fixture::sqlite();
    for (line, problem, fix) in [
        ("0 25 * * * leasehold run a -- x", "25 is not a valid hour", "0 to 23"),
        ("0 0 31 2 * leasehold run a -- x", "it never fires", "a day"),
        ("0 2 * * leasehold run a -- x", "it has 4 fields", "five fields"),
        ("0 0 2 * * 1 leasehold run a -- x", "weekday must be a name", "MON"),
        ("CRON_TZ=Mars/Olympus", "unknown time zone", "Europe/Berlin"),
        ("0 2 * * * root leasehold run a -- x", "no user column", "--system"),
        ("0 2 * * * leasehold run a -- x && y", "`&&` leaves `y` outside the lock", "-c '"),
        ("0 2 * * * cd /opt && leasehold run a -- x", "`&&` leaves `cd` outside the lock", "-c '"),
        ("0 2 * * * leasehold run a -- x | y", "`|` leaves `y` outside the lock", "-c '"),
        ("0 2 * * * leasehold run a -- x &", "`&` leaves", "-c '"),
        ("0 2 * * * leasehold run a -- x > f", "every skip empties the file", ">>"),
        ("0 2 * * * leasehold run a -- x $(y)", "would run outside the lock", "-c '"),
        ("0 2 * * * leasehold run a -c 'date +%F'", "ends at its first %", r"\%"),
        ("0 2 * * * leasehold run a -s redis://:secret%3D@h -- x", "ends at its first %", r"\%"),
        ("0\u{a0}2 * * * leasehold run a -- x", "U+00A0", "ordinary spaces"),
        ("0 2 * * * leasehold run a --ttl 2 -- x", "missing unit", ""),
        ("0 2 * * * leasehold run a --once order-17 -- x", "order-17 is a constant key", "--once-key"),
        ("0 2 * * * leasehold run a -- x # leasehold: --overdue 26h", "has no effect", "its own flags"),
        ("# leasehold: --overdue 26h\n0 2 * * * leasehold run a -- x", "has no effect", "its own flags"),
        ("LEASEHOLD_NAMESPACE=$STAGE", "is not expanded", "--namespace"),
        ("LEASEHOLD_STORE=redis://${HOST}:6379", "is not expanded", "in full"),
        ("0 2 * * * leasehold run a --dry-run -- x", "would never run", "--check"),
        ("0 2 * * * leasehold run a --retries 1 --once-after start -- x", "retries cannot be used", ""),
        (
            "0 1 * * * leasehold run report --once daily -- other",
            "line 3 has the same name and period",
            "own name",
        ),
    ] {
        let error = check(&env, format!("{TABLE}{line}\n").as_bytes()).unwrap_err();
        let (message, hint) = error.split_once(" | ").unwrap();
        assert!(
            message.starts_with("crontab line 5: ") && message.contains(problem) && hint.contains(fix),
            "{error}"
        );
    }
}

#[test]
fn a_line_that_is_probably_a_mistake_gives_a_warning() {
    let env = Fixture::sqlite();
    for (rest, expected) in [
        ("-- /no/such/file", "does not exist"),
        ("-- true +%F", "ends at its first %"),
        ("--once-key k -- true", "constant key"),
        ("--once daily -- true", "add --retries"),
        ("--once daily --retries 2 -- true", ""),
    ] {
        env.write("crontab", &format!("0 * * * * leasehold run a {rest}\n"));
        let output = env.run(&["cron", "--check", "--name", "app", "crontab"]);
        let warning = &output.stderr;
        assert!(output.code == Some(0) && warning.contains(expected), "{rest}: {output:?}");
        assert_eq!(warning.is_empty(), expected.is_empty(), "{rest}: {warning}");
    }
}

#[test]
fn an_unusable_file_is_refused() {
    let env = Fixture::sqlite();
    let utf16: Vec<_> = TABLE.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (bytes, expected) in [
        (utf16, "line 1 has a NUL"),
        (b"# a\n# b\0".to_vec(), "line 2 has a NUL"),
        (b"\x1b[32m# a".to_vec(), "line 1: the line starts with a control character"),
        (b"# nothing\n".to_vec(), "has no job"),
        (vec![b'#'; (1 << 20) + 1], "larger than 1 MiB"),
    ] {
        let error = check(&env, &bytes).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}
