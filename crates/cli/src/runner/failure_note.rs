//! Passes what follows a failure from a scheduled `run` to its scheduler, so that the log has one message for the failure.
//!
//! The scheduler must write that message, because a run may be killed, or its output redirected. But only the run knows
//! whether a retry is left.

use std::io::{self, Read as _, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::net::UnixStream;
use std::process::{Child, Command};
use std::sync::OnceLock;

use crate::sys::ffi;

/// The number of the run's end of a socket. The command gets neither.
pub(crate) const NOTE_VARIABLE: &str = "LEASEHOLD_FIRING_NOTE";
/// Above the numbers that a line's redirections may use.
const MIN_DESCRIPTOR: i32 = 100;
const MAX_BYTES: u64 = 4096;

static TO_SCHEDULER: OnceLock<UnixStream> = OnceLock::new();

/// The scheduler's end of the socket.
pub(crate) struct FailureNote(UnixStream);

impl FailureNote {
    /// Starts a `run` that can send a note.
    pub(crate) fn spawn(run: &mut Command) -> io::Result<(Child, Self)> {
        let (own, theirs) = UnixStream::pair()?;
        own.set_nonblocking(true)?;
        let theirs = ffi::make_inheritable(theirs.into(), MIN_DESCRIPTOR)?;
        let child = run.env(NOTE_VARIABLE, theirs.as_raw_fd().to_string()).spawn()?;
        Ok((child, Self(own)))
    }

    /// Returns the note of a run that has exited, if it has sent one.
    pub(crate) fn read(self) -> Option<String> {
        let mut bytes = Vec::new();
        // This fails after the last byte if a process that the run has left still has the other end.
        drop(self.0.take(MAX_BYTES).read_to_end(&mut bytes));
        if bytes.is_empty() {
            return None;
        }
        Some(String::from_utf8_lossy(&bytes).into_owned())
    }
}

/// Takes over the socket from the scheduler. A scheduled run calls this once, before it starts its guard.
pub(crate) fn connect() {
    let number = std::env::var(NOTE_VARIABLE).ok().and_then(|number| number.parse().ok());
    if let Some(Ok(socket)) = number.map(ffi::inherited_socket) {
        TO_SCHEDULER.get_or_init(|| socket);
    }
}

/// Returns whether the scheduler has got the note. One of an older version has not, nor has one that was killed.
pub(crate) fn send(note: &str) -> bool {
    TO_SCHEDULER.get().is_some_and(|mut socket| socket.write_all(note.as_bytes()).is_ok())
}
