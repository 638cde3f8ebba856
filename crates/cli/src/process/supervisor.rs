//! Supervises a running command: forwards signals to it, and stops it before its lease expires.

mod state;

use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;
use std::time::Duration;

use leasehold::config::{Descendants, OnLost, exact};
use leasehold::{BootTime, Clock, LostReason};
pub(crate) use state::State;

use crate::context::observer::Listener;
use crate::output::exit;
use crate::output::format::rough;
use crate::output::printer::Talk;
use crate::process::child::{Child, News, Reach};
use crate::process::deadlines::{StopDeadlines, grace_when_gone};
use crate::process::guard::Deadline;
use crate::process::job_control::{Elsewhere, Held};
use crate::sys::signals::{Arrived, Signals};
use crate::sys::timer::Alarm;

/// After a lost lease, stop waiting for processes that survive SIGKILL this long. They belong to another user
/// or are stuck in the kernel.
const UNKILLABLE: Duration = Duration::from_secs(2);

/// Why the command was stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Why {
    /// This process received a termination signal.
    Asked,
    /// The leader was asked to step down.
    Resigned,
    /// `--at-most` elapsed.
    AtMost,
    /// The lease was about to expire and could not be renewed.
    NotRenewed,
    /// The lease was lost.
    Gone(LostReason),
}

impl Why {
    /// Returns whether the command was stopped because of the lease.
    pub(crate) fn lost(self) -> bool {
        matches!(self, Self::NotRenewed | Self::Gone(_))
    }
}

/// How the command ended.
#[derive(Debug)]
pub(crate) struct Ended {
    pub(crate) status: ExitStatus,
    /// Why and when the command was told to stop, if it was.
    pub(crate) stopped: Option<(Why, BootTime)>,
    killed: bool,
}

impl Ended {
    /// Returns whether the command itself was killed.
    pub(crate) fn was_killed(&self) -> bool {
        self.killed && self.status.signal() == Some(libc::SIGKILL)
    }

    /// Returns the exit code for this outcome.
    pub(crate) fn code(&self) -> u8 {
        match self.stopped {
            Some((Why::AtMost, _)) => exit::AT_MOST,
            _ => exit::like(self.status),
        }
    }
}

/// The supervisor of one command.
pub(crate) struct Watch<'a> {
    pub(crate) name: &'a str,
    /// Empty for a command that runs without a lock.
    pub(crate) lease: &'a Held,
    /// What is needed to hand the lease to the guard while this process is stopped.
    pub(crate) elsewhere: Option<Elsewhere<'a>>,
    pub(crate) table: Option<StopDeadlines>,
    pub(crate) grace: Duration,
    pub(crate) on_lost: OnLost,
    pub(crate) descendants: Descendants,
    /// Whether SIGUSR1 makes this leader step down instead of being forwarded.
    pub(crate) leads: bool,
    /// When `--at-most` elapses.
    pub(crate) at_most: Option<BootTime>,
    pub(crate) clock: &'a Clock,
    pub(crate) listener: &'a Listener,
    pub(crate) store: &'a str,
    pub(crate) talk: Talk,
}

/// The next event in the supervision loop.
enum Next {
    Child(News),
    Signal(Arrived),
    Lost(LostReason),
    /// A renewal or a deadline: re-evaluate.
    Look,
}

/// Returns the guard's deadline for this timetable and `--on-lost` policy.
pub(crate) fn deadline(table: StopDeadlines, on_lost: OnLost) -> Option<Deadline> {
    let StopDeadlines { term, kill, .. } = table;
    match on_lost {
        OnLost::Kill => Some(Deadline { term: None, kill }),
        OnLost::Ignore => None,
        _ => Some(Deadline { term: Some(term), kill }),
    }
}

impl Watch<'_> {
    /// Supervises until the command has exited, and its leftover processes too if `--descendants` requires
    /// that.
    pub(crate) async fn until_it_ends(mut self, mut child: Child, signals: &mut Signals) -> Ended {
        let alarm = Alarm::new();
        let mut state = State::default();
        let status = loop {
            self.look(&mut state, &mut child);
            if let Some(status) = state.ended
                && state.given_up
            {
                break status;
            }
            let due = self.next_due(&state);
            let next = tokio::select! {
                biased;
                news = child.news() => Next::Child(news),
                signal = signals.next() => Next::Signal(signal),
                reason = self.lost(&state) => Next::Lost(reason),
                () = self.renewed(&state) => Next::Look,
                () = alarm.at(self.clock, due) => Next::Look,
            };
            match next {
                Next::Child(News::Ended { status, by_guard, left, names }) => {
                    state.ended = Some(status);
                    if by_guard && state.stopped.is_none_or(|(why, _)| !why.lost()) {
                        state.stopped = Some((Why::NotRenewed, self.clock.now()));
                        state.killed = true;
                    }
                    if left == 0 || !self.keeps(status, left, &names, &mut child, &mut state) {
                        break status;
                    }
                }
                Next::Child(News::Gone) => {
                    if let Some(status) = state.ended {
                        break status;
                    }
                }
                Next::Child(News::Stopped) => self.stopped(&mut child, &mut state).await,
                Next::Child(News::Replaced(new)) => self.guard_was_killed(new),
                // The terminal has sent it to the command as well.
                Next::Signal(Arrived { typed: true, .. })
                    if child.shares_our_group() && state.ended.is_none() => {}
                Next::Signal(Arrived { number, .. }) => self.signalled(number, &mut child, &mut state),
                Next::Lost(reason) => self.gone(reason, &mut child, &mut state),
                Next::Look => {}
            }
        };
        let State { stopped, killed, .. } = state;
        Ended { status, stopped, killed }
    }

    /// Applies `--descendants` to the leftover processes. Returns whether to keep waiting for them.
    fn keeps(
        &self,
        status: ExitStatus,
        left: u32,
        names: &str,
        child: &mut Child,
        state: &mut State,
    ) -> bool {
        let processes = if left == 1 { "1 process".to_owned() } else { format!("{left} processes") };
        let name = self.name;
        let code = exit::like(status);
        if state.stopped.is_some_and(|(why, _)| why.lost()) {
            // The leftover processes have lost the lease too.
            state.kill(child, self.clock.now());
            return true;
        }
        match (self.lease.now(), self.descendants) {
            (None, _) | (_, Descendants::Release) => {
                self.talk.explain(format_args!("leaving {processes} running: {names}"));
                child.let_go();
                false
            }
            (Some(_), Descendants::Kill) if self.leads => {
                // After an earlier SIGTERM they are shutting down already, and keep the rest of the grace period.
                if state.kill_at.is_none() {
                    self.talk.notice(
                        "",
                        format_args!(
                            "{name}: command ended ({code}) but left {processes}: {names}; stopping what is left. \
                             --descendants wait|release to change"
                        ),
                    );
                    state.kill_at = Some(self.clock.now().after(self.grace));
                    child.signal(libc::SIGTERM);
                }
                true
            }
            (Some(_), Descendants::Kill) => {
                self.talk.explain(format_args!("killing {processes} left by the command: {names}"));
                state.kill(child, self.clock.now());
                true
            }
            (Some(_), _) => {
                self.talk.notice(
                    "",
                    format_args!(
                        "command ended ({code}) but left {processes}: {names}; still holding {name}. \
                         --descendants release|kill to change"
                    ),
                );
                true
            }
        }
    }

    fn guard_was_killed(&self, new: Result<Reach, String>) {
        let name = self.name;
        let was = format_args!("{name}: the guard process was killed");
        match new {
            Ok(Reach::Tree) => self.talk.warn(format_args!("{was}; started a new one")),
            Ok(Reach::Group) => self.talk.warn(format_args!(
                "{was}; started a new one. If this process is killed too, the new guard cannot stop \
                 processes that have left the command's process group"
            )),
            Err(error) => self.talk.warn(format_args!(
                "{was} and cannot be restarted ({error}). If this process is killed too, nothing will \
                 stop the command"
            )),
        }
    }

    async fn lost(&self, state: &State) -> LostReason {
        match self.lease.now() {
            Some(lease) if !state.gone => lease.lost().await.reason,
            _ => std::future::pending().await,
        }
    }

    async fn renewed(&self, state: &State) {
        match self.lease.now() {
            Some(lease) if !state.gone => lease.changed().await,
            _ => std::future::pending().await,
        }
    }

    /// Acts on the deadlines that have passed. Checks the lease first, because it may have been renewed since
    /// the timer was set.
    fn look(&mut self, state: &mut State, child: &mut Child) {
        let now = self.clock.now();
        if let (Some(table), Some(lease)) = (self.table.as_mut(), self.lease.now())
            && table.look(now, lease.remaining())
        {
            let table = *table;
            if let Some(deadline) = deadline(table, self.on_lost).filter(|_| !state.gone) {
                let term = deadline.term.filter(|_| state.stopped.is_none());
                child.beat(Deadline { term, ..deadline });
            }
            if state.warned {
                state.warned = false;
                self.talk.tell(format_args!(
                    "{}: the store is responding again; the lease was renewed",
                    self.name
                ));
            }
        }
        if let Some(table) = self.table
            && !state.gone
        {
            self.look_at_lease(table, now, state, child);
        }
        if self.at_most.is_some_and(|at| now >= at) && state.stopped.is_none() {
            let name = self.name;
            self.talk.notice(
                "",
                format_args!("{name}: stopping the command, it reached its time limit (--at-most)"),
            );
            state.ask_to_end(Why::AtMost, now, now.after(self.grace), child);
        }
        if state.kill_at.is_some_and(|at| now >= at) && !state.killed {
            state.kill(child, now);
            // After a lost lease the deadline comes from the lease, and the final error reports the kill.
            if state.stopped.is_none_or(|(why, _)| !why.lost()) {
                let what =
                    if state.ended.is_some() { "a process left by the command" } else { "the command" };
                self.talk.warn(format_args!(
                    "{}: {what} was still running {} after SIGTERM and was killed; a longer --grace (at most a \
                     third of --ttl) gives it more time",
                    self.name,
                    exact(self.grace)
                ));
            }
        }
        let lost = state.stopped.is_some_and(|(why, _)| why.lost());
        if lost && !state.given_up && state.killed_at.is_some_and(|at| now >= at.after(UNKILLABLE)) {
            state.given_up = true;
            if state.ended.is_some() {
                let name = self.name;
                self.talk.warn(format_args!("{name}: cannot kill a process left by the command"));
            }
        }
    }

    fn look_at_lease(&self, table: StopDeadlines, now: BootTime, state: &mut State, child: &mut Child) {
        if now >= table.warn && !state.warned && state.stopped.is_none() {
            state.warned = true;
            self.warn_of_silence();
        }
        let Some(Deadline { term, kill }) = deadline(table, self.on_lost) else { return };
        if term.is_some_and(|term| now >= term) && state.stopped.is_none() {
            let text = format_args!(
                "{}: stopping the command, the lease ends in {} and could not be renewed",
                self.name,
                rough(kill.since(now))
            );
            self.talk.notice("", text);
            // Tell the guard not to send a second SIGTERM.
            child.beat(Deadline { term: None, kill });
            state.ask_to_end(Why::NotRenewed, now, kill, child);
        }
        if now >= kill {
            // This applies even during cleanup after an external SIGTERM, because the lease expires
            // regardless.
            match &mut state.stopped {
                Some((why, _)) => *why = Why::NotRenewed,
                stopped @ None => *stopped = Some((Why::NotRenewed, now)),
            }
            state.kill(child, now);
        }
    }

    fn next_due(&self, state: &State) -> Option<BootTime> {
        if state.killed {
            let lost = state.stopped.is_some_and(|(why, _)| why.lost());
            return state.killed_at.filter(|_| lost && !state.given_up).map(|at| at.after(UNKILLABLE));
        }
        let table = self.table.filter(|_| !state.gone);
        let warn = table.filter(|_| !state.warned && state.stopped.is_none()).map(|table| table.warn);
        let of_lease =
            table.and_then(|table| deadline(table, self.on_lost)).map(|Deadline { term, kill }| {
                term.filter(|_| state.stopped.is_none()).map_or(kill, |term| term.min(kill))
            });
        let at_most = self.at_most.filter(|_| state.stopped.is_none());
        [state.kill_at, warn, of_lease, at_most].into_iter().flatten().min()
    }

    fn warn_of_silence(&self) {
        let (Some(lease), store, name) = (self.lease.now(), self.store, self.name) else { return };
        let left = lease.remaining();
        // The time since a renewal was due.
        let silent = rough((lease.first().ttl() * 2 / 3).saturating_sub(left));
        let reason = self.listener.heard().renewal_error.unwrap_or_else(|| format!("{store}: no response"));
        self.talk.warn(format_args!(
            "{name}: store not responding for {silent}, {} of lease left, retrying ({reason})",
            rough(left)
        ));
    }

    pub(crate) fn gone(&self, reason: LostReason, child: &mut Child, state: &mut State) {
        state.gone = true;
        let now = self.clock.now();
        if state.killed {
            return;
        }
        let name = self.name;
        if self.on_lost == OnLost::Ignore {
            self.talk.warn(format_args!(
                "{name}: the lease is lost, the command keeps running (--on-lost ignore): {reason}"
            ));
            return;
        }
        self.talk.notice("", format_args!("{name}: stopping the command, the lease is lost: {reason}"));
        let why = if reason == LostReason::Expired { Why::NotRenewed } else { Why::Gone(reason) };
        // An expired lease leaves no time for cleanup.
        let at_once = reason == LostReason::Expired || self.on_lost == OnLost::Kill;
        let kill = if at_once { now } else { now.after(grace_when_gone(self.grace)) };
        child.beat(Deadline { term: None, kill });
        if at_once {
            state.stopped = Some((why, now));
            state.kill(child, now);
        } else {
            state.ask_to_end(why, now, kill, child);
        }
    }

    fn signalled(&self, number: i32, child: &mut Child, state: &mut State) {
        let now = self.clock.now();
        if self.leads && number == libc::SIGUSR1 {
            if state.stopped.is_none() {
                self.talk.tell(format_args!("{}: stepping down, stopping the command", self.name));
                state.ask_to_end(Why::Resigned, now, now.after(self.grace), child);
            }
            return;
        }
        let ends = matches!(number, libc::SIGTERM | libc::SIGINT);
        if ends && state.asked_before {
            self.talk.notice("", format_args!("{}: a second signal, killing the command", self.name));
            state.kill_at = Some(now);
            state.stopped.get_or_insert((Why::Asked, now));
            state.kill(child, now);
            return;
        }
        state.asked_before |= ends;
        if number == libc::SIGTERM && state.stopped.is_none() {
            state.stopped = Some((Why::Asked, now));
            state.kill_at = Some(now.after(self.grace));
        }
        // Do not forward SIGCONT once the lease is lost.
        if !(number == libc::SIGCONT && state.stopped.is_some_and(|(why, _)| why.lost())) {
            child.signal(number);
        }
    }
}
