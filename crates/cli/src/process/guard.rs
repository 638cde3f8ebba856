//! `run`'s side of the guard process: spawns it and exchanges messages with it.
//!
//! The guard is `run`'s child and the command's parent. It ensures that the command is dead before the lease
//! expires, whatever happens to `run`. See `docs/design/guard.md`.

mod cgroup;
mod event_loop;
mod frame;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzz;
mod kill_switch;
pub(crate) mod orphans;
mod protocol;
mod spawn;
mod takeover;
mod tree;

use std::ffi::OsString;
use std::io;
use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd};
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};

pub(crate) use event_loop::main;
pub(crate) use kill_switch::KillSwitch;
pub(crate) use protocol::{Carry, Deadline, News, Order, Release};
use rustix::process::{Pid, getpid};
use tokio::net::UnixStream;
pub(crate) use tree::is_stopped;

use crate::sys::ffi;

/// The first argument of a guard process. The parser and the help do not include it.
pub(crate) const FLAG: &str = "--guard";

/// The errno that the child reports if its start deadline has passed. `exec` itself never returns it.
pub(crate) const TOO_LATE: i32 = libc::ETIME;
/// The errno that the child reports if `run` cancelled the start because of a signal.
pub(crate) const SIGNALLED: i32 = libc::ECANCELED;
/// The errno that the child reports if `run` is gone.
const CANNOT_GO: i32 = libc::EOWNERDEAD;

/// What each guard receives before its first order, in case `run` is killed.
#[derive(Debug)]
pub(crate) struct Precautions {
    pub(crate) switch: KillSwitch,
    /// `None` without a lease.
    pub(crate) release: Option<Release>,
}

impl Precautions {
    fn send(&self, to: impl AsFd) -> io::Result<()> {
        self.switch.ends().try_for_each(|end| protocol::send_order(&to, &Order::HoldSwitch, Some(end)))?;
        protocol::send_order(&to, &Order::OnDeath(self.release.clone()), None)
    }
}

/// Why a guard is spawned.
enum Role<'a> {
    /// To start and guard this command.
    Starts(&'a [OsString]),
    /// To take over a command that another guard started. Holds the attach order and the liveness fd.
    Attaches(&'a Order, Option<BorrowedFd<'a>>, &'a Precautions),
}

/// A guard process and the socket connected to it.
#[derive(Debug)]
pub(crate) struct Guard {
    process: std::process::Child,
    link: UnixStream,
    heard: Vec<u8>,
}

impl Guard {
    /// Spawns a guard that will start the command.
    pub(crate) fn start(command: &[OsString]) -> io::Result<Self> {
        Self::spawn(Role::Starts(command))
    }

    /// Spawns a replacement for a killed guard, with its first order. The old guard's view of the process
    /// tree is lost.
    pub(crate) fn replace(
        order: &Order,
        life: Option<BorrowedFd<'_>>,
        precautions: &Precautions,
    ) -> io::Result<Self> {
        Self::spawn(Role::Attaches(order, life, precautions))
    }

    fn spawn(role: Role<'_>) -> io::Result<Self> {
        // Become a subreaper, to adopt the guard's children if it is killed.
        rustix::process::set_child_subreaper(Some(getpid()))?;
        let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
        ours.set_nonblocking(true)?;
        // This runs the same executable even if its file has been replaced.
        let mut guard = Command::new("/proc/self/exe");
        // Use a separate process group, so that a SIGKILL sent to our group does not kill the guard too.
        guard.arg0("leasehold").arg(FLAG).arg(theirs.as_raw_fd().to_string()).process_group(0);
        match role {
            Role::Starts(command) => {
                ffi::inherit_sigpipe(&mut guard).arg("--").args(command);
            }
            Role::Attaches(order, life, precautions) => {
                guard.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
                // Send before spawning, so that the guard knows what to kill even if this process dies at
                // once.
                precautions.send(&ours)?;
                protocol::send_order(&ours, order, life)?;
            }
        }
        // This process spawns nothing else at this point, so only the guard inherits the socket.
        rustix::io::fcntl_setfd(&theirs, rustix::io::FdFlags::empty())?;
        let process = guard.spawn()?;
        Ok(Self { process, link: UnixStream::from_std(ours)?, heard: Vec::new() })
    }

    /// Returns the guard's pid.
    pub(crate) fn pid(&self) -> Option<Pid> {
        ffi::pid_of(&self.process)
    }

    /// Tells a guard that is about to start the command what to do if this process is killed.
    pub(crate) fn prepare(&self, precautions: &Precautions) -> io::Result<()> {
        precautions.send(&self.link)
    }

    /// Sends an order. [`news`](Self::news) detects a dead guard.
    pub(crate) fn order(&self, order: &Order, life: Option<BorrowedFd<'_>>) -> io::Result<()> {
        protocol::send_order(&self.link, order, life)
    }

    /// Returns the next message, or `None` once the guard is gone.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub(crate) async fn news(&mut self) -> Option<News> {
        loop {
            match protocol::next_news(&mut self.heard) {
                protocol::Heard::News(news) => return Some(news),
                protocol::Heard::Noise => return None,
                protocol::Heard::More => {}
            }
            self.link.readable().await.ok()?;
            let mut bytes = [0; 1024];
            match self.link.try_read(&mut bytes) {
                Ok(0) => return None,
                Ok(count) => self.heard.extend_from_slice(&bytes[..count]),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(_) => return None,
            }
        }
    }

    /// Kills the guard. Its socket then reports end of file.
    pub(crate) fn kill(&self) {
        if let Some(pid) = self.pid() {
            let _ = rustix::process::kill_process(pid, rustix::process::Signal::KILL);
        }
    }

    /// Kills and reaps the guard. This process adopts its children.
    pub(crate) fn bury(mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Drop for Guard {
    /// Cancels release on death. This process is alive and releases the lease itself, after its remaining
    /// writes.
    fn drop(&mut self) {
        let _ = self.order(&Order::OnDeath(None), None);
    }
}

/// Sends a signal to the command's process group, without the guard's help.
pub(crate) fn signal_group(command: Pid, guard: Option<Pid>, adopted: bool, signal: rustix::process::Signal) {
    let below = if adopted { Some(getpid()) } else { guard };
    tree::Roots { below, command: Some(command), except: guard }.signal_group(command, signal);
}

/// Kills the command's processes that this process has adopted, which no guard can reach.
pub(crate) fn kill_adopted(guard: Option<Pid>) {
    tree::Roots { except: guard, ..tree::Roots::own() }.kill();
}

/// Signals the processes that this process has adopted.
pub(crate) fn signal_adopted(guard: Option<Pid>, signal: rustix::process::Signal) {
    tree::Roots { except: guard, ..tree::Roots::own() }.signal(signal);
}
