//! The controlling terminal: which process group the command joins, and who gets the foreground.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::fs::FileType;
use rustix::io::Errno;
use rustix::process::{Pid, getpgrp, test_kill_process_group};
use rustix::stdio::{stderr, stdin, stdout};
use rustix::termios::{tcgetpgrp, tcsetpgrp};
use serde::{Deserialize, Serialize};

use crate::sys::ffi;

/// Where the command runs. A terminal has one foreground process group, and only that group can read from it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Placement {
    /// In its own process group: there is no terminal, or this job is in the background.
    Background,
    /// In its own process group, which takes the foreground.
    Foreground,
    /// In the caller's foreground group, because other processes there may need the terminal too: the rest of a
    /// pipeline, or the siblings that `xargs -P` or a script's `&` started.
    Shared(i32),
}

/// The controlling terminal, whatever stdin is.
#[derive(Debug)]
pub(crate) struct Terminal(OwnedFd);

impl Terminal {
    /// Opens the controlling terminal, or returns `None` if there is none.
    pub(crate) fn open() -> Option<Self> {
        ffi::open_terminal().map(Self)
    }

    /// Whether this process is in the foreground group.
    pub(crate) fn is_ours(&self) -> bool {
        owns(self.0.as_fd())
    }

    /// Whether the terminal has been closed.
    pub(crate) fn has_hung_up(&self) -> bool {
        matches!(tcgetpgrp(&self.0), Err(Errno::IO | Errno::NOTTY))
    }

    /// Moves `group` to the foreground, if this process is there now.
    pub(crate) fn give_to(&self, group: Pid) {
        if self.is_ours() {
            let _ = tcsetpgrp(&self.0, group);
        }
    }

    /// Takes the foreground back from `group`, or from a group that is gone. A shell that has taken it meanwhile keeps it.
    pub(crate) fn take_from(&self, group: Pid) {
        let is_gone = |owner| test_kill_process_group(owner) == Err(Errno::SRCH);
        if tcgetpgrp(&self.0).is_ok_and(|owner| owner == group || is_gone(owner)) {
            let _ = tcsetpgrp(&self.0, getpgrp());
        }
    }
}

impl Placement {
    /// Decides from this process's terminal and standard streams.
    pub(crate) fn choose(terminal: Option<&Terminal>) -> Self {
        if !terminal.is_some_and(Terminal::is_ours) {
            Self::Background
        } else if stdin_in_foreground() && !is_pipe(stdout()) && !is_pipe(stderr()) {
            Self::Foreground
        } else {
            Self::Shared(getpgrp().as_raw_nonzero().get())
        }
    }
}

/// Whether stdin is a terminal and this process is in its foreground group.
pub(crate) fn stdin_in_foreground() -> bool {
    owns(stdin())
}

/// Whether a shell with job control can resume `group` after it stops. None is above a session leader's group.
pub(crate) fn is_resumable(group: i32) -> bool {
    ffi::session() != Pid::from_raw(group)
}

fn owns(terminal: BorrowedFd<'_>) -> bool {
    tcgetpgrp(terminal).is_ok_and(|group| group == getpgrp())
}

/// Returns whether a stream is a pipe. Sockets count, because some shells build pipelines from socket pairs.
fn is_pipe(stream: BorrowedFd<'_>) -> bool {
    let kind = rustix::fs::fstat(stream).map(|stat| FileType::from_raw_mode(stat.st_mode));
    matches!(kind, Ok(FileType::Fifo | FileType::Socket))
}
