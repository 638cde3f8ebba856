//! `run`'s side of the guard process: spawns it and exchanges messages with it.
//!
//! The guard is `run`'s child and the command's parent. It ensures that the command is dead before the lease
//! expires, whatever happens to `run`. See `crates/cli/DESIGN.md`.

mod cgroup;
pub(crate) mod daemons;
mod event_loop;
mod frame;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzz;
mod kill_switch;
mod killed_run;
pub(crate) mod orphans;
mod protocol;
mod spawn;
mod takeover;
pub(crate) mod tracking;
mod tree;

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io;
use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd};
use std::os::unix::process::CommandExt as _;
use std::process::Stdio;
use std::sync::Mutex;
use std::time::Duration;

pub(crate) use event_loop::main;
pub(crate) use kill_switch::KillSwitch;
pub(crate) use killed_run::KilledRun;
use leasehold::Clock;
use leasehold::bindings::IgnorePoison as _;
pub(crate) use protocol::{Cooldown, Deadline, GuardEvent, GuardRequest, LeaseTransfer, OnDeath, Release};
use rustix::process::{Pid, WaitOptions, getpid, waitpid};
use tokio::net::UnixStream;
pub(crate) use tree::is_stopped;

use crate::sys::{ffi, os, processes};

/// The first argument of a guard process. The parser and the help do not include it.
pub(crate) const FLAG: &str = "--guard";

/// The errno that the child reports if its start deadline has passed. `exec` itself never returns it.
pub(crate) const TOO_LATE: i32 = libc::ETIME;
/// The errno that the child reports if `run` cancelled the start because of a signal.
pub(crate) const SIGNALLED: i32 = libc::ECANCELED;
/// The errno that the child reports if `run` is gone.
const PARENT_GONE: i32 = libc::EOWNERDEAD;

/// How long to wait for a dismissed guard. It exits at once, unless it is stopped or cannot kill a process.
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);
const EXIT_POLL_INTERVAL: Duration = Duration::from_micros(500);

/// Maximum number of processes in one [`GuardRequest::Track`], so that it fits in the socket.
const MAX_TRACKED: usize = 1000;

/// The guards that were told to exit. They are waited for later, so that the release of the lock is not delayed.
static DISMISSED: Mutex<Vec<Pid>> = Mutex::new(Vec::new());

/// Makes this process a subreaper, to adopt a guard's children if it is killed. Returns what the system lacks if it
/// cannot run a guard, and otherwise the error if it has refused the subreaper.
pub(crate) fn prepare_system() -> Result<Option<io::Error>, &'static str> {
    os::check_process_table()?;
    // The first call notes which file this program is.
    drop(os::check_own_executable());
    Ok(tracking::try_subreaper().err())
}

/// Waits for the dismissed guards, and reaps them and their commands. Otherwise they would remain as zombies under a
/// process 1 that does not reap, and their CPU time would not count as this process's.
pub(crate) fn reap_dismissed() {
    let dismissed = std::mem::take(&mut *DISMISSED.lock().ignore_poison());
    let clock = Clock::system();
    let end = clock.now().after(EXIT_TIMEOUT);
    for guard in &dismissed {
        while matches!(waitpid(Some(*guard), WaitOptions::NOHANG), Ok(None)) && clock.now() < end {
            std::thread::sleep(EXIT_POLL_INTERVAL);
        }
    }
    if !dismissed.is_empty() {
        // A guard leaves the command as a zombie, which this process has adopted by now.
        orphans::reap(&[]);
    }
}

/// What each guard receives before its first request, in case `run` is killed.
#[derive(Debug)]
pub(crate) struct Failsafes {
    pub(crate) switch: KillSwitch,
    /// `None` without a lease.
    pub(crate) release: Option<OnDeath>,
}

impl Failsafes {
    fn send(&self, to: impl AsFd) -> io::Result<()> {
        self.switch
            .ends()
            .try_for_each(|end| protocol::send_request(&to, &GuardRequest::HoldSwitch, Some(end)))?;
        protocol::send_request(&to, &GuardRequest::OnDeath(self.release.clone()), None)
    }
}

/// Why a guard is spawned.
enum Role<'a> {
    /// To start and guard this command.
    Start(&'a [OsString]),
    /// To take over a command that another guard started. Holds the attach request and the liveness fd.
    Attach(&'a GuardRequest, Option<BorrowedFd<'a>>, &'a Failsafes),
}

/// A guard process and the socket connected to it.
#[derive(Debug)]
pub(crate) struct Guard {
    process: std::process::Child,
    connection: UnixStream,
    buffer: Vec<u8>,
}

impl Guard {
    /// Spawns a guard that will start the command. Call [`prepare_system`] first.
    pub(crate) fn start(command: &[OsString]) -> io::Result<Self> {
        Self::spawn(Role::Start(command))
    }

    /// Spawns a replacement for a killed guard, with its first request. The old guard's view of the process
    /// tree is lost.
    pub(crate) fn replace(
        request: &GuardRequest,
        liveness_fd: Option<BorrowedFd<'_>>,
        failsafes: &Failsafes,
    ) -> io::Result<Self> {
        Self::spawn(Role::Attach(request, liveness_fd, failsafes))
    }

    fn spawn(role: Role<'_>) -> io::Result<Self> {
        let (ours, theirs) = os::socket_pair()?;
        ours.set_nonblocking(true)?;
        let mut guard = processes::own_program()?;
        // Use a separate process group, so that a SIGKILL sent to our group does not kill the guard too.
        guard.arg(FLAG).arg(theirs.as_raw_fd().to_string()).process_group(0);
        match role {
            Role::Start(command) => {
                ffi::inherit_signals(&mut guard).arg("--").args(command);
            }
            Role::Attach(request, liveness_fd, failsafes) => {
                guard.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
                // Send before spawning, so that the guard knows what to kill even if this process dies at
                // once.
                failsafes.send(&ours)?;
                protocol::send_request(&ours, request, liveness_fd)?;
            }
        }
        // This process spawns nothing else at this point, so only the guard inherits the socket.
        rustix::io::fcntl_setfd(&theirs, rustix::io::FdFlags::empty())?;
        let process = guard.spawn()?;
        Ok(Self { process, connection: UnixStream::from_std(ours)?, buffer: Vec::new() })
    }

    /// Returns the guard's pid.
    pub(crate) fn pid(&self) -> Option<Pid> {
        ffi::pid_of(&self.process)
    }

    /// Tells a guard that is about to start the command what to do if this process is killed.
    pub(crate) fn prepare(&self, failsafes: &Failsafes) -> io::Result<()> {
        failsafes.send(&self.connection)
    }

    /// Sends a request. [`next_event`](Self::next_event) detects a dead guard.
    pub(crate) fn send(&self, request: &GuardRequest, liveness_fd: Option<BorrowedFd<'_>>) -> io::Result<()> {
        protocol::send_request(&self.connection, request, liveness_fd)
    }

    /// Returns the next message, or `None` once the guard is gone.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub(crate) async fn next_event(&mut self) -> Option<GuardEvent> {
        loop {
            match protocol::decode_event(&mut self.buffer) {
                protocol::Decoded::Event(event) => return Some(event),
                protocol::Decoded::Invalid => return None,
                protocol::Decoded::Incomplete => {}
            }
            self.connection.readable().await.ok()?;
            let mut bytes = [0; 1024];
            match self.connection.try_read(&mut bytes) {
                Ok(0) => return None,
                Ok(count) => self.buffer.extend_from_slice(&bytes[..count]),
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
    pub(crate) fn kill_and_reap(mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Drop for Guard {
    /// Cancels release on death. This process is alive and releases the lease itself, after its remaining
    /// writes. The guard exits when the socket closes.
    fn drop(&mut self) {
        let _ = self.send(&GuardRequest::OnDeath(None), None);
        DISMISSED.lock().ignore_poison().extend(self.pid());
    }
}

/// Sends a signal to the command's process group, without the guard's help.
pub(crate) fn signal_group(command: Pid, guard: Option<Pid>, adopted: bool, signal: rustix::process::Signal) {
    let below = if adopted { Some(getpid()) } else { guard };
    tree::Roots { below, command: Some(command), except: guard }.signal_group(command, signal);
}

/// Sends a signal to all the command's processes, without the guard's help.
pub(crate) fn signal_tree(guard: Option<Pid>, adopted: bool, signal: rustix::process::Signal) {
    let below = if adopted { Some(getpid()) } else { guard };
    tree::Roots { below, command: None, except: guard }.signal(signal);
}

/// Sends SIGTERM to the groups of the command and of its orphans, except to those in `signalled`, and adds them to that.
pub(crate) fn terminate_top_groups(guard: Option<Pid>, adopted: bool, signalled: &mut BTreeSet<i32>) {
    let below = if adopted { Some(getpid()) } else { guard };
    let roots = tree::Roots { below, command: None, except: guard };
    roots.signal_top_groups(rustix::process::Signal::TERM, signalled);
}

/// Without a subreaper, returns a request that names the processes which a signal for their parents could make the guard
/// lose.
pub(crate) fn tracking_request(guard: Option<Pid>) -> Option<GuardRequest> {
    if tracking::is_subreaper() {
        return None;
    }
    tree::Roots { below: guard, command: None, except: guard }.live_pids();
    let mut found = tracking::outside_group();
    found.truncate(MAX_TRACKED);
    Some(GuardRequest::Track(found))
}

/// Kills the command's processes that this process has adopted, which no guard can reach. Returns their number.
pub(crate) fn kill_adopted(guard: Option<Pid>) -> usize {
    tree::Roots { except: guard, ..tree::Roots::own() }.kill()
}
