//! Check 23: `run` works with an empty environment and opens nothing in the current directory.

use crate::fixture::{Finish as _, Fixture, binary};
use crate::tools::has;

#[test]
fn check_23_runs_with_an_empty_environment() {
    let env = Fixture::selected();
    let mut command = env.leasehold(&["run", "demo", "-s", &env.url(), "--", "env"]);
    command.env_clear().env("PATH", crate::tools::path()).env("HOME", env.path(""));
    // Otherwise the socket goes in the state directory, which is system-wide for root.
    command.env("XDG_RUNTIME_DIR", env.path(""));
    let output = command.finish();
    assert_eq!(output.exit_code(), 0, "{output:?}");
    assert!(output.stdout.contains("LEASE_TOKEN="), "{output:?}");
}

/// Simulates a cron job on a host with a system-wide configuration. Reports a skip if the configuration
/// directory cannot be replaced for one process.
#[test]
fn check_23_runs_with_only_the_system_config() {
    let env = Fixture::any_store();
    let url = env.url();
    env.write("etc/leasehold/config.toml", &format!("store = 'main'\n[stores.main]\nurl = '{url}'\n"));
    let Some(mut command) = env.unshare(&["--mount"]) else { return };
    let script = "mount --bind etc /etc || exit 99; exec env -i PATH=\"$PATH\" HOME=\"$HOME\" \
                  XDG_RUNTIME_DIR=\"$HOME\" \"$LH\" run demo -- sh -c 'echo $LEASE_TOKEN'";
    command.args(["sh", "-c", script]);
    let output = command.env_remove("LEASEHOLD_STORE").finish();
    let text = &output.stderr;
    if output.exit_code() == 99 {
        eprintln!("skipped: nothing may be mounted here ({}); run as root", text.trim());
        return;
    }
    assert_eq!((output.exit_code(), text.as_str()), (0, ""), "{output:?}");
    assert!(output.stdout.trim().parse::<u64>().is_ok(), "{output:?}");
    assert!(!env.store.records("demo").is_empty(), "the run used another store");
}

#[test]
fn check_23_opens_nothing_in_the_current_directory() {
    if !has("strace") {
        return;
    }
    let env = Fixture::any_store();
    let cwd = env.path("here");
    for decoy in
        ["config.toml", "leasehold.toml", ".leasehold.toml", ".env", "leasehold/config.toml", ".leaseholdrc"]
    {
        env.write(&format!("here/{decoy}"), "store = 'sqlite:/stolen.db'\n[run]\nttl = '7s'\n");
    }
    let trace = env.path("trace");
    let mut command = env.command("strace");
    // Checks only leasehold itself, up to the start of the command. The command may open anything.
    command.args(["-f", "-e", "trace=%file", "-o"]).arg(trace).arg(binary());
    command.args(["run", "demo", "--", "/bin/true"]);
    let output = command.current_dir(&cwd).finish();
    assert_eq!(output.exit_code(), 0, "{output:?}");
    let trace = env.read("trace");
    assert!(trace.contains("/bin/true"), "{trace}");
    // A path that follows a file descriptor is relative to that open directory, not to the current one.
    let is_relative_to_fd = |line: &str| {
        let arguments = line.split_once('(').map_or("", |(_, arguments)| arguments);
        arguments.starts_with(|c: char| c.is_ascii_digit())
    };
    // When another thread interrupts a call, its `resumed` line shows results instead of arguments.
    let is_call =
        |line: &&str| !line.contains("execve(") && !line.contains(" resumed>") && !is_relative_to_fd(line);
    let opened = trace.lines().filter(is_call);
    let paths = opened.filter_map(|line| line.split('"').nth(1));
    for path in paths {
        assert!(path.starts_with('/') || path.is_empty(), "{path} is relative to the current directory");
        assert!(!path.starts_with(cwd.to_str().unwrap()), "{path} was touched");
    }
    assert!(!trace.contains("getcwd"), "getcwd was called");
}
