//! The command's process. The guard starts it, and a kill reaches its whole tree.

mod forward;
mod suspend;
mod unguarded;

use std::collections::VecDeque;
use std::io;
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;
use std::time::Duration;

use leasehold::{BootTime, Clock};
use rustix::process::{Pid, Signal, getpid, kill_process};
use tokio::signal::unix::{SignalKind, signal};

use crate::process::guard::daemons::{self, DaemonSearch};
use crate::process::guard::{
    self, Deadline, Failsafes, Guard, GuardRequest, KillSwitch, OnDeath, orphans, tracking,
};
pub(crate) use crate::process::terminal::stdin_in_foreground as in_foreground;
use crate::process::terminal::{Placement, Terminal};
use crate::sys::ffi::{Ignored, KillTarget};
use crate::sys::signals;

/// Timeout for the guard to take over a lease or hand it back.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3);

/// Why a command was not started.
pub(crate) enum NotStarted {
    /// The lease ran out during startup.
    TooLate,
    /// A signal arrived during startup.
    Signalled,
    /// The guard was killed during startup.
    Unguarded,
    /// The operating system could not run the command.
    Failed(io::Error),
}

/// A state change of the command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ChildEvent {
    /// The command was stopped, for example by Ctrl-Z.
    Stopped,
    /// The command exited.
    Exited {
        status: ExitStatus,
        /// The guard terminated the command because this process missed its heartbeat.
        by_guard: bool,
        /// The number of leftover processes. `names` lists some of them.
        left: u32,
        names: String,
    },
    /// The result of [`Child::exclude_daemons`].
    Searched(DaemonSearch),
    /// All leftover processes have exited too.
    AllExited,
    /// The guard was killed. Holds the reach of its replacement, or the reason why there is none.
    GuardReplaced(Result<KillScope, String>),
    /// The guard was killed, and this process is no subreaper. It cannot learn how the command ends, so it kills it.
    GuardLost,
}

/// What a replacement guard can kill if this process is killed too.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KillScope {
    Tree,
    Group,
}

/// A running command.
pub(crate) struct Child {
    guard: Option<Guard>,
    pid: Pid,
    /// The first guard is gone, so the command is now a child of this process, if that is a subreaper.
    adopted: bool,
    sigchld: tokio::signal::unix::Signal,
    terminal: Option<Terminal>,
    placement: Placement,
    /// The command is `lead`'s hook wrapper, whose child is the main process.
    has_hooks: bool,
    /// Job-control signals that this process ignores while the command runs.
    ignored: Vec<Ignored>,
    failsafes: Failsafes,
    /// The signal that stopped the command, while it is stopped.
    stopped: Option<i32>,
    exited: bool,
    /// All leftover processes have exited too.
    all_exited: bool,
    deadline: Option<Deadline>,
    liveness_fd: Option<OwnedFd>,
    cgroup: Option<String>,
    /// Guard messages that arrived while waiting for a different one.
    pending: VecDeque<guard::GuardEvent>,
}

/// Options for starting a command.
pub(crate) struct StartOptions<'a> {
    pub(crate) variables: &'a [(&'static str, Option<String>)],
    /// The latest time at which the command may start.
    pub(crate) before: Option<BootTime>,
    pub(crate) deadline: Option<Deadline>,
    /// The liveness fd, which keeps the lease held while any process of the command is alive.
    pub(crate) liveness_fd: Option<&'a OwnedFd>,
    pub(crate) placement: Placement,
    pub(crate) has_hooks: bool,
    pub(crate) release: Option<OnDeath>,
}

impl Child {
    /// Starts the command if the lease is still held and no signal has arrived. Both are checked again
    /// between fork and exec.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future ends the child.
    pub(crate) async fn start(
        mut guard: Guard,
        options: StartOptions<'_>,
        clock: &Clock,
        signalled: impl Fn() -> bool,
    ) -> Result<Self, NotStarted> {
        let StartOptions { variables, before, deadline, liveness_fd, placement, has_hooks, release } =
            options;
        let failsafes = Failsafes { switch: KillSwitch::new().map_err(NotStarted::Failed)?, release };
        // Keep a copy for a replacement guard.
        let liveness_fd = liveness_fd.map(OwnedFd::try_clone).transpose().map_err(NotStarted::Failed)?;
        // Subscribe before the child exists, so that no state change is missed.
        let mut sigchld = signal(SignalKind::child()).map_err(NotStarted::Failed)?;
        let terminal = Terminal::open();
        let variables = variables.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect();
        let request = GuardRequest::Start { deadline, before, placement, variables };
        let mut pid = None;
        let sent = guard
            .prepare(&failsafes)
            .and_then(|()| guard.send(&request, liveness_fd.as_ref().map(|liveness_fd| liveness_fd.as_fd())));
        let started = match sent {
            Err(_) => Err(NotStarted::Unguarded),
            Ok(()) => loop {
                match next_message(&mut guard, &mut sigchld, placement).await {
                    Some(guard::GuardEvent::Ready { command }) => {
                        pid = Pid::from_raw(command);
                        if let Some(pid) = pid {
                            tracking::follow(pid);
                            // A sandbox may refuse it; the guard still protects the command.
                            let _ = failsafes.switch.arm(kill_target(placement, pid));
                        }
                        let late = before.is_some_and(|before| clock.now() >= before);
                        let may_exec = pid.is_some() && !late && !signalled();
                        // If sending fails, the guard is gone, and the next read reports that.
                        let _ = guard.send(&GuardRequest::Exec(may_exec), None);
                        if late {
                            break Err(NotStarted::TooLate);
                        }
                    }
                    Some(guard::GuardEvent::Started) => break Ok(()),
                    Some(guard::GuardEvent::Failed(guard::TOO_LATE)) => break Err(NotStarted::TooLate),
                    Some(guard::GuardEvent::Failed(guard::SIGNALLED)) => break Err(NotStarted::Signalled),
                    Some(guard::GuardEvent::Failed(number)) => {
                        break Err(NotStarted::Failed(io::Error::from_raw_os_error(number)));
                    }
                    Some(_) => {}
                    // The child may have been told to exec before the guard was killed. It is then adopted.
                    None if pid.is_some() => break Ok(()),
                    None => break Err(NotStarted::Unguarded),
                }
            },
        };
        let ignored = suspend::ignore_signals(placement);
        match (started, pid) {
            (Ok(()), Some(pid)) => Ok(Self {
                guard: Some(guard),
                pid,
                adopted: false,
                sigchld,
                terminal,
                placement,
                has_hooks,
                ignored,
                failsafes,
                stopped: None,
                exited: false,
                all_exited: false,
                deadline,
                liveness_fd,
                cgroup: None,
                pending: VecDeque::new(),
            }),
            (started, _) => {
                failsafes.switch.disarm();
                if let Some((terminal, pid)) = terminal.zip(pid) {
                    terminal.take_from(pid);
                }
                Err(started.err().unwrap_or(NotStarted::Unguarded))
            }
        }
    }

    /// Waits for the next state change. [`ChildEvent::AllExited`] is the last one.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub(crate) async fn next_event(&mut self) -> ChildEvent {
        if self.adopted && !tracking::is_subreaper() {
            return self.kill_unguarded().await;
        }
        loop {
            if self.adopted
                && let Some(event) = self.poll_adopted()
            {
                return event;
            }
            if self.all_exited {
                return ChildEvent::AllExited;
            }
            let guard_event = async {
                if let Some(event) = self.pending.pop_front() {
                    return Some(event);
                }
                match &mut self.guard {
                    Some(guard) => guard.next_event().await,
                    None => std::future::pending().await,
                }
            };
            let event = tokio::select! {
                biased;
                event = guard_event => event,
                _ = self.sigchld.recv() => {
                    self.guard.iter().for_each(|guard| wake(guard, self.placement));
                    let guard = self.guard.as_ref().and_then(Guard::pid);
                    orphans::reap_as_init(&[self.pid, guard.unwrap_or(self.pid)]);
                    continue;
                }
            };
            match event {
                Some(guard::GuardEvent::Stopped(signal)) => {
                    self.stopped = Some(signal);
                    return ChildEvent::Stopped;
                }
                Some(guard::GuardEvent::TerminalSignal(signal)) => signals::relay_to_caller(signal),
                Some(guard::GuardEvent::Exited { status, by_guard, left, names }) => {
                    self.all_exited = left == 0;
                    return self.on_exit(ExitStatus::from_raw(status), by_guard, left, names);
                }
                Some(guard::GuardEvent::Searched(search)) => {
                    daemons::exclude(&search.sessions);
                    return ChildEvent::Searched(search);
                }
                Some(guard::GuardEvent::AllExited) => self.all_exited = true,
                Some(guard::GuardEvent::CgroupChanged(path)) => {
                    self.cgroup = Some(path).filter(|path| !path.is_empty())
                }
                Some(
                    guard::GuardEvent::Ready { .. }
                    | guard::GuardEvent::Started
                    | guard::GuardEvent::Failed(_)
                    | guard::GuardEvent::HasLease(_),
                ) => {}
                None => return self.on_guard_death(),
            }
        }
    }

    fn on_exit(&mut self, status: ExitStatus, by_guard: bool, left: u32, names: String) -> ChildEvent {
        self.exited = true;
        self.take_terminal();
        ChildEvent::Exited { status, by_guard, left, names }
    }

    fn on_guard_death(&mut self) -> ChildEvent {
        if let Some(guard) = self.guard.take() {
            guard.kill_and_reap();
        }
        self.adopted = true;
        if tracking::is_subreaper() {
            ChildEvent::GuardReplaced(self.replace_guard())
        } else {
            ChildEvent::GuardLost
        }
    }

    /// Starts a replacement for a dead guard. This process has adopted the old guard's children.
    fn replace_guard(&mut self) -> Result<KillScope, String> {
        let request = GuardRequest::Attach {
            command: self.pid.as_raw_nonzero().get(),
            deadline: self.deadline,
            cgroup: self.cgroup.clone(),
        };
        let liveness_fd = self.liveness_fd.as_ref().map(|liveness_fd| liveness_fd.as_fd());
        let guard = Guard::replace(&request, liveness_fd, &self.failsafes);
        self.guard = Some(guard.map_err(|error| error.to_string())?);
        Ok(if self.cgroup.is_some() { KillScope::Tree } else { KillScope::Group })
    }

    /// Polls the state of an adopted command.
    fn poll_adopted(&mut self) -> Option<ChildEvent> {
        let guard = self.guard.as_ref().and_then(Guard::pid);
        let except: Vec<Pid> = guard.into_iter().chain([self.pid]).collect();
        let (exit_status, left) = orphans::poll(self.pid, &except);
        if self.exited {
            self.all_exited = left.is_empty();
            return None;
        }
        if let Some(status) = exit_status {
            let (count, names) = orphans::describe(&left, guard, self.pid);
            self.all_exited = count == 0;
            return Some(self.on_exit(ExitStatus::from_raw(status), false, count, names));
        }
        if let Some(signal) = orphans::stop_signal(self.pid) {
            self.stopped = Some(signal);
            return Some(ChildEvent::Stopped);
        }
        None
    }

    /// Sends the guard a heartbeat with the command's new deadline.
    pub(crate) fn heartbeat(&mut self, deadline: Deadline) {
        if self.deadline == Some(deadline) {
            return;
        }
        self.deadline = Some(deadline);
        self.send(&GuardRequest::Heartbeat(deadline));
    }

    fn send(&mut self, request: &GuardRequest) {
        let failed = self.guard.as_ref().is_some_and(|guard| guard.send(request, None).is_err());
        if failed && let Some(guard) = &self.guard {
            // A guard that has stopped reading is killed, and then replaced like any dead guard.
            guard.kill();
        }
    }

    /// Tells the guard to take over renewal or to hand it back. Returns whether the guard has, or had, the
    /// lease.
    pub(crate) async fn transfer_lease(&mut self, request: &GuardRequest) -> bool {
        self.send(request);
        let Some(guard) = &mut self.guard else { return false };
        let pending = &mut self.pending;
        let sigchld = &mut self.sigchld;
        let placement = self.placement;
        let response = async {
            while let Some(event) = next_message(guard, sigchld, placement).await {
                match event {
                    guard::GuardEvent::HasLease(has_lease) => return has_lease,
                    other => pending.push_back(other),
                }
            }
            false
        };
        tokio::time::timeout(TRANSFER_TIMEOUT, response).await.unwrap_or(false)
    }

    fn signal_group(&self, signal: Signal) {
        guard::signal_group(self.pid, self.guard.as_ref().and_then(Guard::pid), self.adopted, signal);
    }

    /// Kills the command and all its descendants, including those that left its group.
    pub(crate) fn kill(&mut self) {
        self.report_processes();
        // Also kill the group directly. The guard may be stopped, and the group is most of the tree.
        self.signal_group(Signal::KILL);
        if self.guard.is_some() {
            self.send(&GuardRequest::Kill);
        }
        if self.adopted {
            guard::kill_adopted(self.guard.as_ref().and_then(Guard::pid));
        }
    }

    /// Stops supervising those leftover processes that are daemons by now. The command must have exited.
    pub(crate) fn exclude_daemons(&mut self) {
        self.send(&GuardRequest::ExcludeDaemons);
    }

    /// Stops supervising the leftover processes and lets them run.
    pub(crate) fn detach(&mut self) {
        self.failsafes.switch.disarm();
        self.send(&GuardRequest::Detach);
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        if self.exited {
            // A shared group outlives the command.
            self.failsafes.switch.disarm();
            // A command with job control may have left the terminal to a process that has ended since.
            self.take_terminal();
        }
    }
}

/// Waits for the guard's next message, and continues the guard whenever it is stopped.
async fn next_message(
    guard: &mut Guard,
    sigchld: &mut tokio::signal::unix::Signal,
    placement: Placement,
) -> Option<guard::GuardEvent> {
    loop {
        wake(guard, placement);
        tokio::select! {
            biased;
            message = guard.next_event() => return message,
            _ = sigchld.recv() => {}
        }
    }
}

/// Continues a stopped guard. Some editors suspend themselves with `kill(0, SIGSTOP)`, which also stops a
/// guard in the command's group, possibly before it has reported that the command started.
fn wake(guard: &Guard, placement: Placement) {
    let pid = guard.pid().filter(|_| placement == Placement::Foreground);
    if let Some(pid) = pid.filter(|pid| orphans::stop_signal(*pid).is_some()) {
        let _ = kill_process(pid, Signal::CONT);
    }
}

/// Chooses the target of the kill switch. A group led by another process also contains the caller.
fn kill_target(placement: Placement, command: Pid) -> KillTarget {
    match placement {
        Placement::Background | Placement::Foreground => KillTarget::Group(command),
        Placement::Shared(group) if Pid::from_raw(group) == Some(getpid()) => KillTarget::Group(getpid()),
        Placement::Shared(_) => KillTarget::Process(command),
    }
}
