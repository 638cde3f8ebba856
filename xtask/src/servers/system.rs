//! Finds and runs the machine's own programs.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use crate::Result;

/// Whether a program is installed.
pub(crate) fn on_path(tool: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    // An ordinary user's PATH often lacks these.
    let admin = ["/usr/sbin", "/sbin"].map(PathBuf::from);
    let mut files = std::env::split_paths(&path).chain(admin).map(|directory| directory.join(tool));
    // MariaDB installs `mysqld` as a link to its own server.
    let is_alias =
        |file: &PathBuf| tool == "mysqld" && file.canonicalize().is_ok_and(|real| real.ends_with("mariadbd"));
    files.any(|file| file.is_file() && !is_alias(&file))
}

/// Runs a command and returns its output. If it fails, the error has the end of its error output.
pub(super) fn run(command: &mut Command) -> Result<String> {
    let program = command.get_program().to_string_lossy().into_owned();
    let output = command.stdin(Stdio::null()).output().map_err(|error| format!("{program}: {error}"))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let errors = String::from_utf8_lossy(&output.stderr);
    let lines: Vec<&str> = errors.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    Err(format!("{program} failed: {}", lines[lines.len().saturating_sub(3)..].join("; ")).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_quotes_the_end_of_the_error_output() {
        let error = run(Command::new("sh").args(["-c", "printf '1\\n2\\n3\\n\\n4\\n' >&2; exit 3"]));
        assert_eq!(error.unwrap_err().to_string(), "sh failed: 2; 3; 4");
        assert!(on_path("sh") && !on_path("no-such-program"));
    }
}
