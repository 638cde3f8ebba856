//! The command's process. The guard starts it; signals go to its group, and a kill to its whole tree.

mod suspend;

use std::collections::VecDeque;
use std::io;
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;
use std::time::Duration;

use leasehold::{BootTime, Clock};
use rustix::process::{Pid, Signal, getpid, kill_process};
use tokio::signal::unix::{SignalKind, signal};

use crate::process::guard::{self, Deadline, Guard, KillSwitch, Order, Precautions, Release, orphans};
pub(crate) use crate::process::terminal::stdin_in_foreground as in_foreground;
use crate::process::terminal::{Placement, Terminal};
use crate::sys::ffi::{Ignored, Victim};
use crate::sys::signals;

/// Timeout for the guard to take over a lease or hand it back.
const MOST_CARRYING: Duration = Duration::from_secs(3);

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
pub(crate) enum News {
    /// The command was stopped, for example by Ctrl-Z.
    Stopped,
    /// The command exited.
    Ended {
        status: ExitStatus,
        /// The guard terminated the command because this process missed its heartbeat.
        by_guard: bool,
        /// The number of leftover processes. `names` lists some of them.
        left: u32,
        names: String,
    },
    /// All leftover processes have exited too.
    Gone,
    /// The guard was killed. Holds the reach of its replacement, or the reason why there is none.
    Replaced(Result<Reach, String>),
}

/// What a replacement guard can kill if this process is killed too.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reach {
    Tree,
    Group,
}

/// A running command.
pub(crate) struct Child {
    guard: Option<Guard>,
    pid: Pid,
    /// The first guard is gone, so the command is now a child of this process.
    adopted: bool,
    changes: tokio::signal::unix::Signal,
    terminal: Option<Terminal>,
    placement: Placement,
    /// Job-control signals that this process ignores while the command runs.
    ignored: Vec<Ignored>,
    precautions: Precautions,
    /// The signal that stopped the command, while it is stopped.
    stopped: Option<i32>,
    ended: bool,
    /// All leftover processes have exited too.
    gone: bool,
    deadline: Option<Deadline>,
    life: Option<OwnedFd>,
    shelter: Option<String>,
    /// Guard messages that arrived while waiting for a different one.
    heard: VecDeque<guard::News>,
}

/// Options for starting a command.
pub(crate) struct Terms<'a> {
    pub(crate) variables: &'a [(&'static str, Option<String>)],
    /// The latest time at which the command may start.
    pub(crate) before: Option<BootTime>,
    pub(crate) deadline: Option<Deadline>,
    /// The liveness fd, which keeps the lease held while any process of the command is alive.
    pub(crate) life: Option<&'a OwnedFd>,
    pub(crate) placement: Placement,
    pub(crate) release: Option<Release>,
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
        terms: Terms<'_>,
        clock: &Clock,
        signalled: impl Fn() -> bool,
    ) -> Result<Self, NotStarted> {
        let Terms { variables, before, deadline, life, placement, release } = terms;
        let precautions = Precautions { switch: KillSwitch::new().map_err(NotStarted::Failed)?, release };
        // Keep a copy for a replacement guard.
        let life = life.map(OwnedFd::try_clone).transpose().map_err(NotStarted::Failed)?;
        // Subscribe before the child exists, so that no state change is missed.
        let mut changes = signal(SignalKind::child()).map_err(NotStarted::Failed)?;
        let terminal = Terminal::open();
        let variables = variables.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect();
        let order = Order::Start { deadline, before, placement, variables };
        let mut pid = None;
        let ordered = guard
            .prepare(&precautions)
            .and_then(|()| guard.order(&order, life.as_ref().map(|life| life.as_fd())));
        let started = match ordered {
            Err(_) => Err(NotStarted::Unguarded),
            Ok(()) => loop {
                match next_message(&mut guard, &mut changes, placement).await {
                    Some(guard::News::Ready { command }) => {
                        pid = Pid::from_raw(command);
                        if let Some(pid) = pid {
                            // A sandbox may refuse it; the guard still protects the command.
                            let _ = precautions.switch.arm(victim(placement, pid));
                        }
                        let late = before.is_some_and(|before| clock.now() >= before);
                        let go = pid.is_some() && !late && !signalled();
                        // If sending fails, the guard is gone, and the next read reports that.
                        let _ = guard.order(&Order::Go(go), None);
                        if late {
                            break Err(NotStarted::TooLate);
                        }
                    }
                    Some(guard::News::Started) => break Ok(()),
                    Some(guard::News::Failed(guard::TOO_LATE)) => break Err(NotStarted::TooLate),
                    Some(guard::News::Failed(guard::SIGNALLED)) => break Err(NotStarted::Signalled),
                    Some(guard::News::Failed(number)) => {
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
                changes,
                terminal,
                placement,
                ignored,
                precautions,
                stopped: None,
                ended: false,
                gone: false,
                deadline,
                life,
                shelter: None,
                heard: VecDeque::new(),
            }),
            (started, _) => {
                precautions.switch.disarm();
                if let Some((terminal, pid)) = terminal.zip(pid) {
                    terminal.take_from(pid);
                }
                Err(started.err().unwrap_or(NotStarted::Unguarded))
            }
        }
    }

    /// Waits for the next state change. [`News::Gone`] is the last one.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub(crate) async fn news(&mut self) -> News {
        loop {
            if self.adopted
                && let Some(news) = self.look()
            {
                return news;
            }
            if self.gone {
                return News::Gone;
            }
            let guards = async {
                if let Some(news) = self.heard.pop_front() {
                    return Some(news);
                }
                match &mut self.guard {
                    Some(guard) => guard.news().await,
                    None => std::future::pending().await,
                }
            };
            let news = tokio::select! {
                biased;
                news = guards => news,
                _ = self.changes.recv() => {
                    self.guard.iter().for_each(|guard| wake(guard, self.placement));
                    continue;
                }
            };
            match news {
                Some(guard::News::Stopped(signal)) => {
                    self.stopped = Some(signal);
                    return News::Stopped;
                }
                Some(guard::News::Typed(signal)) => signals::relay_to_caller(signal),
                Some(guard::News::Ended { status, by_guard, left, names }) => {
                    self.gone = left == 0;
                    return self.has_ended(ExitStatus::from_raw(status), by_guard, left, names);
                }
                Some(guard::News::Gone) => self.gone = true,
                Some(guard::News::Sheltered(path)) => {
                    self.shelter = Some(path).filter(|path| !path.is_empty())
                }
                Some(
                    guard::News::Ready { .. }
                    | guard::News::Started
                    | guard::News::Failed(_)
                    | guard::News::Carried(_),
                ) => {}
                None => return News::Replaced(self.replace_guard()),
            }
        }
    }

    fn has_ended(&mut self, status: ExitStatus, by_guard: bool, left: u32, names: String) -> News {
        self.ended = true;
        self.take_terminal();
        News::Ended { status, by_guard, left, names }
    }

    /// Starts a replacement for a dead guard. This process adopts the old guard's children.
    fn replace_guard(&mut self) -> Result<Reach, String> {
        if let Some(guard) = self.guard.take() {
            guard.bury();
        }
        self.adopted = true;
        let order = Order::Attach {
            command: self.pid.as_raw_nonzero().get(),
            deadline: self.deadline,
            shelter: self.shelter.clone(),
        };
        let life = self.life.as_ref().map(|life| life.as_fd());
        let guard = Guard::replace(&order, life, &self.precautions);
        self.guard = Some(guard.map_err(|error| error.to_string())?);
        Ok(if self.shelter.is_some() { Reach::Tree } else { Reach::Group })
    }

    /// Polls the state of an adopted command.
    fn look(&mut self) -> Option<News> {
        let guard = self.guard.as_ref().and_then(Guard::pid);
        let but: Vec<Pid> = guard.into_iter().chain([self.pid]).collect();
        let (end, left) = orphans::look(self.pid, &but);
        if self.ended {
            self.gone = left.is_empty();
            return None;
        }
        if let Some(status) = end {
            let (count, names) = orphans::described(&left, guard, self.pid);
            self.gone = count == 0;
            return Some(self.has_ended(ExitStatus::from_raw(status), false, count, names));
        }
        if let Some(signal) = orphans::stop_signal(self.pid) {
            self.stopped = Some(signal);
            return Some(News::Stopped);
        }
        None
    }

    /// Sends the guard a heartbeat with the command's new deadline.
    pub(crate) fn beat(&mut self, deadline: Deadline) {
        if self.deadline == Some(deadline) {
            return;
        }
        self.deadline = Some(deadline);
        self.order(&Order::Beat(deadline));
    }

    fn order(&mut self, order: &Order) {
        let failed = self.guard.as_ref().is_some_and(|guard| guard.order(order, None).is_err());
        if failed && let Some(guard) = &self.guard {
            // A guard that has stopped reading is killed, and then replaced like any dead guard.
            guard.kill();
        }
    }

    /// Tells the guard to take over renewal or to hand it back. Returns whether the guard has, or had, the
    /// lease.
    pub(crate) async fn carry(&mut self, order: &Order) -> bool {
        self.order(order);
        let Some(guard) = &mut self.guard else { return false };
        let (heard, changes, placement) = (&mut self.heard, &mut self.changes, self.placement);
        let answer = async {
            while let Some(news) = next_message(guard, changes, placement).await {
                match news {
                    guard::News::Carried(carried) => return carried,
                    other => heard.push_back(other),
                }
            }
            false
        };
        tokio::time::timeout(MOST_CARRYING, answer).await.unwrap_or(false)
    }

    /// Signals the command's process group, or its leftover processes once it has exited. Ignores missing
    /// processes.
    pub(crate) fn signal(&mut self, number: i32) {
        let Some(signal) = Signal::from_named_raw(number) else { return };
        if self.ended {
            let guard = self.guard.as_ref().and_then(Guard::pid);
            if self.adopted {
                guard::signal_adopted(guard, signal);
            } else {
                self.order(&Order::Signal(number));
            }
            return;
        }
        self.signal_group(signal);
        self.order(&Order::Signal(number));
        // A stopped group handles the signal only after it is continued.
        if self.stopped.is_some() && signal != Signal::CONT && signal != Signal::KILL {
            self.signal_group(Signal::CONT);
        }
    }

    fn signal_group(&self, signal: Signal) {
        guard::signal_group(self.pid, self.guard.as_ref().and_then(Guard::pid), self.adopted, signal);
    }

    /// Kills the command and all its descendants, including those that left its group.
    pub(crate) fn kill(&mut self) {
        // Also kill the group directly. The guard may be stopped, and the group is most of the tree.
        self.signal_group(Signal::KILL);
        if self.guard.is_some() {
            self.order(&Order::Kill);
        }
        if self.adopted {
            guard::kill_adopted(self.guard.as_ref().and_then(Guard::pid));
        }
    }

    /// Stops supervising the leftover processes and lets them run.
    pub(crate) fn let_go(&mut self) {
        self.precautions.switch.disarm();
        self.order(&Order::LetGo);
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        if self.ended {
            // A shared group outlives the command.
            self.precautions.switch.disarm();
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
) -> Option<guard::News> {
    loop {
        wake(guard, placement);
        tokio::select! {
            biased;
            message = guard.news() => return message,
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
fn victim(placement: Placement, command: Pid) -> Victim {
    match placement {
        Placement::Background | Placement::Foreground => Victim::Group(command),
        Placement::Shared(group) if group == getpid() => Victim::Group(group),
        Placement::Shared(_) => Victim::Process(command),
    }
}
