//! Passes what follows a failure from a scheduled `run` to its scheduler, so that the log has one message for the failure.
//!
//! The scheduler must write that message, because a run may be killed, or its output redirected. But only the run knows
//! whether a retry is left.
//!
//! A run that stays to record a lost lease ends its note first. That tells the scheduler that the run's work is over.

use std::io::{self, Read as _, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::net::UnixStream;
use std::process::{Child, Command};
use std::sync::OnceLock;

use rustix::process::{Signal, getppid, kill_process};

use crate::sys::ffi;

/// The number of the run's end of a socket. The command gets neither.
pub(crate) const NOTE_VARIABLE: &str = "LEASEHOLD_FIRING_NOTE";
/// Above the numbers that a line's redirections may use.
const MIN_DESCRIPTOR: i32 = 100;
const MAX_BYTES: u64 = 4096;
/// Ends a note. A closed socket would not do, because a line's shell may close the socket before the run begins.
const END: &str = "\0";

static TO_SCHEDULER: OnceLock<UnixStream> = OnceLock::new();

/// The scheduler's end of the socket.
pub(crate) struct FailureNote {
    socket: UnixStream,
    received: Vec<u8>,
}

impl FailureNote {
    /// Starts a `run` that can send a note.
    pub(crate) fn spawn(run: &mut Command) -> io::Result<(Child, Self)> {
        let (socket, theirs) = UnixStream::pair()?;
        socket.set_nonblocking(true)?;
        let theirs = ffi::make_inheritable(theirs.into(), MIN_DESCRIPTOR)?;
        let child = run.env(NOTE_VARIABLE, theirs.as_raw_fd().to_string()).spawn()?;
        Ok((child, Self { socket, received: Vec::new() }))
    }

    /// Returns whether the run has [ended](end) its note.
    pub(crate) fn has_ended(&mut self) -> bool {
        self.receive();
        self.received.ends_with(END.as_bytes())
    }

    /// Returns the note of a run that has exited, if it has sent one.
    pub(crate) fn read(mut self) -> Option<String> {
        self.receive();
        let text = String::from_utf8_lossy(&self.received).replace(END, "");
        if text.is_empty() { None } else { Some(text) }
    }

    fn receive(&mut self) {
        // This fails after the last byte while any process still has the other end.
        drop((&self.socket).take(MAX_BYTES).read_to_end(&mut self.received));
    }
}

/// Takes over the socket from the scheduler. A scheduled run calls this once, before it starts its guard.
pub(crate) fn connect() {
    let number = std::env::var(NOTE_VARIABLE).ok().and_then(|number| number.parse().ok());
    if let Some(Ok(socket)) = number.map(ffi::inherited_socket) {
        TO_SCHEDULER.get_or_init(|| socket);
    }
}

/// Returns whether the scheduler has got the note. It has not if it gave the run no socket, or was killed.
pub(crate) fn send(note: &str) -> bool {
    TO_SCHEDULER.get().is_some_and(|mut socket| socket.write_all(note.as_bytes()).is_ok())
}

/// Tells the scheduler that this run's work is over, although its process stays. Returns whether the scheduler has learnt that.
pub(crate) fn end() -> bool {
    // The scheduler looks at its runs whenever it gets a SIGCHLD.
    send(END) && getppid().is_some_and(|scheduler| kill_process(scheduler, Signal::CHILD).is_ok())
}
