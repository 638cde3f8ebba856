//! The warning about a line that leaves its work in the background.

use std::fmt::Write as _;
use std::path::Path;

use crate::fixture::Fixture;

/// Returns the commands that get the warning.
fn warned_of<'a>(shell: &str, commands: &[&'a str]) -> Vec<&'a str> {
    let env = Fixture::sqlite();
    let mut table = format!("SHELL={shell}\n");
    for command in commands {
        writeln!(table, "@daily {command}").unwrap();
    }
    env.write("crontab", &table);
    let output = env.run(&["cron", "--check", "crontab"]);
    assert_eq!(output.exit_code(), 0, "{output:?}");
    let warnings: Vec<_> = output.stderr.lines().filter(|line| line.contains("in the background")).collect();
    let has_warning = |number: usize| warnings.iter().any(|line| line.contains(&format!(" line {number}: ")));
    (2..).zip(commands).filter(|(number, _)| has_warning(*number)).map(|(_, command)| *command).collect()
}

#[test]
fn work_that_nothing_waits_for_is_warned_of() {
    let commands = [
        "work &",
        "work&",
        "work >/dev/null 2>&1 & # nightly",
        "work &%input",
        "nohup work &",
        "(work &)",
        "(cd /app && work) &",
        "{ work; } &",
        "work & disown",
        "work & echo $! > pid",
        "first & wait; second &",
        "nice bash -lc 'work &'",
        "leasehold run a -c 'work &'",
        "leasehold run b -- sh -c 'work &'",
    ];
    assert_eq!(warned_of("/bin/sh", &commands), commands);
}

#[test]
fn another_ampersand_is_not() {
    let commands = [
        "first && second",
        "work > log 2>&1",
        "work >&2",
        "work &>> log",
        "curl 'http://localhost/?a=1&'",
        "echo \"&\"",
        r"echo \&",
        "work # &",
        "cat%&",
        "first & second & wait",
        "for part in 1 2; do work $part & done; wait",
        "server & check; kill $!",
        "work |& logger",
        "echo $((1 & 2)) ${URL//&/,}",
        "grep -c '&' file",
        "ssh other sh -c 'work &'",
        "leasehold run a -- echo '&'",
    ];
    assert_eq!(warned_of("/bin/bash", &commands), [""; 0]);
}

#[test]
fn dash_takes_a_redirection_of_bash_for_the_background() {
    let commands = ["work &> log", "leasehold run a -c 'work &>> log'"];
    assert_eq!(warned_of("/bin/dash", &commands), commands);
    if Path::new("/bin/sh").canonicalize().unwrap().ends_with("dash") {
        assert_eq!(warned_of("/bin/sh", &commands), commands);
    }
}
