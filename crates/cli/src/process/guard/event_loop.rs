//! The guard process, which sits between `run` and its command.
//!
//! It kills the command's process tree when `run` dies, or when `run` sends no heartbeat and the lease is
//! about to expire. Its main loop has one thread, no async runtime and no store client, so that it stays
//! small and does not share their failure modes.

mod child_status;
mod kill;

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use leasehold::{BootTime, Clock, fault};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::{Pid, Signal, getpid, setpgid};

use super::cgroup::Shelter;
use super::kill_switch::KillSwitch;
use super::protocol::{Deadline, Link, News, Order, Release};
use super::spawn;
use super::takeover::Carried;
use super::tree::Roots;
use crate::output::exit;
use crate::process::deadlines::StopDeadlines;
use crate::process::terminal::Placement;
use crate::sys::ffi;
use crate::sys::timerfd::Alarm;

/// A healthy `run` sends SIGTERM itself. The guard sends it only this long after the deadline.
const FOR_RUN: Duration = Duration::from_millis(100);
/// The liveness fd is passed at or above this number, clear of the descriptors that scripts use.
const HIGH: i32 = 100;
/// The command gets its own cgroup only after running this long. Moving a process can take 20 ms, which would
/// noticeably delay short commands.
const SETTLED: Duration = Duration::from_millis(100);
/// How often the guard polls a lease that it is renewing itself.
const LOOK: Duration = Duration::from_millis(500);
/// Maximum time that taking over a lease may block the guard.
const MOST_TAKING: Duration = Duration::from_secs(2);
/// Signals that the guard survives. They are meant for `run`, which forwards them to the command as needed.
const SURVIVED: [i32; 10] = [
    libc::SIGTERM,
    libc::SIGINT,
    libc::SIGHUP,
    libc::SIGQUIT,
    libc::SIGUSR1,
    libc::SIGUSR2,
    libc::SIGALRM,
    libc::SIGTSTP,
    libc::SIGTTIN,
    libc::SIGTTOU,
];

/// Entry point of the guard process. Guards one command until it or `run` has ended.
pub(crate) fn main(words: &[OsString]) -> u8 {
    let link = words.get(2).and_then(|word| word.to_str()?.parse().ok()).map(ffi::inherited_socket);
    let Some(Ok(link)) = link else {
        crate::output::printer::complain(
            "this flag is internal: `leasehold run` uses it to start its guard process",
        );
        return exit::USAGE;
    };
    let command = words.iter().skip(3).skip_while(|word| *word == OsStr::new("--")).cloned().collect();
    match Guard::new(Link::new(link), command) {
        Ok(guard) => guard.stand(),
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
    ended: bool,
}

struct Guard {
    link: Link,
    words: Vec<OsString>,
    clock: Clock,
    alarm: Alarm,
    /// Becomes readable on SIGCHLD, Ctrl-C or Ctrl-\.
    changes: UnixStream,
    run: Option<Pid>,
    guarded: Option<Guarded>,
    deadline: Option<Deadline>,
    /// The liveness fd. The process tree inherits it, and it stays open while the tree may be alive.
    life: Option<OwnedFd>,
    /// The lease, while `run` is stopped by Ctrl-Z.
    carried: Option<Carried>,
    on_death: Option<Release>,
    switch: KillSwitch,
    /// The caller had blocked SIGCHLD. The guard needs it, and blocks it again for the command.
    sigchld_was_blocked: bool,
    /// When to move the command into its own cgroup.
    settled: Option<BootTime>,
    shelter: Option<Shelter>,
    /// All the command's processes have exited.
    done: bool,
    /// SIGTERM was sent after a missed heartbeat, and no heartbeat has arrived since.
    termed: bool,
    /// SIGTERM was sent after a missed heartbeat at some point.
    asked: bool,
    /// The process tree was killed after a missed heartbeat.
    killed: bool,
}

/// Whether the main loop continues.
enum Then {
    GoOn,
    End,
}

impl Guard {
    fn new(link: Link, words: Vec<OsString>) -> io::Result<Self> {
        // Do not use the parent pid. If `run` is already dead, the parent is a reaper with unrelated
        // children.
        let run = link.maker();
        rustix::process::set_child_subreaper(Some(getpid()))?;
        // Otherwise `ps` would show the guard as `exe`.
        let _ = rustix::thread::set_name(c"leasehold-guard");
        let (changes, changed) = UnixStream::pair()?;
        changes.set_nonblocking(true)?;
        ffi::record_senders();
        for number in ffi::KEYBOARD.into_iter().filter(|number| !ffi::is_ignored(*number)) {
            signal_hook::low_level::pipe::register(number, changed.try_clone()?)?;
        }
        signal_hook::low_level::pipe::register(libc::SIGCHLD, changed)?;
        // Catch these signals instead of ignoring them, because the command would inherit `SIG_IGN`.
        let nobody_asks = Arc::new(AtomicBool::new(false));
        for number in SURVIVED {
            if !ffi::is_ignored(number) {
                signal_hook::flag::register(number, nobody_asks.clone())?;
            }
        }
        Ok(Self {
            link,
            words,
            clock: Clock::system(),
            alarm: Alarm::new()?,
            changes,
            run,
            guarded: None,
            deadline: None,
            life: None,
            carried: None,
            on_death: None,
            switch: KillSwitch::default(),
            sigchld_was_blocked: ffi::set_blocked(libc::SIGCHLD, false),
            settled: None,
            shelter: None,
            done: false,
            termed: false,
            asked: false,
            killed: false,
        })
    }

    fn stand(mut self) -> u8 {
        loop {
            let (ordered, changed) = self.wait();
            if ordered && matches!(self.hear(), Then::End) {
                break;
            }
            if changed {
                self.look_at_children();
            }
            if matches!(self.look_at_clock(), Then::End) {
                break;
            }
        }
        self.switch.disarm();
        if let Some(shelter) = &self.shelter {
            shelter.dissolve();
        }
        exit::OK
    }

    /// Waits for an order, a child's state change or the next deadline.
    fn wait(&self) -> (bool, bool) {
        let due = self.deadline.filter(|_| !self.killed).map(|Deadline { term, kill }| {
            term.filter(|_| !self.termed).map_or(kill, |term| term.after(FOR_RUN).min(kill))
        });
        let look = self.carried.as_ref().map(|_| self.clock.now().after(LOOK));
        let due = [due, look, self.settled].into_iter().flatten().min();
        self.alarm.set(due);
        let mut polled = [
            PollFd::new(&self.link, PollFlags::IN),
            PollFd::new(&self.changes, PollFlags::IN),
            PollFd::new(&self.alarm, PollFlags::IN),
        ];
        // An interruption by a signal needs no handling.
        let _ = poll(&mut polled, None);
        let [link, changes, _] = polled.map(|fd| !fd.revents().is_empty());
        (link, changes)
    }

    /// Processes all pending orders. This comes before the deadline check, so that a guard that was frozen
    /// sees the heartbeats sent in the meantime.
    fn hear(&mut self) -> Then {
        loop {
            let order = match self.link.order() {
                Ok(Some(order)) => order,
                // Treat an invalid frame like the death of `run`.
                Ok(None) | Err(_) => {
                    // Once every process has exited, there is nothing to kill.
                    if !self.done && !fault!("guard_ignores_end_of_run") {
                        self.kill_tree();
                    }
                    self.release_lease();
                    return Then::End;
                }
            };
            let (order, descriptor) = order;
            match descriptor {
                Some(end) if order == Order::HoldSwitch => self.switch.hold(end),
                Some(life) => self.life = ffi::pass_on(life, HIGH).ok(),
                None => {}
            }
            match order {
                Order::Start { deadline, before, placement, variables } => {
                    self.deadline = deadline;
                    self.start(before, placement, &variables);
                }
                Order::HoldSwitch => {}
                Order::OnDeath(release) => self.on_death = release,
                Order::Attach { command, deadline, shelter } => {
                    self.deadline = deadline;
                    self.shelter = shelter.map(Shelter::at);
                    self.guarded =
                        Pid::from_raw(command).map(|pid| Guarded { pid, attached: true, ended: false });
                }
                Order::Beat(deadline) => {
                    self.deadline = Some(deadline);
                    self.termed = false;
                }
                Order::Signal(number) => {
                    // `run` may not know yet that the command has exited, and has only signalled its group.
                    self.look_at_children();
                    let over = self.guarded.is_some_and(|guarded| guarded.ended);
                    if let Some(signal) = Signal::from_named_raw(number).filter(|_| over) {
                        self.roots().signal(signal);
                    }
                }
                Order::Kill => {
                    self.kill_tree();
                    // `kill_tree` consumed the SIGCHLD notifications, so report the changes here.
                    self.look_at_children();
                }
                Order::Carry(carry) => {
                    let most = self.deadline.map_or(MOST_TAKING, |Deadline { kill, .. }| {
                        kill.before(FOR_RUN).since(self.clock.now()).min(MOST_TAKING)
                    });
                    self.carried = Carried::take(carry, None, most);
                    let _ = self.link.tell(&News::Carried(self.carried.is_some()));
                }
                Order::Back => {
                    let carried = self.carried.take();
                    let had = carried.is_some();
                    // Stop renewing before responding. With two owners, one could release the other's lease.
                    if let Some(carried) = carried {
                        carried.keep();
                    }
                    let _ = self.link.tell(&News::Carried(had));
                }
                Order::LetGo => return Then::End,
                // Meant for a child that no longer exists.
                Order::Go(_) => {}
            }
            let mut polled = [PollFd::new(&self.link, PollFlags::IN)];
            let nothing_more = poll(&mut polled, Some(&rustix::time::Timespec::default())) != Ok(1);
            if nothing_more {
                return Then::GoOn;
            }
        }
    }

    fn start(
        &mut self,
        before: Option<BootTime>,
        placement: Placement,
        variables: &[(String, Option<String>)],
    ) {
        let Self { link, words, clock, sigchld_was_blocked, .. } = &*self;
        let news = match spawn::spawn(link, words, clock, before, placement, *sigchld_was_blocked, variables)
        {
            Ok(pid) => {
                if placement == Placement::Foreground {
                    // Only a member of the foreground group can tell Ctrl-C from `kill -INT`.
                    let _ = setpgid(None, Some(pid));
                }
                self.guarded = Some(Guarded { pid, attached: false, ended: false });
                // Readers of the command's pipes must see EOF as soon as the command exits.
                ffi::let_go_of_stdio();
                self.settled = Some(self.clock.now().after(SETTLED));
                News::Started
            }
            Err(error) => News::Failed(error.raw_os_error().unwrap_or(libc::EIO)),
        };
        // If `run` is gone, the next read detects that.
        let _ = self.link.tell(&news);
    }

    fn look_at_clock(&mut self) -> Then {
        let now = self.clock.now();
        if self.settled.is_some_and(|at| now >= at) {
            self.settled = None;
            self.shelter = if self.done { None } else { self.build_shelter() };
        }
        if let (Some(carried), Some(Deadline { term, kill })) = (&self.carried, self.deadline) {
            let grace = term.map_or(Duration::ZERO, |term| kill.since(term));
            let table = StopDeadlines::new(now, carried.remaining(), grace);
            self.deadline = Some(Deadline { term: term.map(|_| table.term), kill: table.kill });
        }
        let Some(Deadline { term, kill }) = self.deadline else { return Then::GoOn };
        if self.killed || fault!("guard_ignores_deadline") {
            return Then::GoOn;
        }
        if now >= kill {
            self.killed = true;
            self.kill_tree();
            self.look_at_children();
            self.end_life();
            return if self.done { Then::End } else { Then::GoOn };
        }
        if term.is_some_and(|term| now >= term.after(FOR_RUN)) && !self.termed {
            (self.termed, self.asked) = (true, true);
            if let Some(Guarded { pid, .. }) = self.guarded.filter(|_| !self.done) {
                self.roots().signal_group(pid, Signal::TERM);
                self.roots().signal_group(pid, Signal::CONT);
            }
        }
        Then::GoOn
    }

    /// Creates and fills the cgroup. Sends its path to `run` first, so that a replacement guard can kill and
    /// remove it.
    fn build_shelter(&self) -> Option<Shelter> {
        let shelter = Shelter::build()?;
        let tell = |path: Option<&str>| self.link.tell(&News::Sheltered(path.unwrap_or_default().to_owned()));
        let _ = tell(shelter.path());
        let sheltered = shelter.take_in_all(Roots::own());
        if sheltered.is_none() {
            let _ = tell(None);
        }
        sheltered
    }
}
