//! Finds the command's processes by walking down from the guard, and signals or kills them.

use std::collections::{BTreeSet, HashSet, VecDeque};
use std::os::fd::OwnedFd;

use rustix::io::Errno;
use rustix::process::{Pid, Signal, WaitIdStatus, getpid, kill_process, kill_process_group};

use super::{daemons, tracking};
use crate::sys::os;
use crate::sys::processes::{self, State, children};

/// Maximum number of walks. This is enough for a tree that forks continuously, because each walk stops what
/// it finds.
const MAX_WALKS: usize = 100;
/// From this walk on, processes get SIGSTOP before SIGKILL.
const STOP_FROM_WALK: usize = 4;
/// Descriptors that a walk needs at once, with some to spare.
const WALK_DESCRIPTORS: usize = 4;
/// Number of process names to report.
const MAX_NAMES: usize = 3;

/// Converts a `waitid` result to a raw wait status.
pub(super) fn status(end: &WaitIdStatus) -> i32 {
    match (end.exit_status(), end.terminating_signal()) {
        (Some(code), _) => (code & 0xff) << 8,
        (None, signal) => signal.unwrap_or(libc::SIGKILL),
    }
}

/// Where to look for the processes of a command.
#[derive(Debug, Clone, Copy)]
pub(super) struct Roots {
    /// All descendants of this process belong to the command. The process itself does not.
    pub(super) below: Option<Pid>,
    /// A command that is not a descendant of this process. Its process group is included.
    pub(super) command: Option<Pid>,
    /// Excludes this process and its descendants.
    pub(super) except: Option<Pid>,
}

/// Whether a process is stopped by a signal.
pub(crate) fn is_stopped(pid: Pid) -> bool {
    processes::find(pid.as_raw_nonzero().get()).is_some_and(|process| process.state == State::Stopped)
}

/// Whether two processes have the same name. Unlike its executable, a zombie's name can still be read.
pub(super) fn have_same_name(one: Pid, other: Pid) -> bool {
    let name = |pid: Pid| processes::name(pid.as_raw_nonzero().get());
    name(one).is_some_and(|first| Some(first) == name(other))
}

/// Returns the names of the first few processes, such as `nginx (812)`.
pub(super) fn names(pids: &[i32]) -> String {
    let names = pids.iter().take(MAX_NAMES).map(|pid| match processes::name(*pid) {
        Some(name) => format!("{name} ({pid})"),
        None => format!("({pid})"),
    });
    let mut names = names.collect::<Vec<_>>().join(", ");
    if pids.len() > MAX_NAMES {
        names.push_str(", ..");
    }
    names
}

impl Roots {
    /// Selects all descendants of this process.
    pub(super) fn own() -> Self {
        Self { below: Some(getpid()), command: None, except: None }
    }

    /// Returns the live processes, parents before their children.
    pub(super) fn live_pids(self) -> Vec<i32> {
        let Self { below, command, except } = self;
        let raw = |pid: Option<Pid>| pid.map(|pid| pid.as_raw_nonzero().get());
        let below = raw(below);
        let command = raw(command);
        let except = raw(except);
        let mut queue = VecDeque::new();
        if let Some(command) = command {
            queue.push_back(command);
            // In a container, a session from outside the pid namespace has id 0.
            let session_of = |pid: i32| processes::find(pid).map(|process| process.session);
            let session = session_of(getpid().as_raw_nonzero().get()).unwrap_or(0);
            // A group never spans sessions, so the session rules out an unrelated group that reused the id.
            let members = processes::group_members(command).into_iter();
            queue.extend(members.filter(|pid| session_of(*pid) == Some(session)));
        }
        let mut seen = HashSet::new();
        let mut live = Vec::new();
        for pass in 0..MAX_WALKS {
            let known = seen.len();
            queue.extend(below.into_iter().flat_map(children).chain(tracking::roots()));
            while let Some(pid) = queue.pop_front() {
                if Some(pid) == except || pid == getpid().as_raw_nonzero().get() || !seen.insert(pid) {
                    continue;
                }
                if daemons::is_excluded(pid) {
                    continue;
                }
                queue.extend(children(pid));
                if processes::is_alive(pid) {
                    live.push(pid);
                }
            }
            // The second pass finds the processes that were orphaned during the first. If all new ones have exited,
            // they may have left children in turn.
            if pass > 0 && (!live.is_empty() || seen.len() == known) {
                break;
            }
        }
        tracking::remember(&live);
        live
    }

    /// Returns the number of live processes and their [`names`].
    pub(super) fn describe(self, excluded: Option<i32>) -> (u32, String) {
        let mut live = self.live_pids();
        live.retain(|pid| Some(*pid) != excluded);
        (u32::try_from(live.len()).unwrap_or(u32::MAX), names(&live))
    }

    /// Sends a signal to every process.
    pub(super) fn signal(self, signal: Signal) {
        self.signal_if(signal, |_| true);
    }

    /// Sends a signal to the command's process group, sparing members that are not of its tree: the caller's processes in
    /// a shared group, and a guard, which survives everything but SIGKILL.
    pub(super) fn signal_group(self, command: Pid, signal: Signal) {
        let group_of = |pid: i32| processes::find(pid).map(|process| process.group);
        let leader = command.as_raw_nonzero().get();
        let group = group_of(leader).unwrap_or(leader);
        let has_guard =
            || self.except.is_some_and(|guard| group_of(guard.as_raw_nonzero().get()) == Some(group));
        if group == leader && !(signal == Signal::KILL && has_guard()) {
            let _ = kill_process_group(command, signal);
        } else {
            self.signal_if(signal, |pid| group_of(pid) == Some(group));
        }
    }

    /// Sends a signal to the group of each process that has no parent in the tree, unless `signalled` has that group already.
    pub(super) fn signal_top_groups(self, signal: Signal, signalled: &mut BTreeSet<i32>) {
        let live: HashSet<i32> = self.live_pids().into_iter().collect();
        for process in live.iter().filter_map(|pid| processes::find(*pid)) {
            if !live.contains(&process.parent)
                && signalled.insert(process.group)
                && let Some(group) = Pid::from_raw(process.group)
            {
                let _ = kill_process_group(group, signal);
            }
        }
    }

    fn signal_if(self, signal: Signal, filter: impl Fn(i32) -> bool) {
        let opened = Target::open_all(self.live_pids().into_iter().filter(|pid| filter(*pid)));
        let still_live: HashSet<i32> = self.live_pids().into_iter().collect();
        for target in opened.iter().filter(|target| still_live.contains(&target.number())) {
            target.send(signal);
        }
    }

    /// Kills processes until a walk finds no new ones, and returns their number. If the tree keeps growing,
    /// stops all processes of a walk before killing any, so that they cannot respawn each other.
    pub(super) fn kill(self) -> usize {
        let mut killed = HashSet::new();
        let mut opened: Vec<Target> = Vec::new();
        for round in 0..MAX_WALKS {
            let live = self.live_pids();
            // Only signal processes that the next walk finds again after their pidfd was opened. A pid that
            // an unrelated process had reused would not be in the tree.
            let confirmed: Vec<Target> =
                opened.drain(..).filter(|target| live.contains(&target.number())).collect();
            // Only stop a tree that keeps growing. If the guard is killed between SIGSTOP and SIGKILL, the
            // tree stays stopped and holds the lock forever.
            if round >= STOP_FROM_WALK {
                confirmed.iter().for_each(|target| target.send(Signal::STOP));
            }
            confirmed.iter().for_each(|target| target.send(Signal::KILL));
            killed.extend(confirmed.into_iter().map(|target| target.number()));
            opened = Target::open_all(live.into_iter().filter(|pid| !killed.contains(pid)));
            if opened.is_empty() {
                break;
            }
        }
        killed.len()
    }
}

/// A process that is about to get a signal.
struct Target {
    pid: Pid,
    /// A pidfd, so that a process that reuses the pid is never signalled.
    pidfd: Option<OwnedFd>,
}

impl Target {
    /// Opens the processes that still exist, and leaves descriptors free for the next walk.
    fn open_all(pids: impl Iterator<Item = i32>) -> Vec<Self> {
        let _spare = [(); WALK_DESCRIPTORS].map(|()| os::open_process(getpid()));
        pids.filter_map(Self::open).collect()
    }

    fn open(number: i32) -> Option<Self> {
        let pid = Pid::from_raw(number)?;
        match os::open_process(pid) {
            Ok(pidfd) => Some(Self { pid, pidfd: Some(pidfd) }),
            Err(Errno::SRCH) => None,
            // macOS, an old kernel, a sandbox, or more processes than descriptors.
            Err(_) => Some(Self { pid, pidfd: None }),
        }
    }

    fn number(&self) -> i32 {
        self.pid.as_raw_nonzero().get()
    }

    fn send(&self, signal: Signal) {
        // Ignore errors: the process has exited or belongs to another user.
        let _ = match &self.pidfd {
            Some(pidfd) => os::signal_process(pidfd, signal),
            None => kill_process(self.pid, signal),
        };
    }
}
