//! Says what to do about a command that could not be started.

use std::ffi::OsStr;
use std::io::ErrorKind;
use std::path::Path;

/// Returns whether a word is no file's name, but a line that only a shell can run.
pub(crate) fn is_shell_line(word: &OsStr) -> bool {
    let is_syntax = |c: char| c.is_whitespace() || "|&;<>$`".contains(c);
    word.to_string_lossy().trim().contains(is_syntax) && !Path::new(word).exists()
}

/// Returns the advice for a program whose start has failed with this error.
pub(super) fn hint(program: &OsStr, error: ErrorKind) -> &'static str {
    let path = Path::new(program);
    let text = program.to_string_lossy();
    let has_directory = text.contains('/');
    let is_on_path = || {
        let directories = std::env::var_os("PATH").unwrap_or_default();
        std::env::split_paths(&directories).any(|directory| directory.join(path).is_file())
    };
    let is_found = if has_directory { path.is_file() } else { is_on_path() };
    let is_assignment = text.split_once('=').is_some_and(|(name, _)| !name.contains('/'));
    if has_directory && path.is_dir() {
        "this is a directory; name the program in it"
    } else if is_found && error == ErrorKind::NotFound {
        "the file exists: check that the interpreter on its #! line is installed"
    } else if is_found {
        "chmod +x makes a script executable"
    } else if is_shell_line(program) {
        "this is taken as the name of one program; give a shell line with -c in place of --"
    } else if is_assignment {
        "only a shell sets variables like this; put env before it"
    } else if has_directory && error != ErrorKind::NotFound {
        "check that this user may enter each directory of the path"
    } else if path.is_absolute() {
        "this host has no such file; check its spelling, and that it is installed or mounted here"
    } else if has_directory {
        "the working directory has no such file; use an absolute path"
    } else if path.is_file() {
        "PATH lacks the working directory; put ./ before the name"
    } else {
        "use an absolute path; cron has a short PATH"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cause_has_its_own_hint() {
        let directory = tempfile::tempdir().unwrap();
        let script = directory.path().join("my script");
        std::fs::write(&script, "").unwrap();
        let script = script.to_str().unwrap();
        for (program, error, part) in [
            ("/nonexistent/report.sh", ErrorKind::NotFound, "this host has no such file"),
            ("/nonexistent/report.sh", ErrorKind::PermissionDenied, "each directory"),
            ("./nonexistent.sh", ErrorKind::NotFound, "the working directory has no such file"),
            ("nonexistent-program", ErrorKind::NotFound, "cron has a short PATH"),
            // Tests run in the crate's directory.
            ("Cargo.toml", ErrorKind::NotFound, "put ./ before"),
            ("cat -v f", ErrorKind::NotFound, "with -c"),
            ("/bin/cat -v f", ErrorKind::NotFound, "with -c"),
            ("MODE=/fast", ErrorKind::NotFound, "put env before"),
            ("/", ErrorKind::PermissionDenied, "a directory"),
            ("sh", ErrorKind::NotFound, "interpreter"),
            (script, ErrorKind::NotFound, "interpreter"),
            (script, ErrorKind::PermissionDenied, "chmod +x"),
        ] {
            let hint = hint(program.as_ref(), error);
            assert!(hint.contains(part), "{program}: {hint}");
        }
        assert!(!is_shell_line(script.as_ref()));
    }
}
