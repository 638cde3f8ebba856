//! Waits in the queue through a helper process, so that Ctrl-Z does not lose the position.
//!
//! Ctrl-Z stops every thread of a process, including the one that refreshes its queue entry. On a terminal,
//! the wait is therefore delegated to a stand-in process outside the shell's job, which hands over the lease
//! once it is granted. If this process is stopped at that moment, the stand-in releases the lease, and
//! rejoins at the back of the queue when this process continues. If the stand-in fails, this process waits by
//! itself.

mod worker;

use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use leasehold::config::{Wait, exact};
use leasehold::{BootTime, Clock, Error, Leasehold, LockName, Owner};
use serde_json::{Value, json};
use tokio::io::Interest;
use tokio::net::UnixStream;
pub(crate) use worker::main;

use crate::context::global::Global;
use crate::context::leases::Leases;
use crate::output::exit;
use crate::output::printer::Talk;
use crate::process::child;
use crate::runner::acquire::{self, request};
use crate::runner::plan::Plan;
use crate::runner::store_timeout;
use crate::sys::timer::Alarm;
use crate::sys::{fd_passing, ffi};

/// The first argument of a stand-in process. The parser and the help do not include it.
pub(crate) const FLAG: &str = "--stand-in";

/// Each message starts with one byte. From the stand-in: the lease was granted; are you ready?
const TURN: u8 = b'?';
/// From the stand-in: a two-byte length and the ticket follow, with the liveness fd attached.
const LEASE: u8 = b'L';
/// From the stand-in: there was no response, so the lease was released.
const PASSED: u8 = b'p';
/// To the stand-in: ready.
const HERE: u8 = b'y';
/// To the stand-in: the lease was resumed.
const TAKEN: u8 = b't';

/// How long a stand-in may take to leave the queue before it is killed.
const TO_LEAVE: Duration = Duration::from_secs(5);

/// Acquires the lease of a plan, through a stand-in if Ctrl-Z is possible. Also returns the stand-in's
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
    talk: Talk,
) -> (Result<Leases, Error>, Option<OwnedFd>) {
    let Some(wait) = wait.filter(|_| may_be_stopped()) else {
        return (acquire::acquire_within(client, plan, wait).await, None);
    };
    let asked = request::Asked::of(plan);
    let wanted = match asked.wanted(client) {
        Ok(wanted) => wanted,
        Err(error) => return (Err(error), None),
    };
    let clock = client.clock();
    let start = clock.now();
    // A free lock needs no stand-in. A fair request must always go through the queue.
    if !plan.fair {
        match store_timeout::within_wait(plan, start, Some(wait), wanted.attempt()).await {
            Err(Error::Busy(_) | Error::Lost(_)) => {}
            answer => return (answer, None),
        }
    }
    let until = match wait {
        Wait::For(longest) => Some(start.after(longest)),
        Wait::Forever => None,
    };
    let name = plan.name.as_str();
    if until.is_none_or(|until| clock.now() < until) {
        match async { StandIn::start(client, &asked, global, talk)?.lease(client, name, until).await }.await {
            Ok(Some((lease, life))) => return (Ok(lease), life),
            Ok(None) => {}
            Err(error) => talk.explain(format_args!("{name}: Ctrl-Z would lose the queue position: {error}")),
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

/// A stand-in process and the socket connected to it.
struct StandIn {
    process: Child,
    link: UnixStream,
    heard: Vec<u8>,
    life: Option<OwnedFd>,
    talk: Talk,
    /// The warning to print if it exits without finishing its cleanup.
    leftover: String,
}

impl StandIn {
    fn start(
        client: &Leasehold,
        asked: &request::Asked<'_>,
        global: &Global,
        talk: Talk,
    ) -> io::Result<Self> {
        let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
        ours.set_nonblocking(true)?;
        let mut command = Command::new("/proc/self/exe");
        command.arg0("leasehold").arg(FLAG).arg(theirs.as_raw_fd().to_string()).process_group(0);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        // Send the request before spawning, so that neither side has to wait.
        let question = question(client.owner(), asked, global).to_string();
        let length = u16::try_from(question.len()).map_err(|_| io::ErrorKind::InvalidInput)?;
        fd_passing::send(&ours, &[&length.to_le_bytes()[..], question.as_bytes()].concat(), None)?;
        rustix::io::fcntl_setfd(&theirs, rustix::io::FdFlags::empty())?;
        let process = command.spawn()?;
        let link = UnixStream::from_std(ours)?;
        let names: Vec<_> = std::iter::once(asked.name).chain(asked.also).map(LockName::as_str).collect();
        let leftover = format!("{} may remain locked for up to {}", names.join(","), exact(asked.ttl));
        Ok(Self { process, link, heard: Vec::new(), life: None, talk, leftover })
    }

    /// Returns the lease once it is handed over, or `None` if it is not granted by `until`.
    async fn lease(
        mut self,
        client: &Leasehold,
        name: &str,
        until: Option<BootTime>,
    ) -> io::Result<Option<(Leases, Option<OwnedFd>)>> {
        let alarm = Alarm::new();
        let mut deadline = until;
        loop {
            let message = tokio::select! {
                biased;
                message = self.bytes(1) => message?,
                () = alarm.at(client.clock(), deadline) => return Ok(None),
            };
            match message[..] {
                // After a stop this message may be stale, but responding is harmless.
                [TURN] => {
                    // A handover that has begun is completed.
                    deadline = None;
                    fd_passing::send(&self.link, &[HERE], None)?;
                }
                [PASSED] => {
                    deadline = until;
                    self.talk.notice(
                        "",
                        format_args!(
                            "{name}: missed its turn while suspended; rejoining the back of the queue"
                        ),
                    );
                }
                [LEASE] => break,
                _ => return Err(io::ErrorKind::InvalidData.into()),
            }
        }
        let length = self.bytes(2).await?;
        let length = u16::from_le_bytes([length[0], length[1]]);
        let ticket = self.bytes(length.into()).await?;
        let ticket = String::from_utf8(ticket).map_err(io::Error::other)?;
        let lease = Leases::resume(client, &ticket).await.map_err(io::Error::other)?;
        fd_passing::send(&self.link, &[TAKEN], None)?;
        Ok(Some((lease, self.life.take())))
    }

    /// Reads exactly `count` bytes.
    async fn bytes(&mut self, count: usize) -> io::Result<Vec<u8>> {
        while self.heard.len() < count {
            let mut into = [0; 1024];
            let link = &self.link;
            let (got, life) =
                link.async_io(Interest::READABLE, || fd_passing::receive(link, &mut into)).await?;
            if got == 0 {
                return Err(io::Error::new(
                    io::ErrorKind::UnexpectedEof,
                    "the queue helper process has exited",
                ));
            }
            self.heard.extend_from_slice(&into[..got]);
            self.life = life.or(self.life.take());
        }
        let rest = self.heard.split_off(count);
        Ok(std::mem::replace(&mut self.heard, rest))
    }
}

impl Drop for StandIn {
    /// Shuts down the socket and waits for the stand-in to exit. It must be gone before the command starts,
    /// and must leave no queue entry behind.
    fn drop(&mut self) {
        let _ = rustix::net::shutdown(&self.link, rustix::net::Shutdown::Write);
        let clock = Clock::system();
        let end = clock.now().after(TO_LEAVE);
        while clock.now() < end {
            match self.process.try_wait() {
                Ok(None) => std::thread::sleep(Duration::from_millis(1)),
                Ok(Some(status)) if exit::like(status) == exit::UNAVAILABLE => break,
                _ => return,
            }
        }
        self.talk.warn(format_args!("a release was not acknowledged: {}", self.leftover));
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Builds the request for the stand-in. It is not passed as arguments, because the store URL may contain a
/// password.
fn question(owner: &Owner, asked: &request::Asked<'_>, global: &Global) -> Value {
    let Owner { host, user, pid, program, tag } = owner;
    let request::Asked { name, also, share, ttl, grace, fair, note, at_least } = asked;
    let Global { store, namespace, timeout, config, .. } = global;
    let nanos = |duration: &Duration| u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
    json!({
        "store": store, "namespace": namespace, "timeout": timeout.as_ref().map(nanos),
        "config": config.as_ref().and_then(|path| path.to_str()),
        // The queue entry should name this process, which is the one that users can signal.
        "owner": {"host": host, "user": user, "pid": pid, "program": program, "tag": tag},
        "name": name.as_str(), "also": also.iter().map(LockName::as_str).collect::<Vec<_>>(),
        "share": [share.take(), share.of()], "ttl": nanos(ttl), "grace": nanos(grace), "fair": fair, "note": note.text(),
        "at_least": nanos(at_least),
    })
}
