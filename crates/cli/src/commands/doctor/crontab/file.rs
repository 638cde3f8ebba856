//! Checks for properties of a crontab file that make cron ignore or misread it.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use leasehold_query::format::command_line;

use super::{Problem, problem};

/// Returns the problems of the file at `path`, which has this `text` and is called `shown` in messages.
/// `owner` is the user id that must own it, if it is a system crontab.
pub(super) fn check(path: &Path, shown: &Path, text: &str, owner: Option<u32>) -> Vec<Problem> {
    let command = |words: &[&str]| command_line(words.iter().map(AsRef::as_ref).chain([shown.as_os_str()]));
    let mut problems = Vec::new();
    if text.contains("\r\n") {
        problems.push(problem(
            "the file has Windows line endings, and cron keeps the CR as part of each command and value",
            command(&["sed", "-i", r"s/\r$//"]),
        ));
    }
    let lone_cr = text.split('\n').position(|line| line.strip_suffix('\r').unwrap_or(line).contains('\r'));
    if let Some(index) = lone_cr {
        problems.push(problem(
            format!("line {} ends with CR alone, so cron reads the next as part of it", index + 1),
            command(&["sed", "-i", r"s/\r/\n/g"]),
        ));
    }
    if text.starts_with('\u{feff}') {
        problems.push(problem(
            "line 1 starts with a byte order mark, so cron ignores that line or the whole file",
            "save the file as UTF-8 without one",
        ));
    }
    if !text.ends_with('\n') && lone_cr.is_none() {
        problems.push(problem(
            "the last line has no newline, so cron ignores that line or the whole file",
            format!("echo >> {}", command(&[])),
        ));
    }
    let name = shown.file_name().unwrap_or_default().to_string_lossy();
    let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '-';
    if shown.starts_with("/etc/cron.d") && !name.chars().all(is_plain) {
        let renamed = shown.with_file_name(name.replace(|c| !is_plain(c), "-"));
        problems.push(problem(
            "cron on Debian and Ubuntu ignores a file whose name has anything but letters, digits, _ and -",
            command_line(["mv".as_ref(), "-n".as_ref(), shown.as_os_str(), renamed.as_os_str()]),
        ));
    }
    let Ok(metadata) = std::fs::metadata(path) else { return problems };
    if metadata.mode() & 0o022 != 0 {
        problems.push(problem(
            format!("cron ignores a file that others may write (mode {:o})", metadata.mode() & 0o777),
            command(&["chmod", "go-w"]),
        ));
    }
    if owner.is_some_and(|owner| ![0, owner].contains(&metadata.uid())) {
        problems.push(problem(
            "cron ignores a system crontab that root does not own",
            format!("review the file, then: {}", command(&["chown", "root"])),
        ));
    }
    problems
}
