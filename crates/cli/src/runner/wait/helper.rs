//! Waits in the queue through a helper process, so that Ctrl-Z does not lose the position.
//!
//! Ctrl-Z stops every thread of a process, including the one that refreshes its queue entry. On a terminal,
//! the wait is therefore delegated to a helper process outside the shell's job, which hands over the lease
//! once it is granted. If this process is stopped at that moment, the helper releases the lease, and
//! rejoins at the back of the queue when this process continues. If the helper fails, this process waits by
//! itself.

mod message;
mod worker;

use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Stdio};
use std::time::Duration;

use leasehold::config::{Wait, exact};
use leasehold::{BootTime, Clock, Error, Leasehold, LockName};
use tokio::io::Interest;
use tokio::net::UnixStream;
pub(crate) use worker::main;

use crate::context::global::Global;
use crate::context::leases::Leases;
use crate::output::exit;
use crate::output::printer::Printer;
use crate::process::child;
use crate::runner::acquire::{self, request};
use crate::runner::plan::Plan;
use crate::sys::timer::Timer;
use crate::sys::{fd_passing, ffi, os, processes};

/// The first argument of a helper process. The parser and the help do not include it.
pub(crate) const FLAG: &str = "--stand-in";

/// Each message starts with one byte. From the helper: the lease was granted; are you ready?
const GRANTED: u8 = b'?';
/// From the helper: a two-byte length and the ticket follow, with the liveness fd attached.
const LEASE: u8 = b'L';
/// From the helper: there was no response, so the lease was released.
const MISSED: u8 = b'p';
/// To the helper: ready.
const READY: u8 = b'y';
/// To the helper: the lease was resumed.
const RESUMED: u8 = b't';

/// How long a helper may take to leave the queue before it is killed.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);

/// Acquires the lease of a plan, through a helper if Ctrl-Z is possible. Also returns the helper's
/// liveness fd, if any.
///
/// # Cancel safety
///
/// Dropping the future leaves the queue.
pub(crate) async fn acquire(
    client: &Leasehold,
    plan: &Plan,
    wait: Option<Wait>,
    global: &Global,
    printer: Printer,
) -> (Result<Leases, Error>, Option<OwnedFd>) {
    let Some(wait) = wait.filter(|_| may_be_stopped()) else {
        return (acquire::acquire_within(client, plan, wait).await, None);
    };
    let lock_request = request::LockRequest::of(plan);
    let locks = match lock_request.prepare(client) {
        Ok(locks) => locks,
        Err(error) => return (Err(error), None),
    };
    let clock = client.clock();
    let start = clock.now();
    let mut is_reachable = true;
    // A free lock needs no helper. A fair request must always go through the queue.
    if !plan.fair {
        match locks.acquire_within(Wait::For(Duration::ZERO)).await {
            Err(Error::Busy(_) | Error::TimedOut { .. }) => {}
            Err(error) if error.is_server_full() => {}
            // The wait below decides whether this is an outage.
            Err(error) if error.is_retryable() || error.outcome_unknown() => is_reachable = false,
            result => return (result, None),
        }
    }
    let until = match wait {
        Wait::For(timeout) => Some(start.after(timeout)),
        Wait::Forever => None,
    };
    let name = plan.name.as_str();
    if is_reachable && until.is_none_or(|until| clock.now() < until) {
        match async {
            QueueHelper::start(client, &lock_request, global, printer)?.lease(client, name, until).await
        }
        .await
        {
            Ok(Some((lease, liveness_fd))) => return (Ok(lease), liveness_fd),
            Ok(None) => {}
            Err(error) => {
                printer.debug(format_args!("{name}: Ctrl-Z would lose the queue position: {error}"))
            }
        }
    }
    // Wait directly for the remaining time. If none remains, this still finds out who holds the lock.
    let left = acquire::remaining(wait, clock.now().since(start));
    (acquire::acquire_within(client, plan, Some(left)).await, None)
}

/// Returns whether a user at the terminal can suspend this process.
fn may_be_stopped() -> bool {
    child::in_foreground() && !ffi::is_ignored(libc::SIGTSTP)
}

/// A helper process and the socket connected to it.
struct QueueHelper {
    process: Child,
    socket: UnixStream,
    buffer: Vec<u8>,
    liveness_fd: Option<OwnedFd>,
    printer: Printer,
    /// The warning to print if it exits without finishing its cleanup.
    leftover_warning: String,
}

impl QueueHelper {
    fn start(
        client: &Leasehold,
        lock_request: &request::LockRequest<'_>,
        global: &Global,
        printer: Printer,
    ) -> io::Result<Self> {
        let (ours, theirs) = os::socket_pair()?;
        ours.set_nonblocking(true)?;
        let mut command = processes::own_program()?;
        command.arg(FLAG).arg(theirs.as_raw_fd().to_string()).process_group(0);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        // Send the request before spawning, so that neither side has to wait.
        let message = serde_json::to_string(&message::Message::new(client.owner(), lock_request, global))?;
        let length = u16::try_from(message.len()).map_err(|_| io::ErrorKind::InvalidInput)?;
        fd_passing::send(&ours, &[&length.to_le_bytes()[..], message.as_bytes()].concat(), None)?;
        rustix::io::fcntl_setfd(&theirs, rustix::io::FdFlags::empty())?;
        let process = command.spawn()?;
        let socket = UnixStream::from_std(ours)?;
        let names: Vec<_> =
            std::iter::once(lock_request.name).chain(lock_request.also).map(LockName::as_str).collect();
        let leftover_warning =
            format!("{} may remain locked for up to {}", names.join(","), exact(lock_request.ttl));
        Ok(Self { process, socket, buffer: Vec::new(), liveness_fd: None, printer, leftover_warning })
    }

    /// Returns the lease once it is handed over, or `None` if it is not granted by `until`.
    async fn lease(
        mut self,
        client: &Leasehold,
        name: &str,
        until: Option<BootTime>,
    ) -> io::Result<Option<(Leases, Option<OwnedFd>)>> {
        let timer = Timer::new();
        let mut deadline = until;
        loop {
            let message = tokio::select! {
                biased;
                message = self.read_bytes(1) => message?,
                () = timer.at(client.clock(), deadline) => return Ok(None),
            };
            match message[..] {
                // After a stop this message may be stale, but responding is harmless.
                [GRANTED] => {
                    // A handover that has begun is completed.
                    deadline = None;
                    fd_passing::send(&self.socket, &[READY], None)?;
                }
                [MISSED] => {
                    deadline = until;
                    self.printer.notice(
                        "",
                        format_args!(
                            "{name}: lost the queue position while this process was suspended; rejoining at the back"
                        ),
                    );
                }
                [LEASE] => break,
                _ => return Err(io::ErrorKind::InvalidData.into()),
            }
        }
        let length = self.read_bytes(2).await?;
        let length = u16::from_le_bytes([length[0], length[1]]);
        let ticket = self.read_bytes(length.into()).await?;
        let ticket = String::from_utf8(ticket).map_err(io::Error::other)?;
        let lease = Leases::resume(client, &ticket).await.map_err(io::Error::other)?;
        fd_passing::send(&self.socket, &[RESUMED], None)?;
        Ok(Some((lease, self.liveness_fd.take())))
    }

    /// Reads exactly `count` bytes.
    async fn read_bytes(&mut self, count: usize) -> io::Result<Vec<u8>> {
        while self.buffer.len() < count {
            let mut chunk = [0; 1024];
            let socket = &self.socket;
            let (received, liveness_fd) =
                socket.async_io(Interest::READABLE, || fd_passing::receive(socket, &mut chunk)).await?;
            if received == 0 {
                return Err(io::Error::new(
                    io::ErrorKind::UnexpectedEof,
                    "the queue helper process has exited",
                ));
            }
            self.buffer.extend_from_slice(&chunk[..received]);
            self.liveness_fd = liveness_fd.or(self.liveness_fd.take());
        }
        let rest = self.buffer.split_off(count);
        Ok(std::mem::replace(&mut self.buffer, rest))
    }
}

impl Drop for QueueHelper {
    /// Shuts down the socket and waits for the helper to exit. It must be gone before the command starts,
    /// and must leave no queue entry behind.
    fn drop(&mut self) {
        let _ = rustix::net::shutdown(&self.socket, rustix::net::Shutdown::Write);
        let clock = Clock::system();
        let end = clock.now().after(EXIT_TIMEOUT);
        while clock.now() < end {
            match self.process.try_wait() {
                Ok(None) => std::thread::sleep(Duration::from_millis(1)),
                Ok(Some(status)) if exit::from_status(status) == exit::UNAVAILABLE => break,
                _ => return,
            }
        }
        self.printer.warn(format_args!("a release was not acknowledged: {}", self.leftover_warning));
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
