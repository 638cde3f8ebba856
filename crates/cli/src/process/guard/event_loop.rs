//! The guard process, which sits between `run` and its command.
//!
//! It kills the command's process tree when `run` dies, or when `run` sends no heartbeat and the lease is
//! about to expire. Its main loop has one thread, no async runtime and no store client, so that it stays
//! small and does not share their failure modes.

mod child_status;
mod kill;

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use leasehold::{BootTime, Clock, fault};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::{Pid, Signal, setpgid};

use super::cgroup::Cgroup;
use super::kill_switch::KillSwitch;
use super::protocol::{Connection, Deadline, GuardEvent, GuardRequest, OnDeath};
use super::takeover::Takeover;
use super::tree::Roots;
use super::{orphans, spawn, tracking};
use crate::output::exit;
use crate::process::deadlines::StopDeadlines;
use crate::process::terminal::Placement;
use crate::sys::os::Poller;
use crate::sys::timer::POLL_INTERVAL;
use crate::sys::{ffi, processes, signals};

/// A healthy `run` sends SIGTERM itself. The guard sends it only this long after the deadline.
const TERM_DELAY: Duration = Duration::from_millis(100);
/// The liveness fd is passed at or above this number, clear of the descriptors that scripts use.
const MIN_LIVENESS_FD: i32 = 100;
/// The command gets its own cgroup only after running this long. Moving a process can take 20 ms, which would
/// noticeably delay short commands.
const CGROUP_DELAY: Duration = Duration::from_millis(100);
/// How often the guard polls a lease that it is renewing itself.
const LEASE_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum time that taking over a lease may block the guard.
const MAX_TAKEOVER_TIME: Duration = Duration::from_secs(2);
/// Signals that the guard survives. They are meant for `run`, which forwards them to the command as needed.
const SURVIVED: [i32; 4] = [libc::SIGTERM, libc::SIGHUP, libc::SIGUSR1, libc::SIGUSR2];

/// Entry point of the guard process. Guards one command until it or `run` has ended.
pub(crate) fn main(command_line: &[OsString]) -> u8 {
    let connection =
        command_line.get(2).and_then(|word| word.to_str()?.parse().ok()).map(ffi::inherited_socket);
    let Some(Ok(connection)) = connection else {
        crate::output::printer::print_error(
            "this flag is internal: `leasehold run` uses it to start its guard process",
        );
        return exit::USAGE;
    };
    let command = command_line.iter().skip(3).skip_while(|word| *word == OsStr::new("--")).cloned().collect();
    match Guard::new(Connection::new(connection), command) {
        Ok(guard) => guard.run_loop(),
        // `run` sees the socket close.
        Err(_) => exit::BUG,
    }
}

/// The guarded command.
#[derive(Debug, Clone, Copy)]
struct Guarded {
    pid: Pid,
    /// The first guard was killed, so the command is a child of `run`, which observes its exit.
    attached: bool,
    exited: bool,
}

struct Guard {
    connection: Connection,
    command_line: Vec<OsString>,
    clock: Clock,
    poller: Poller,
    /// Becomes readable on SIGCHLD, Ctrl-C or Ctrl-\.
    signal_pipe: UnixStream,
    /// The queue of SIGINT and SIGQUIT, with their senders.
    keyboard: UnixDatagram,
    run: Option<Pid>,
    guarded: Option<Guarded>,
    deadline: Option<Deadline>,
    /// The liveness fd. The process tree inherits it, and it stays open while the tree may be alive.
    liveness_fd: Option<OwnedFd>,
    /// The lease, while `run` is stopped by Ctrl-Z.
    adopted: Option<Takeover>,
    on_death: Option<OnDeath>,
    switch: KillSwitch,
    /// When to move the command into its own cgroup.
    cgroup_at: Option<BootTime>,
    cgroup: Option<Cgroup>,
    /// All the command's processes have exited.
    all_exited: bool,
    /// SIGTERM was sent after a missed heartbeat, and no heartbeat has arrived since.
    term_sent: bool,
    /// SIGTERM was sent after a missed heartbeat at some point.
    ever_sent_term: bool,
    /// The process tree was killed after a missed heartbeat.
    killed: bool,
}

/// Whether the main loop continues.
enum Flow {
    Continue,
    Exit,
}

impl Guard {
    fn new(connection: Connection, command_line: Vec<OsString>) -> io::Result<Self> {
        let run = connection.peer_pid();
        // If the system refuses, it has refused `run` too, which has warned of that.
        drop(tracking::try_subreaper());
        processes::set_own_name(c"leasehold-guard");
        let keyboard = signals::queue(&signals::KEYBOARD, |_| {})?;
        let (signal_pipe, changed) = UnixStream::pair()?;
        signal_pipe.set_nonblocking(true)?;
        for number in signals::KEYBOARD.into_iter().filter(|number| !ffi::is_ignored(*number)) {
            signal_hook::low_level::pipe::register(number, changed.try_clone()?)?;
        }
        signal_hook::low_level::pipe::register(libc::SIGCHLD, changed)?;
        ffi::set_blocked([libc::SIGCHLD], false);
        // Catch these signals instead of ignoring them, because the command would inherit `SIG_IGN`.
        let unread_flag = Arc::new(AtomicBool::new(false));
        for number in SURVIVED.into_iter().chain(signals::STOPPING).filter(|number| !ffi::is_ignored(*number))
        {
            signal_hook::flag::register(number, unread_flag.clone())?;
        }
        // One call for dozens of signals. The command gets the caller's mask.
        ffi::set_blocked(signals::uncommon(), true);
        Ok(Self {
            connection,
            command_line,
            clock: Clock::system(),
            poller: Poller::new()?,
            signal_pipe,
            keyboard,
            run,
            guarded: None,
            deadline: None,
            liveness_fd: None,
            adopted: None,
            on_death: None,
            switch: KillSwitch::default(),
            cgroup_at: None,
            cgroup: None,
            all_exited: false,
            term_sent: false,
            ever_sent_term: false,
            killed: false,
        })
    }

    fn run_loop(mut self) -> u8 {
        loop {
            let [has_request, changed] = self.wait();
            if has_request && matches!(self.handle_requests(), Flow::Exit) {
                break;
            }
            if changed || self.is_tracking() {
                self.check_children();
            }
            if matches!(self.check_deadlines(), Flow::Exit) {
                break;
            }
        }
        self.switch.disarm();
        if !tracking::is_subreaper() {
            // `run` will not inherit the command, so its CPU time reaches `run` only this way.
            orphans::reap(&[]);
        }
        if let Some(cgroup) = &self.cgroup {
            cgroup.remove();
        }
        exit::OK
    }

    /// Waits for a request, a child's state change or the next deadline.
    fn wait(&self) -> [bool; 2] {
        let due = self.deadline.filter(|_| !self.killed).map(|Deadline { term, kill }| {
            term.filter(|_| !self.term_sent).map_or(kill, |term| term.after(TERM_DELAY).min(kill))
        });
        let next_poll = self.adopted.as_ref().map(|_| self.clock.now().after(LEASE_POLL_INTERVAL));
        let next_walk = self.is_tracking().then(|| self.clock.now().after(POLL_INTERVAL));
        let due = [due, next_poll, next_walk, self.cgroup_at].into_iter().flatten().min();
        self.poller.wait([self.connection.as_fd(), self.signal_pipe.as_fd()], &self.clock, due)
    }

    /// Whether the command has processes that no SIGCHLD will report on.
    fn is_tracking(&self) -> bool {
        !tracking::is_subreaper() && self.guarded.is_some() && !self.all_exited
    }

    /// Processes all pending requests. This comes before the deadline check, so that a guard that was frozen
    /// sees the heartbeats sent in the meantime.
    fn handle_requests(&mut self) -> Flow {
        loop {
            let request = match self.connection.receive() {
                Ok(Some(request)) => request,
                // Treat an invalid frame like the death of `run`.
                Ok(None) | Err(_) => {
                    // Once every process has exited, there is nothing to kill.
                    if !self.all_exited && !fault!("guard_ignores_killed_run") {
                        self.kill_tree();
                    }
                    self.finish_run();
                    return Flow::Exit;
                }
            };
            let (request, descriptor) = request;
            match descriptor {
                Some(end) if request == GuardRequest::HoldSwitch => self.switch.hold(end),
                Some(liveness_fd) => {
                    self.liveness_fd = ffi::make_inheritable(liveness_fd, MIN_LIVENESS_FD).ok()
                }
                None => {}
            }
            match request {
                GuardRequest::Start { deadline, before, placement, variables } => {
                    self.deadline = deadline;
                    self.start(before, placement, &variables);
                }
                GuardRequest::HoldSwitch => {}
                GuardRequest::OnDeath(release) => self.on_death = release,
                GuardRequest::Attach { command, deadline, cgroup } => {
                    self.deadline = deadline;
                    self.cgroup = cgroup.map(Cgroup::open);
                    self.guarded =
                        Pid::from_raw(command).map(|pid| Guarded { pid, attached: true, exited: false });
                }
                GuardRequest::Heartbeat(deadline) => {
                    self.deadline = Some(deadline);
                    self.term_sent = false;
                }
                GuardRequest::Signal(number) => {
                    // `run` may not know yet that the command has exited, and has only signalled its group.
                    self.check_children();
                    let has_exited = self.guarded.is_some_and(|guarded| guarded.exited);
                    if let Some(signal) = ffi::to_signal(number).filter(|_| has_exited) {
                        self.roots().signal(signal);
                    }
                }
                GuardRequest::Track(found) => tracking::add(found),
                GuardRequest::ExcludeDaemons => self.exclude_daemons(),
                GuardRequest::Kill => {
                    self.kill_tree();
                    // `kill_tree` consumed the SIGCHLD notifications, so report the changes here.
                    self.check_children();
                }
                GuardRequest::TakeLease(transfer) => {
                    let timeout = self.deadline.map_or(MAX_TAKEOVER_TIME, |Deadline { kill, .. }| {
                        kill.before(TERM_DELAY).since(self.clock.now()).min(MAX_TAKEOVER_TIME)
                    });
                    let deadline = self.clock.now().after(timeout);
                    self.adopted = Takeover::open(&transfer, None, timeout)
                        .map(|takeover| takeover.resume(&transfer, deadline))
                        .filter(Takeover::has_lease);
                    let _ = self.connection.send(&GuardEvent::HasLease(self.adopted.is_some()));
                }
                GuardRequest::ReturnLease => {
                    let adopted = self.adopted.take();
                    let had = adopted.is_some();
                    // Stop renewing before responding. With two owners, one could release the other's lease.
                    if let Some(adopted) = adopted {
                        adopted.keep();
                    }
                    let _ = self.connection.send(&GuardEvent::HasLease(had));
                }
                GuardRequest::Detach => return Flow::Exit,
                // Meant for a child that no longer exists.
                GuardRequest::Exec(_) => {}
            }
            let mut polled = [PollFd::new(&self.connection, PollFlags::IN)];
            let nothing_more = poll(&mut polled, Some(&rustix::time::Timespec::default())) != Ok(1);
            if nothing_more {
                return Flow::Continue;
            }
        }
    }

    fn start(
        &mut self,
        before: Option<BootTime>,
        placement: Placement,
        variables: &[(String, Option<String>)],
    ) {
        let Self { connection, command_line, clock, run, .. } = &*self;
        let event = match spawn::spawn(connection, command_line, clock, before, placement, *run, variables) {
            Ok(pid) => {
                if placement == Placement::Foreground {
                    // Only a member of the foreground group can tell Ctrl-C from `kill -INT`.
                    let _ = setpgid(None, Some(pid));
                }
                self.guarded = Some(Guarded { pid, attached: false, exited: false });
                // Readers of the command's pipes must see EOF as soon as the command exits.
                ffi::detach_stdio();
                tracking::follow(pid);
                // Only a subreaper can replace a killed guard, and with it remove its cgroup.
                self.cgroup_at = tracking::is_subreaper().then(|| self.clock.now().after(CGROUP_DELAY));
                GuardEvent::Started
            }
            Err(error) => GuardEvent::Failed(error.raw_os_error().unwrap_or(libc::EIO)),
        };
        // If `run` is gone, the next read detects that.
        let _ = self.connection.send(&event);
    }

    fn check_deadlines(&mut self) -> Flow {
        let now = self.clock.now();
        if self.cgroup_at.is_some_and(|at| now >= at) {
            self.cgroup_at = None;
            self.cgroup = if self.all_exited { None } else { self.create_cgroup() };
        }
        if let (Some(adopted), Some(Deadline { term, kill })) = (&self.adopted, self.deadline) {
            let grace = term.map_or(Duration::ZERO, |term| kill.since(term));
            let deadlines = StopDeadlines::new(now, adopted.remaining(), grace);
            self.deadline = Some(Deadline { term: term.map(|_| deadlines.term), kill: deadlines.kill });
        }
        let Some(Deadline { term, kill }) = self.deadline else { return Flow::Continue };
        if self.killed || fault!("guard_ignores_deadline") {
            return Flow::Continue;
        }
        if now >= kill {
            self.killed = true;
            self.kill_tree();
            self.check_children();
            self.unlock_liveness_fd();
            // Only a subreaper inherits the command's zombie, which keeps its pid from being reused.
            return if self.all_exited && tracking::is_subreaper() { Flow::Exit } else { Flow::Continue };
        }
        if term.is_some_and(|term| now >= term.after(TERM_DELAY)) && !self.term_sent {
            self.term_sent = true;
            self.ever_sent_term = true;
            if let Some(Guarded { pid, .. }) = self.guarded.filter(|_| !self.all_exited) {
                self.roots().signal_group(pid, Signal::TERM);
                self.roots().signal_group(pid, Signal::CONT);
            }
        }
        Flow::Continue
    }

    /// Creates and fills the cgroup. Sends its path to `run` first, so that a replacement guard can kill and
    /// remove it.
    fn create_cgroup(&self) -> Option<Cgroup> {
        let cgroup = Cgroup::create()?;
        let report = |path: Option<&str>| {
            self.connection.send(&GuardEvent::CgroupChanged(path.unwrap_or_default().to_owned()))
        };
        let _ = report(cgroup.path());
        let filled = cgroup.add_all(Roots::own());
        if filled.is_none() {
            let _ = report(None);
        }
        filled
    }
}
