//! Signal handling for `run`. A signal that was ignored at startup stays ignored, also in the command.

use std::io;
use std::os::unix::net::UnixDatagram;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};

use rustix::process::{Pid, getpid};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;

use crate::sys::ffi::{self, Sender};
use crate::sys::os;

/// Signals that interrupt a wait, and mark a command's run as interrupted.
pub(crate) const TERMINATING: [i32; 4] = [libc::SIGTERM, libc::SIGINT, libc::SIGHUP, libc::SIGQUIT];
/// Signals that are forwarded to the command, and dropped while there is none.
const HARMLESS: [i32; 4] = [libc::SIGUSR1, libc::SIGUSR2, libc::SIGWINCH, libc::SIGCONT];
/// The signals of Ctrl-C and Ctrl-\.
pub(crate) const KEYBOARD: [i32; 2] = [libc::SIGINT, libc::SIGQUIT];
/// The signals of job control. Servers without a terminal use them for other purposes.
pub(crate) const STOPPING: [i32; 3] = [libc::SIGTSTP, libc::SIGTTIN, libc::SIGTTOU];

/// Whether Ctrl-C was typed at the terminal.
static INTERRUPTED: AtomicBool = AtomicBool::new(false);
/// The last termination signal, or 0.
static TERMINATION: AtomicI32 = AtomicI32::new(0);

/// The further signals that mean something only to the command. They interrupt a wait, because they end a process that
/// does not handle them.
pub(crate) fn uncommon() -> impl Iterator<Item = i32> {
    std::iter::once(libc::SIGALRM).chain(os::further_signals())
}

/// A signal that arrived.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReceivedSignal {
    pub(crate) number: i32,
    pub(crate) sender: Sender,
}

impl ReceivedSignal {
    /// Whether the terminal sent it.
    pub(crate) fn is_from_terminal(self) -> bool {
        self.sender == Sender::Kernel && self.number != libc::SIGALRM
    }

    /// Whether it is a Ctrl-C or Ctrl-\, which every process in our group has got.
    pub(crate) fn is_from_keyboard(self) -> bool {
        self.is_from_terminal() && KEYBOARD.contains(&self.number)
    }

    fn encode(self) -> [u8; 8] {
        let sender = match self.sender {
            Sender::Kernel => -1,
            Sender::Unknown => 0,
            Sender::Process(pid) => pid.as_raw_nonzero().get(),
        };
        let [a, b, c, d] = self.number.to_ne_bytes();
        let [e, f, g, h] = sender.to_ne_bytes();
        [a, b, c, d, e, f, g, h]
    }

    fn decode([a, b, c, d, e, f, g, h]: [u8; 8]) -> Self {
        let sender = match i32::from_ne_bytes([e, f, g, h]) {
            ..0 => Sender::Kernel,
            pid => Pid::from_raw(pid).map_or(Sender::Unknown, Sender::Process),
        };
        Self { number: i32::from_ne_bytes([a, b, c, d]), sender }
    }
}

/// Catches these signals, and returns a non-blocking socket with one datagram for each that arrives. `record` runs
/// first, in the handler.
pub(crate) fn queue(
    numbers: &[i32],
    record: impl Fn(ReceivedSignal) + Send + Sync + 'static,
) -> io::Result<UnixDatagram> {
    let (reader, writer) = UnixDatagram::pair()?;
    reader.set_nonblocking(true)?;
    writer.set_nonblocking(true)?;
    ffi::catch(numbers, move |number, sender| {
        let signal = ReceivedSignal { number, sender };
        record(signal);
        // The queue holds dozens or hundreds: more than a user or supervisor sends at once.
        let _ = writer.send(&signal.encode());
    })?;
    Ok(reader)
}

/// Returns a signal's name, such as `SIGTERM`.
pub(crate) fn name(number: i32) -> &'static str {
    signal_hook::low_level::signal_name(number).unwrap_or("a signal")
}

/// Passes on a Ctrl-C or Ctrl-\ that only the command's process group got. Without the wrapper, the calling script would
/// have got it too.
pub(crate) fn relay_to_caller(number: i32) {
    INTERRUPTED.fetch_or(number == libc::SIGINT, Ordering::SeqCst);
    if let Some(signal) = rustix::process::Signal::from_named_raw(number) {
        let _ = rustix::process::kill_current_process_group(signal);
    }
}

/// Dies of SIGINT if there was a Ctrl-C. A shell continues its script after a child that merely exits with
/// 130, because it assumes that the child handled the interrupt.
pub(crate) fn die_if_interrupted() {
    // As process 1, a process cannot be killed by its own signal.
    if INTERRUPTED.load(Ordering::SeqCst) && !getpid().is_init() {
        let _ = signal_hook::low_level::emulate_default_handler(libc::SIGINT);
    }
}

/// Catches SIGINT, SIGTERM and SIGHUP, and returns a future for the number of the first to arrive.
///
/// This is not an `async fn`, which would install the handlers only when it is first polled.
pub(crate) fn interruption() -> impl Future<Output = i32> {
    let mut waits = JoinSet::new();
    for kind in [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()] {
        if let Ok(mut wait) = signal(kind) {
            waits.spawn(async move {
                wait.recv().await;
                kind.as_raw_value()
            });
        }
    }
    async move {
        match waits.join_next().await {
            Some(Ok(number)) => number,
            _ => std::future::pending().await,
        }
    }
}

/// Which signals a process catches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// It waits for a lock, and starts no command.
    Waiter,
    /// It forwards signals to a command, and takes part in its terminal's job control.
    AtTerminal,
    /// It forwards signals to a command, including those of job control.
    Detached,
    /// Like `Detached`, but SIGHUP only asks the command to reload: it ends no wait.
    Service,
}

/// Receives the signals that arrive after its creation. A process can have only one.
pub(crate) struct Signals {
    queue: tokio::net::UnixDatagram,
    role: Role,
    /// [`next`](Self::next) has returned a SIGHUP.
    hung_up: bool,
}

impl Role {
    fn terminates(self, number: i32) -> bool {
        TERMINATING.contains(&number) && !(self == Self::Service && number == libc::SIGHUP)
    }
}

impl Signals {
    /// Installs the handlers.
    pub(crate) fn catch(role: Role) -> io::Result<Self> {
        let mut numbers = [TERMINATING, HARMLESS].concat();
        match role {
            Role::Waiter => {}
            Role::AtTerminal => numbers.extend(uncommon()),
            Role::Detached | Role::Service => numbers.extend(uncommon().chain(STOPPING)),
        }
        let queue = queue(&numbers, move |signal| {
            if role.terminates(signal.number) {
                TERMINATION.store(signal.number, Ordering::SeqCst);
            }
            INTERRUPTED
                .fetch_or(signal.is_from_terminal() && signal.number == libc::SIGINT, Ordering::SeqCst);
        })?;
        // The caller may have blocked it.
        ffi::set_blocked([libc::SIGCHLD], false);
        Ok(Self { queue: tokio::net::UnixDatagram::from_std(queue)?, role, hung_up: false })
    }

    async fn receive(&self) -> ReceivedSignal {
        let mut bytes = [0; 8];
        while self.queue.recv(&mut bytes).await.is_ok() {
            let signal = ReceivedSignal::decode(bytes);
            // Our own copy of a relayed signal: the command has had it already.
            if signal.sender != Sender::Process(getpid()) {
                return signal;
            }
        }
        // Unreachable: the handler keeps the other end open.
        std::future::pending().await
    }

    /// Waits for the next signal for the command.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub(crate) async fn next(&mut self) -> ReceivedSignal {
        let signal = self.receive().await;
        self.hung_up |= signal.number == libc::SIGHUP;
        signal
    }

    /// Waits for the next signal that interrupts a wait.
    pub(crate) async fn next_termination(&mut self) -> i32 {
        loop {
            let ReceivedSignal { number, .. } = self.receive().await;
            if self.role.terminates(number) || uncommon().any(|uncommon| uncommon == number) {
                return number;
            }
        }
    }

    /// Returns the last termination signal. The handler sets this at once, whereas the queue reports a
    /// signal only when the runtime polls it. The command must not start in between.
    pub(crate) fn termination_signal(&self) -> Option<i32> {
        Some(TERMINATION.load(Ordering::SeqCst)).filter(|number| *number != 0)
    }

    /// Like [`termination_signal`](Self::termination_signal), but includes a SIGHUP that a service has forwarded.
    pub(crate) fn termination_or_hangup(&self) -> Option<i32> {
        self.termination_signal().or(self.hung_up.then_some(libc::SIGHUP))
    }

    /// Forgets a SIGHUP. Signals still in the queue are delivered as usual.
    pub(crate) fn clear_hangup(&mut self) {
        let _ = TERMINATION.compare_exchange(libc::SIGHUP, 0, Ordering::SeqCst, Ordering::SeqCst);
        self.hung_up = false;
    }
}

/// Removes and returns the signals that are in a [`queue`].
pub(crate) fn drain(queue: &UnixDatagram) -> impl Iterator<Item = ReceivedSignal> {
    let mut bytes = [0; 8];
    std::iter::from_fn(move || queue.recv(&mut bytes).ok().map(|_| ReceivedSignal::decode(bytes)))
}
