//! An extra socket to the server of an existing connection, which one caller at a time can borrow.
//!
//! It has no handshake of its own beyond the login. It is used only if it reaches the same server process as that
//! connection, and only while that connection is usable.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, Clock};

use crate::conn::blocking::Socket;
use crate::conn::link::MAX_UNCHECKED_IDLE;

/// The number of requests without a long pause after which a socket is opened. A short program never gets there.
const REQUESTS_TO_OPEN: u32 = 16;
/// The same after a socket has failed, so that a lasting fault does not cause a stream of connections.
const REQUESTS_TO_REOPEN: u32 = 256;

/// Keeps the socket between requests, and decides when to open one.
pub(crate) struct Lender {
    /// A forked child must not share the socket, or touch a mutex that may have been locked when it was copied.
    process: u32,
    is_wanted: AtomicBool,
    slot: Mutex<Slot>,
}

enum Slot {
    /// A socket is opened after `left` more requests.
    Empty {
        left: u32,
        latest: BootTime,
    },
    Idle(Box<Socket>),
    /// The socket is in use or being opened.
    Busy,
}

impl Slot {
    fn empty() -> Self {
        Self::Empty { left: REQUESTS_TO_OPEN, latest: BootTime::default() }
    }
}

impl Default for Lender {
    fn default() -> Self {
        Self {
            process: std::process::id(),
            is_wanted: AtomicBool::new(false),
            slot: Mutex::new(Slot::empty()),
        }
    }
}

impl Lender {
    /// Lends the socket if it is open and idle. The caller must then create a [`Loan`].
    pub(crate) fn take(&self, now: BootTime) -> Option<Box<Socket>> {
        if std::process::id() != self.process {
            return None;
        }
        let mut slot = self.slot();
        match std::mem::replace(&mut *slot, Slot::Busy) {
            // A proxy may have silently dropped an idle connection.
            Slot::Idle(socket) if now.since(socket.last_used) < MAX_UNCHECKED_IDLE && socket.is_current() => {
                return Some(socket);
            }
            Slot::Idle(_) => *slot = Slot::empty(),
            Slot::Empty { left, latest } => {
                let left = if now.since(latest) < MAX_UNCHECKED_IDLE { left } else { REQUESTS_TO_OPEN };
                self.is_wanted.store(left <= 1, Ordering::Relaxed);
                *slot = Slot::Empty { left: left.saturating_sub(1), latest: now };
            }
            Slot::Busy => {}
        }
        None
    }

    /// Returns whether the caller should open a socket, under a [`Loan`].
    pub(crate) fn should_open(&self) -> bool {
        if !self.is_wanted.load(Ordering::Relaxed) {
            return false;
        }
        let mut slot = self.slot();
        let is_wanted = self.is_wanted.swap(false, Ordering::Relaxed);
        if is_wanted {
            *slot = Slot::Busy;
        }
        is_wanted
    }

    /// Ends a loan or an attempt to open a socket. Drops the socket if the store has been closed since.
    fn put_back(&self, socket: Option<Box<Socket>>, now: BootTime) {
        let mut slot = self.slot();
        if matches!(*slot, Slot::Busy) {
            *slot = socket.map_or(Slot::Empty { left: REQUESTS_TO_REOPEN, latest: now }, Slot::Idle);
        }
    }

    /// Closes the socket, at once or when its borrower is done.
    pub(crate) fn close(&self) {
        let mut slot = self.slot();
        self.is_wanted.store(false, Ordering::Relaxed);
        *slot = Slot::empty();
    }

    fn slot(&self) -> MutexGuard<'_, Slot> {
        self.slot.lock().ignore_poison()
    }
}

/// The loan of a socket, or the attempt to open one. If it is dropped without a socket, the lender has none.
pub(crate) struct Loan {
    lender: Arc<Lender>,
    clock: Clock,
    socket: Option<Box<Socket>>,
}

impl Loan {
    pub(crate) fn new(lender: &Arc<Lender>, clock: &Clock) -> Self {
        Self { lender: lender.clone(), clock: clock.clone(), socket: None }
    }

    pub(crate) fn end(mut self, socket: Option<Box<Socket>>) {
        self.socket = socket;
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        self.lender.put_back(self.socket.take(), self.clock.now());
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn wants_socket(lender: &Lender, pause: Duration) -> bool {
        for request in 0..2 * REQUESTS_TO_OPEN {
            assert!(lender.take(BootTime::default().after(request * pause)).is_none());
        }
        lender.should_open()
    }

    #[test]
    fn only_frequent_requests_of_the_same_process_count() {
        assert!(wants_socket(&Lender::default(), Duration::ZERO));
        assert!(!wants_socket(&Lender::default(), MAX_UNCHECKED_IDLE));
        let inherited = Lender { process: std::process::id() + 1, ..Lender::default() };
        assert!(!wants_socket(&inherited, Duration::ZERO));
    }
}
