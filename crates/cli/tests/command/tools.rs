//! Finds and runs the programs that tests need besides `leasehold`.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use leasehold_testbed::servers::find;

/// The programs that shell lines call, with one for each package that they come from.
const PROGRAMS: [&str; 12] =
    ["sh", "sleep", "sed", "grep", "bash", "script", "setsid", "unshare", "mount", "ps", "strace", "curl"];

/// A `PATH` that has only the directories of those programs.
pub(crate) fn path() -> OsString {
    let mut directories = Vec::new();
    for mut program in PROGRAMS.into_iter().filter_map(find) {
        program.pop();
        if !directories.contains(&program) {
            directories.push(program);
        }
    }
    std::env::join_paths(directories).unwrap()
}

/// Whether a program is installed. Reports a skip if it is not.
pub(crate) fn has(program: &str) -> bool {
    let found = find(program).is_some();
    if !found {
        let package = match program {
            "cc" => "gcc",
            "ps" => "procps",
            "script" => "bsdutils",
            "unshare" => "util-linux",
            other => other,
        };
        eprintln!("skipped: {program} is missing; install {package}");
    }
    found
}

/// A command for a program that may be outside of `PATH`.
pub(crate) fn tool(program: &str) -> Command {
    Command::new(find(program).unwrap_or_else(|| PathBuf::from(program)))
}

/// Compiles C source into a library for `LD_PRELOAD`. Returns `None`, and reports a skip, without a compiler.
pub(crate) fn preload(directory: &Path, source: &str) -> Option<PathBuf> {
    if !has("cc") {
        return None;
    }
    std::fs::write(directory.join("shim.c"), source).unwrap();
    let mut cc = tool("cc");
    cc.args(["-O1", "-Wall", "-Werror", "-shared", "-fPIC", "-o", "shim.so", "shim.c", "-ldl"]);
    let output = cc.current_dir(directory).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    Some(directory.join("shim.so"))
}

/// The shell's `kill`, which needs no package.
pub(crate) fn kill_command() -> Command {
    let mut command = tool("sh");
    command.args(["-c", "kill \"$@\"", "sh"]);
    command
}

/// `unshare` with these flags, in a new user namespace unless the caller is root. Returns `None`, and reports a skip,
/// if that is not permitted.
pub(crate) fn unshare(flags: &[&str]) -> Option<Command> {
    let command = || {
        let mut command = tool("unshare");
        if !rustix::process::geteuid().is_root() {
            // The user stays the same, because servers refuse to run as root.
            command.args(["--map-current-user", "--keep-caps"]);
        }
        command.args(flags);
        command
    };
    let probe = has("unshare").then(|| command().arg("true").output().unwrap())?;
    if !probe.status.success() {
        let error = String::from_utf8_lossy(&probe.stderr);
        eprintln!("skipped: {}; run as root, or enable user namespaces", error.trim());
    }
    probe.status.success().then(command)
}
