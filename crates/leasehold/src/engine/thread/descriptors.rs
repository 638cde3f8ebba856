//! Notices that the program has closed the library's file descriptors, as a Python daemon does when it closes all of
//! them. Their numbers then belong to the program's own files, so nothing may use or close them.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use leasehold_core::Process;

use super::exit;
use crate::store::open::ForkPause;
use crate::sys::{SignalSocket, Witness};

static FIRST: OnceLock<Box<Epoch>> = OnceLock::new();

/// The time from a process's start, its fork, or the closing of its descriptors until the next such event. A client
/// belongs to one epoch. Only a program that asks for the current one is watched.
#[derive(Debug)]
pub struct Epoch {
    number: u32,
    process: Process,
    witness: Option<Witness>,
    signal_socket: Option<SignalSocket>,
    /// The number that Tokio needs for that socket, if the program has taken it.
    pub(super) taken_number: Option<i32>,
    is_closed: AtomicBool,
    /// A list needs no mutex, which a fork could leave locked.
    next: OnceLock<Box<Epoch>>,
}

impl Epoch {
    /// Returns the current epoch, as far as [`has_descriptors`](Self::has_descriptors) has found out.
    pub fn current() -> &'static Self {
        let mut epoch = FIRST.get_or_init(|| Self::begin(0, SignalSocket::open()));
        while !epoch.is_this_process() || epoch.is_closed.load(Ordering::Relaxed) {
            epoch = epoch.next.get_or_init(|| {
                if epoch.is_this_process() {
                    exit::forget_engines();
                    ForkPause::forget_stores();
                }
                Self::begin(epoch.number + 1, epoch.signal_socket)
            });
        }
        epoch
    }

    fn begin(number: u32, signal_socket: Option<SignalSocket>) -> Box<Self> {
        let restored = signal_socket.map(SignalSocket::restore);
        let signal_socket = restored.and_then(Result::ok).or(signal_socket);
        let taken_number = restored.and_then(Result::err);
        let process = Process::this();
        let witness = Witness::new();
        Box::new(Self {
            number,
            process,
            witness,
            signal_socket,
            taken_number,
            is_closed: false.into(),
            next: OnceLock::new(),
        })
    }

    /// Returns the current epoch after a check of the descriptors.
    pub fn checked() -> &'static Self {
        let epoch = Self::current();
        if epoch.has_descriptors() { epoch } else { Self::current() }
    }

    /// Returns the current epoch if the program is watched.
    pub fn watched() -> Option<&'static Self> {
        FIRST.get().map(|_| Self::checked())
    }

    /// Returns a number that no earlier epoch of this process or its ancestors has.
    pub fn number(&self) -> u32 {
        self.number
    }

    /// Returns whether the epoch began in this process, and not in an ancestor.
    pub fn is_this_process(&self) -> bool {
        self.process.is_this()
    }

    /// Returns whether the descriptors of this epoch are still open. This is a system call.
    pub fn has_descriptors(&self) -> bool {
        if self.witness.as_ref().is_some_and(|witness| !witness.is_open()) {
            self.is_closed.store(true, Ordering::Relaxed);
        }
        !self.is_closed.load(Ordering::Relaxed)
    }

    /// Blocks forever if the descriptors are gone. Ending the thread would close their numbers again.
    pub(super) fn halt_without_descriptors(&self) {
        while !self.has_descriptors() {
            std::thread::park();
        }
    }
}
