//! What `leasehold cron` tells a `run` about its line, apart from the firing. The command gets none of these variables.

use std::ffi::OsString;

use super::failure_note::NOTE_VARIABLE;

/// The shell for `-c`, and for a crontab without `SHELL`.
pub(crate) const DEFAULT_SHELL: &str = "/bin/sh";
/// The crontab's shell. `SHELL` itself will not do, because the scheduler may have inherited that.
pub(crate) const SHELL_VARIABLE: &str = "LEASEHOLD_FIRING_SHELL";
/// Where the command starts. The `run` stays where its scheduler is, so that a relative path means the same to both.
/// Only a plain line has it.
pub(crate) const DIRECTORY_VARIABLE: &str = "LEASEHOLD_FIRING_DIRECTORY";

/// A line with one of these programs puts its own work in another session.
const DETACHING_PROGRAMS: [&str; 4] = ["screen", "setsid", "start-stop-daemon", "tmux"];

/// Returns the shell for `-c`.
pub(super) fn shell() -> OsString {
    std::env::var_os(SHELL_VARIABLE).unwrap_or_else(|| DEFAULT_SHELL.into())
}

/// Returns the changes to the command's environment.
pub(crate) fn for_command(is_scheduled: bool) -> impl Iterator<Item = (&'static str, Option<String>)> {
    let directory = std::env::var(DIRECTORY_VARIABLE).ok().filter(|_| is_scheduled);
    let removed = [(SHELL_VARIABLE, None), (DIRECTORY_VARIABLE, None), (NOTE_VARIABLE, None)];
    removed.into_iter().chain(directory.map(|directory| ("PWD", Some(directory))))
}

/// Returns whether the command is a plain line whose daemons, such as `gpg-agent`, are no part of its work.
pub(super) fn excludes_daemons(is_scheduled: bool, command: &[OsString]) -> bool {
    let is_plain = is_scheduled && std::env::var_os(DIRECTORY_VARIABLE).is_some();
    is_plain && command.last().is_some_and(|line| !detaches_its_work(&line.to_string_lossy()))
}

fn detaches_its_work(line: &str) -> bool {
    DETACHING_PROGRAMS.iter().any(|program| contains_word(line, program))
}

fn contains_word(text: &str, word: &str) -> bool {
    text.match_indices(word).any(|(at, _)| {
        !text[..at].ends_with(char::is_alphabetic)
            && !text[at + word.len()..].starts_with(char::is_alphabetic)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_detaches_its_work_if_it_names_a_program_for_that() {
        for line in [
            "setsid ./work",
            "cd app&&/usr/bin/screen -dm ./work",
            "sh -c 'tmux new -d ./work'",
            "./start-tmux.sh",
            "start-stop-daemon -Sbx ./work",
        ] {
            assert!(detaches_its_work(line), "{line}");
        }
        for line in ["tar c screenshots | gpg -c", "./render --offscreen", "nohup ./work &"] {
            assert!(!detaches_its_work(line), "{line}");
        }
    }
}
