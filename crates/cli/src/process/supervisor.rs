//! Supervises a running command: forwards signals to it, and stops it before its lease expires.

mod daemons;
mod requests;
mod state;

use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;
use std::time::Duration;

use leasehold::config::{Descendants, OnInterrupt, OnLost, SignalScope, exact};
use leasehold::history::Leftovers;
use leasehold::{BootTime, Clock, LostReason};
use leasehold_query::format::humanize;
pub(crate) use state::State;
use tokio::sync::SetOnce;

use self::daemons::DaemonWatch;
use crate::context::observer::ClientObserver;
use crate::output::exit;
use crate::output::printer::Printer;
use crate::process::child::{Child, ChildEvent, KillScope};
use crate::process::deadlines::{StopDeadlines, grace_after_loss};
use crate::process::guard::Deadline;
use crate::process::job_control::{LeaseCell, TransferContext};
use crate::process::recipients::Recipients;
use crate::sys::signals::{ReceivedSignal, Signals};
use crate::sys::timer::Timer;

/// After a lost lease, stop waiting for processes that survive SIGKILL this long. They belong to another user
/// or are stuck in the kernel.
const UNKILLABLE_AFTER: Duration = Duration::from_secs(2);

/// Why the command was stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StopReason {
    /// This process received a termination signal.
    Signalled,
    /// The leader was asked to step down.
    Resigned,
    /// `--at-most` elapsed.
    AtMost,
    /// The lease was about to expire and could not be renewed.
    NotRenewed,
    /// The lease was lost.
    Lost(LostReason),
}

impl StopReason {
    /// Returns whether the command was stopped because of the lease.
    pub(crate) fn is_lease_loss(self) -> bool {
        matches!(self, Self::NotRenewed | Self::Lost(_))
    }
}

/// How the command ended.
#[derive(Debug)]
pub(crate) struct Ended {
    pub(crate) status: ExitStatus,
    /// Why and when the command was told to stop, if it was.
    pub(crate) stopped: Option<(StopReason, BootTime)>,
    /// The termination signal that this process received before the command and its leftover processes had ended.
    pub(crate) interrupted_by: Option<i32>,
    on_interrupt: OnInterrupt,
    killed: bool,
}

impl Ended {
    /// Returns whether the command itself was killed.
    pub(crate) fn was_killed(&self) -> bool {
        self.killed && self.status.signal() == Some(libc::SIGKILL)
    }

    /// Returns the signal that makes this run a failure, although the command exited with 0.
    pub(crate) fn failed_by_signal(&self) -> Option<i32> {
        self.interrupted_by.filter(|_| self.status.success() && self.on_interrupt == OnInterrupt::Fail)
    }

    /// Returns the exit code for this outcome.
    pub(crate) fn code(&self) -> u8 {
        match self.stopped {
            Some((StopReason::AtMost, _)) => exit::AT_MOST,
            _ => self.failed_by_signal().map_or(exit::from_status(self.status), exit::signalled),
        }
    }
}

/// The supervisor of one command.
pub(crate) struct Supervisor<'a> {
    pub(crate) name: &'a str,
    /// Empty for a command that runs without a lock.
    pub(crate) lease: &'a LeaseCell,
    /// What is needed to hand the lease to the guard while this process is stopped.
    pub(crate) transfer_context: Option<TransferContext<'a>>,
    pub(crate) deadlines: Option<StopDeadlines>,
    pub(crate) grace: Duration,
    /// The grace period of a requested stop.
    pub(crate) stop_grace: Duration,
    pub(crate) signal_scope: Option<SignalScope>,
    pub(crate) on_lost: OnLost,
    pub(crate) on_interrupt: OnInterrupt,
    pub(crate) descendants: Descendants,
    /// Whether daemons stop counting as descendants once the command has exited.
    pub(crate) excludes_daemons: bool,
    /// Set once only the processes that the command left behind keep the lock.
    pub(crate) leftovers: &'a SetOnce<Leftovers>,
    /// Whether SIGUSR1 makes this leader step down instead of being forwarded.
    pub(crate) is_leader: bool,
    /// When `--at-most` elapses.
    pub(crate) at_most: Option<BootTime>,
    pub(crate) clock: &'a Clock,
    pub(crate) observer: &'a ClientObserver,
    pub(crate) store: &'a str,
    pub(crate) printer: Printer,
}

/// The next event in the supervision loop.
enum Next {
    Child(ChildEvent),
    Signal(ReceivedSignal),
    Lost(LostReason),
    /// A renewal or a deadline: re-evaluate.
    Recheck,
}

/// Returns the guard's deadline for these stop deadlines and `--on-lost` policy.
pub(crate) fn deadline(deadlines: StopDeadlines, on_lost: OnLost) -> Option<Deadline> {
    let StopDeadlines { term, kill, .. } = deadlines;
    match on_lost {
        OnLost::Kill => Some(Deadline { term: None, kill }),
        OnLost::Ignore => None,
        _ => Some(Deadline { term: Some(term), kill }),
    }
}

impl Supervisor<'_> {
    /// Supervises until the command has exited, and its leftover processes too if `--descendants` requires
    /// that.
    pub(crate) async fn supervise(mut self, mut child: Child, signals: &mut Signals) -> Ended {
        let timer = Timer::new();
        let mut state = State::default();
        let status = loop {
            self.check_deadlines(&mut state, &mut child);
            daemons::search_if_due(self.clock.now(), &mut state, &mut child);
            if let Some(status) = state.ended
                && state.given_up
            {
                break status;
            }
            let due = self.next_due(&state);
            let next = tokio::select! {
                biased;
                event = child.next_event() => Next::Child(event),
                signal = signals.next() => Next::Signal(signal),
                reason = self.lost(&state) => Next::Lost(reason),
                () = self.renewed(&state) => Next::Recheck,
                () = timer.at(self.clock, due) => Next::Recheck,
            };
            match next {
                Next::Child(ChildEvent::Exited { status, by_guard, left, names }) => {
                    state.ended = Some(status);
                    if by_guard && state.stopped.is_none_or(|(stop_reason, _)| !stop_reason.is_lease_loss()) {
                        state.stopped = Some((StopReason::NotRenewed, self.clock.now()));
                        state.killed = true;
                    }
                    if left == 0 || !self.handle_leftovers(status, left, &names, &mut child, &mut state) {
                        break status;
                    }
                }
                Next::Child(ChildEvent::Searched(search)) => self.on_searched(search, &mut state),
                Next::Child(ChildEvent::AllExited) => {
                    if let Some(status) = state.ended {
                        break status;
                    }
                }
                Next::Child(ChildEvent::Stopped) => self.on_stopped(&mut child, &mut state).await,
                Next::Child(ChildEvent::GuardReplaced(replacement)) => self.on_guard_replaced(replacement),
                Next::Child(ChildEvent::GuardLost) => self.printer.warn(format_args!(
                    "{}: the guard process was killed and cannot be replaced on this system; killing the command",
                    self.name
                )),
                // The terminal has sent it to the command as well.
                Next::Signal(signal)
                    if signal.is_from_keyboard() && child.shares_our_group() && state.ended.is_none() => {}
                Next::Signal(signal) => self.on_signal(signal, &mut child, &mut state),
                Next::Lost(reason) => self.on_lease_lost(reason, &mut child, &mut state),
                Next::Recheck => {}
            }
        };
        let State { stopped, killed, .. } = state;
        // Ask the handler: a signal for the whole group or cgroup can end the command before this loop sees it.
        Ended {
            status,
            stopped,
            interrupted_by: signals.termination_signal(),
            on_interrupt: self.on_interrupt,
            killed,
        }
    }

    /// Applies `--descendants` to the leftover processes. Returns whether to keep waiting for them.
    fn handle_leftovers(
        &self,
        status: ExitStatus,
        left: u32,
        names: &str,
        child: &mut Child,
        state: &mut State,
    ) -> bool {
        let processes = if left == 1 { "1 process".to_owned() } else { format!("{left} processes") };
        let name = self.name;
        let leftovers =
            Leftovers { command_exit: exit::from_status(status), count: left, names: names.to_owned() };
        if state.stopped.is_some_and(|(stop_reason, _)| stop_reason.is_lease_loss()) {
            // The leftover processes have lost the lease too.
            state.kill(child, self.clock.now());
            return true;
        }
        match (self.lease.get(), self.descendants) {
            (None, _) | (_, Descendants::Release) => {
                self.printer.debug(format_args!("leaving {processes} running: {names}"));
                child.detach();
                false
            }
            (Some(_), Descendants::Kill) if self.is_leader => {
                // During a stop they keep the rest of its grace period.
                if state.kill_at.is_none() {
                    self.printer.notice(
                        "",
                        format_args!(
                            "{name}: {leftovers}; stopping what is left. --descendants wait|release to change"
                        ),
                    );
                    state.kill_at = Some(self.clock.now().after(self.grace));
                }
                if !std::mem::replace(&mut state.all_asked, true) {
                    child.signal(libc::SIGTERM, Recipients::Tree);
                }
                true
            }
            (Some(_), Descendants::Kill) => {
                self.printer.debug(format_args!("killing {processes} left by the command: {names}"));
                state.kill(child, self.clock.now());
                true
            }
            (Some(_), _) if self.excludes_daemons && state.stopped.is_none() => {
                state.daemon_watch = Some(DaemonWatch::new(self.clock.now()));
                true
            }
            // They have exited already, and the guard is about to say so.
            (Some(_), _) if names.is_empty() => true,
            // They are being stopped with the command, which has been announced.
            (Some(_), _) if matches!(state.stopped, Some((StopReason::AtMost, _))) => true,
            (Some(_), _) => {
                self.announce_leftovers(leftovers);
                true
            }
        }
    }

    /// Says that only these processes keep the lock now.
    fn announce_leftovers(&self, leftovers: Leftovers) {
        let name = self.name;
        self.printer.notice(
            "",
            format_args!("{leftovers}; still holding {name}. --descendants release|kill to change"),
        );
        // A command exits only once.
        drop(self.leftovers.set(leftovers));
    }

    /// Who gets SIGTERM when the command must stop although nobody asked for it.
    fn everyone(&self) -> Recipients {
        if self.signal_scope == Some(SignalScope::Tree) { Recipients::Tree } else { Recipients::Group }
    }

    fn on_guard_replaced(&self, replacement: Result<KillScope, String>) {
        let name = self.name;
        let prefix = format_args!("{name}: the guard process was killed");
        match replacement {
            Ok(KillScope::Tree) => self.printer.warn(format_args!("{prefix}; started a new one")),
            Ok(KillScope::Group) => self.printer.warn(format_args!(
                "{prefix}; started a new one. If this process is killed too, the new guard cannot stop \
                 processes that have left the command's process group"
            )),
            Err(error) => self.printer.warn(format_args!(
                "{prefix} and cannot be restarted ({error}). If this process is killed too, nothing will \
                 stop the command"
            )),
        }
    }

    async fn lost(&self, state: &State) -> LostReason {
        match self.lease.get() {
            Some(lease) if !state.lease_lost => lease.lost().await.reason,
            _ => std::future::pending().await,
        }
    }

    async fn renewed(&self, state: &State) {
        match self.lease.get() {
            Some(lease) if !state.lease_lost => lease.changed().await,
            _ => std::future::pending().await,
        }
    }

    /// Acts on the deadlines that have passed. Checks the lease first, because it may have been renewed since
    /// the timer was set.
    fn check_deadlines(&mut self, state: &mut State, child: &mut Child) {
        let now = self.clock.now();
        if let (Some(deadlines), Some(lease)) = (self.deadlines.as_mut(), self.lease.get())
            && deadlines.look(now, lease.remaining())
        {
            let deadlines = *deadlines;
            if let Some(deadline) = deadline(deadlines, self.on_lost).filter(|_| !state.lease_lost) {
                let term = deadline.term.filter(|_| !state.all_asked);
                child.heartbeat(Deadline { term, ..deadline });
            }
            if state.warned {
                state.warned = false;
                self.printer.info(format_args!(
                    "{}: the store is responding again; the lease was renewed",
                    self.name
                ));
            }
        }
        if let Some(deadlines) = self.deadlines
            && !state.lease_lost
        {
            self.check_lease(deadlines, now, state, child);
        }
        if self.time_limit(state).is_some_and(|at| now >= at) {
            let name = self.name;
            let what = if state.ended.is_some() { "what the command left behind" } else { "the command" };
            self.printer
                .notice("", format_args!("{name}: stopping {what}, it reached its time limit (--at-most)"));
            state.terminate(StopReason::AtMost, now, now.after(self.grace), self.everyone(), child);
        }
        if state.kill_at.is_some_and(|at| now >= at) && !state.killed {
            state.kill(child, now);
            // After a lost lease the deadline comes from the lease, and the final error reports the kill.
            if state.stopped.is_none_or(|(stop_reason, _)| !stop_reason.is_lease_loss()) {
                let what =
                    if state.ended.is_some() { "a process left by the command" } else { "the command" };
                let (grace, flag) = match state.stopped {
                    Some((StopReason::Signalled | StopReason::Resigned, _)) => {
                        (self.stop_grace, "--stop-grace")
                    }
                    _ => (self.grace, "--grace (at most a third of --ttl)"),
                };
                self.printer.warn(format_args!(
                    "{}: {what} was still running {} after SIGTERM and was killed; a longer {flag} gives it more time",
                    self.name,
                    exact(grace)
                ));
            }
        }
        let lost = state.stopped.is_some_and(|(stop_reason, _)| stop_reason.is_lease_loss());
        if lost && !state.given_up && state.killed_at.is_some_and(|at| now >= at.after(UNKILLABLE_AFTER)) {
            state.given_up = true;
            if state.ended.is_some() {
                let name = self.name;
                self.printer.warn(format_args!("{name}: cannot kill a process left by the command"));
            }
        }
    }

    fn check_lease(&self, deadlines: StopDeadlines, now: BootTime, state: &mut State, child: &mut Child) {
        if now >= deadlines.warn && !state.warned && state.stopped.is_none() {
            state.warned = true;
            self.warn_about_silent_store(deadlines, now);
        }
        let Some(Deadline { term, kill }) = deadline(deadlines, self.on_lost) else { return };
        // During a stop of the main process alone, its workers have had no warning yet.
        if term.is_some_and(|term| now >= term) && !state.all_asked && !state.killed {
            let text = format_args!(
                "{}: stopping the command, the lease ends in {} and could not be renewed",
                self.name,
                humanize(kill.since(now))
            );
            self.printer.notice("", text);
            // Tell the guard not to send a second SIGTERM.
            child.heartbeat(Deadline { term: None, kill });
            state.terminate(StopReason::NotRenewed, now, kill, self.everyone(), child);
        }
        if now >= kill {
            // This applies even during cleanup after an external SIGTERM, because the lease expires
            // regardless.
            match &mut state.stopped {
                Some((stop_reason, _)) => *stop_reason = StopReason::NotRenewed,
                stopped @ None => *stopped = Some((StopReason::NotRenewed, now)),
            }
            state.kill(child, now);
        }
    }

    fn next_due(&self, state: &State) -> Option<BootTime> {
        if state.killed {
            let lost = state.stopped.is_some_and(|(stop_reason, _)| stop_reason.is_lease_loss());
            return state.killed_at.filter(|_| lost && !state.given_up).map(|at| at.after(UNKILLABLE_AFTER));
        }
        let deadlines = self.deadlines.filter(|_| !state.lease_lost);
        let warn =
            deadlines.filter(|_| !state.warned && state.stopped.is_none()).map(|deadlines| deadlines.warn);
        let lease_deadline = deadlines.and_then(|deadlines| deadline(deadlines, self.on_lost)).map(
            |Deadline { term, kill }| term.filter(|_| !state.all_asked).map_or(kill, |term| term.min(kill)),
        );
        let search = daemons::next_search(state);
        [state.kill_at, warn, lease_deadline, search, self.time_limit(state)].into_iter().flatten().min()
    }

    /// Returns when `--at-most` stops the command. During a stop, it applies only if it would kill the command sooner.
    fn time_limit(&self, state: &State) -> Option<BootTime> {
        self.at_most.filter(|at| match state.stopped {
            None => true,
            Some((StopReason::Signalled | StopReason::Resigned, _)) => {
                !state.killed && state.kill_at.is_some_and(|kill_at| kill_at > at.after(self.grace))
            }
            Some(_) => false,
        })
    }

    fn warn_about_silent_store(&self, deadlines: StopDeadlines, now: BootTime) {
        let (Some(lease), store, name) = (self.lease.get(), self.store, self.name) else { return };
        let left = lease.remaining();
        // A renewal was due after a third of the time that the store granted, which may be less than the TTL.
        let due = deadlines.warn.before(deadlines.kill.since(deadlines.warn) / 3);
        let silent = humanize(now.since(due));
        let reason = self.observer.state().renewal_error.unwrap_or_else(|| format!("{store}: no response"));
        self.printer.warn(format_args!(
            "{name}: store not responding for {silent}, {} of lease left, retrying ({reason})",
            humanize(left)
        ));
    }

    pub(crate) fn on_lease_lost(&self, reason: LostReason, child: &mut Child, state: &mut State) {
        state.lease_lost = true;
        let now = self.clock.now();
        if state.killed {
            return;
        }
        let name = self.name;
        if self.on_lost == OnLost::Ignore {
            self.printer.warn(format_args!(
                "{name}: the lease is lost, the command keeps running (--on-lost ignore): {reason}"
            ));
            return;
        }
        self.printer.notice("", format_args!("{name}: stopping the command, the lease is lost: {reason}"));
        let stop_reason =
            if reason == LostReason::Expired { StopReason::NotRenewed } else { StopReason::Lost(reason) };
        // An expired lease leaves no time for cleanup.
        let immediately = reason == LostReason::Expired || self.on_lost == OnLost::Kill;
        let kill = if immediately { now } else { now.after(grace_after_loss(self.grace)) };
        child.heartbeat(Deadline { term: None, kill });
        if immediately {
            state.stopped = Some((stop_reason, now));
            state.kill(child, now);
        } else {
            state.terminate(stop_reason, now, kill, self.everyone(), child);
        }
    }
}
