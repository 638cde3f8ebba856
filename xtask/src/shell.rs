//! Runs external commands that must succeed.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::command::cargo_package_vars;
use crate::{Result, sys};

/// Returns a `cargo` command with these space-separated arguments.
pub(crate) fn cargo(args: &str) -> Command {
    let mut command = Command::new("cargo");
    for name in cargo_package_vars() {
        command.env_remove(name);
    }
    command.args(args.split_whitespace());
    command
}

/// Runs a command and returns its standard output, without trailing whitespace. The error includes its standard
/// error, unless the caller redirected that.
pub(crate) fn output(command: &mut Command) -> Result<String> {
    let program = command.get_program().to_string_lossy().into_owned();
    let output = command.stdin(Stdio::null()).output().map_err(|error| format!("{program}: {error}"))?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        return Err(format!("{program} failed ({}) {stderr}", output.status).trim_end().into());
    }
    Ok(String::from_utf8(output.stdout)?.trim_end().to_owned())
}

/// Runs a command with its output on the terminal.
pub(crate) fn run(command: &mut Command) -> Result<()> {
    output(command.stdout(Stdio::inherit()).stderr(Stdio::inherit())).map(drop)
}

/// Writes a script for `RUSTC_WORKSPACE_WRAPPER`, unless it is unchanged: Cargo rebuilds when its time changes.
pub(crate) fn write_rustc_wrapper(file: &Path, script: &str) -> Result<()> {
    // Bash, because `sh` may drop variables such as `CARGO_BIN_EXE_leasehold-bench`.
    let text = format!("#!/usr/bin/env bash\n{script}\n");
    if !fs::read_to_string(file).is_ok_and(|found| found == text) {
        file.parent().map(fs::create_dir_all).transpose()?;
        fs::write(file, text)?;
        sys::set_mode(file, 0o755)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn returns_the_output_or_the_error_message() {
        let sh = |script| output(Command::new("sh").args(["-c", script]));
        assert_eq!(sh("echo a b").unwrap(), "a b");
        assert_eq!(sh("echo no >&2; exit 3").unwrap_err().to_string(), "sh failed (exit status: 3) no");
    }
}
