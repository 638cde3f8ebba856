//! Decides which of the command's processes get a signal.

use leasehold::config::SignalScope;

use crate::sys::{os, processes, signals};

/// Shells do not pass a signal on, and run a trap only after their foreground child has ended.
const SHELLS: [&str; 16] = [
    "sh", "ash", "dash", "bash", "rbash", "hush", "ksh", "mksh", "lksh", "oksh", "posh", "yash", "zsh",
    "fish", "csh", "tcsh",
];

/// The processes that get a signal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Recipients {
    Main,
    /// The command's process group.
    Group,
    /// Also the descendants that have left that group.
    Tree,
}

impl Recipients {
    /// Chooses for a signal that another process has sent. `main` is the command's main process.
    pub(crate) fn of(signal: i32, scope: Option<SignalScope>, main: Option<i32>) -> Self {
        // The others ask a server to reload, to reopen its logs and the like, and would kill its workers.
        let is_for_all = matches!(signal, libc::SIGTERM | libc::SIGCONT | libc::SIGWINCH)
            || signals::KEYBOARD.contains(&signal);
        let manages = |pid| processes::handles(pid, signal) && !is_shell(pid);
        match scope {
            Some(SignalScope::Main) => Self::Main,
            Some(_) => Self::Tree,
            None if !is_for_all && main.is_some_and(manages) => Self::Main,
            None => Self::Group,
        }
    }
}

/// Returns whether a process is a shell.
pub(crate) fn is_shell(pid: i32) -> bool {
    let mut paths = processes::executable(pid).into_iter().chain(os::first_argument(pid));
    paths.any(|path| path.file_name().is_some_and(|name| is_shell_name(&name.to_string_lossy())))
}

/// Accepts names such as `-bash`, `ksh93`, `zsh-5.9` and `bash (deleted)`.
fn is_shell_name(name: &str) -> bool {
    let name = name.trim_start_matches('-').trim_end_matches(" (deleted)").trim_end_matches("-static");
    SHELLS.contains(&name.trim_end_matches(|letter: char| letter.is_ascii_digit() || "-.".contains(letter)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recognizes_shells_by_name() {
        for name in ["sh", "-bash", "ksh93", "zsh-5.9", "bash (deleted)", "bash-static"] {
            assert!(is_shell_name(name), "{name}");
        }
        for name in ["ssh", "python3.11", "busybox", "sh-server", "gunicorn: master [app]", ""] {
            assert!(!is_shell_name(name), "{name}");
        }
    }
}
