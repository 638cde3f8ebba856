//! Signal handling for `run`. A signal that was ignored at startup stays ignored, also in the command.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::sys::ffi::{self, Sender};

/// Signals forwarded to the command. The first four also interrupt a wait.
const FORWARDED: [i32; 8] = [
    libc::SIGTERM,
    libc::SIGINT,
    libc::SIGHUP,
    libc::SIGQUIT,
    libc::SIGUSR1,
    libc::SIGUSR2,
    libc::SIGWINCH,
    libc::SIGCONT,
];
const TERMINATING_COUNT: usize = 4;
/// Capacity of the signal queue; more than a user or supervisor sends at once.
const QUEUE_CAPACITY: usize = 64;

/// Whether Ctrl-C was typed at the terminal.
static INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// A signal that arrived.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReceivedSignal {
    pub(crate) number: i32,
    /// The terminal sent it, to every process in our group.
    pub(crate) from_terminal: bool,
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
    if (INTERRUPTED.load(Ordering::SeqCst) || ffi::take_sender(libc::SIGINT) == Sender::Terminal)
        && !rustix::process::getpid().is_init()
    {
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

/// Receives the signals that arrive after its creation.
pub(crate) struct Signals {
    receiver: mpsc::Receiver<i32>,
    termination_signal: Arc<AtomicUsize>,
}

impl Signals {
    /// Installs the handlers.
    pub(crate) fn catch() -> io::Result<Self> {
        ffi::record_senders();
        let (sender, receiver) = mpsc::channel(QUEUE_CAPACITY);
        let termination_signal = Arc::new(AtomicUsize::new(0));
        for (index, number) in FORWARDED.into_iter().enumerate() {
            if ffi::is_ignored(number) {
                continue;
            }
            if index < TERMINATING_COUNT {
                let value = usize::try_from(number).unwrap_or(0);
                signal_hook::flag::register_usize(number, termination_signal.clone(), value)?;
            }
            let mut stream = signal(SignalKind::from_raw(number))?;
            let sender = sender.clone();
            tokio::spawn(async move {
                while stream.recv().await.is_some() && sender.send(number).await.is_ok() {}
            });
        }
        Ok(Self { receiver, termination_signal })
    }

    /// Waits for the next signal.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub(crate) async fn next(&mut self) -> ReceivedSignal {
        while let Some(number) = self.receiver.recv().await {
            let sender = ffi::take_sender(number);
            let from_terminal = sender == Sender::Terminal;
            INTERRUPTED.fetch_or(from_terminal && number == libc::SIGINT, Ordering::SeqCst);
            // Our own copy of a relayed signal: the command has had it already.
            if sender != Sender::Process(rustix::process::getpid()) {
                return ReceivedSignal { number, from_terminal };
            }
        }
        // Every signal was ignored at startup.
        std::future::pending().await
    }

    /// Waits for the next signal that interrupts a wait.
    pub(crate) async fn next_termination(&mut self) -> i32 {
        loop {
            let ReceivedSignal { number, .. } = self.next().await;
            if FORWARDED[..TERMINATING_COUNT].contains(&number) {
                return number;
            }
        }
    }

    /// Returns the last termination signal. The handler sets this at once, whereas the stream reports a
    /// signal only when the runtime polls it. The command must not start in between.
    pub(crate) fn termination_signal(&self) -> Option<i32> {
        match self.termination_signal.load(Ordering::SeqCst) {
            0 => None,
            number => i32::try_from(number).ok(),
        }
    }

    /// Clears the recorded termination signal. Signals still in the queue are delivered as usual.
    pub(crate) fn clear_termination(&self) {
        self.termination_signal.store(0, Ordering::SeqCst);
    }

    /// Returns a closure that tests for a termination signal, for the last check before exec.
    pub(crate) fn termination_check(&self) -> impl Fn() -> bool + Send + Sync + 'static {
        let received = self.termination_signal.clone();
        move || received.load(Ordering::SeqCst) != 0
    }
}
