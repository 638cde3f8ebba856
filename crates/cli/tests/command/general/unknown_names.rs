//! What the commands say about a name that they do not know, and about the store that they have read.

use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt as _;

use crate::fixture::{Finish as _, Fixture, binary};

const NOBODY: u32 = 65534;

fn text(env: &Fixture, line: &str) -> String {
    let output = env.run(&Vec::from_iter(line.split(' ')));
    output.stdout + &output.stderr
}

#[test]
fn a_misspelt_job_gets_a_suggestion_until_it_retires() {
    let env = Fixture::sqlite().initialized();
    text(&env, "run report --once daily -- true");
    for command in
        ["history", "history --output", "jobs", "jobs retire", "trigger", "forget", "pause --for 1h"]
    {
        let misspelt = text(&env, &format!("{command} reprot"));
        assert!(misspelt.contains("did you mean the job report?"), "{command}: {misspelt}");
        let unlike = text(&env, &format!("{command} order:17"));
        assert!(!unlike.contains("did you mean") && !unlike.contains("spelling"), "{command}: {unlike}");
    }
    text(&env, "jobs retire report");
    assert!(!text(&env, "history repotr").contains("did you mean"));
}

#[test]
fn no_internal_subcommand_is_suggested() {
    let refused = text(&Fixture::sqlite(), "reboot");
    assert!(refused.contains("unknown command reboot\n"), "{refused}");
}

#[test]
fn history_says_what_is_recorded() {
    let env = Fixture::sqlite().initialized();
    let output = env.run(&["history", "order:17"]);
    assert!(output.code == Some(0) && output.stdout.is_empty(), "{output:?}");
    assert!(output.stderr.contains("locks, idempotent calls and leaders record nothing"), "{output:?}");
    assert!(output.stderr.contains("leasehold status order:17"), "{output:?}");

    env.write_config("[[lock]]\nmatch = \"quiet\"\nno_history = true\n");
    text(&env, "run quiet -- true");
    assert!(text(&env, "history quiet").contains("sets no_history"));
}

#[test]
fn jobs_names_the_local_file_unless_a_store_is_chosen() {
    let env = Fixture::sqlite().initialized();
    // Root's default file is the machine's, so another user runs these, who may not reach the build directory.
    let is_root = rustix::process::geteuid().is_root();
    std::fs::copy(binary(), env.path("leasehold")).unwrap();
    if is_root {
        chown(env.path(""), Some(NOBODY), Some(NOBODY)).unwrap();
    }
    let local = |args: &[&str]| {
        let mut command = env.command(env.path("leasehold"));
        if is_root {
            command.uid(NOBODY).gid(NOBODY);
        }
        command.args(args).env_remove("LEASEHOLD_STORE").finish()
    };
    local(&["run", "report", "--once", "daily", "--", "true"]);
    let listed = local(&["jobs"]);
    assert!(
        listed.stderr.contains("leasehold: the store is ~/") && listed.stdout.lines().count() == 2,
        "{listed:?}"
    );
    for flag in ["--check", "--json"] {
        assert_eq!(local(&["jobs", flag]).stderr, "", "{flag}");
    }
    text(&env, "run report --once daily -- true");
    assert_eq!(env.run(&["jobs"]).stderr, "");
}
