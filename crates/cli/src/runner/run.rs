//! One run: acquires the lock, runs the command and computes the exit code.

mod acquire;
mod cleanup;
mod command;
mod environment;
mod errors;
pub(crate) mod outer_lease;
mod with_lease;

use std::cell::{Cell, RefCell};
use std::ffi::OsString;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use leasehold::config::{OnBusy, Origin, StoreDown};
use leasehold::{BootTime, Busy, Clock, Error, Leasehold, Lost};
use tracing::Instrument as _;

use self::errors::bug;
use crate::context::connect;
use crate::context::global::Global;
use crate::context::leases::Leases;
use crate::context::observer::Listener;
use crate::output::error::{Failure, rows_text};
use crate::output::exit;
use crate::output::format::{self, rough};
use crate::output::log::Log;
use crate::output::printer::Talk;
use crate::process::child::Child;
use crate::process::deadlines::StopDeadlines;
use crate::process::guard::Guard;
use crate::process::supervisor::Ended;
use crate::query::reservation;
use crate::runner::bookkeeping::Beside;
use crate::runner::capture::Kept;
use crate::runner::plan::Plan;
use crate::runner::report::Skipped;
use crate::runner::{store_timeout, traces, wait};
use crate::sys::signals::Signals;

pub(crate) const NOT_RUN: &str = "the command was not run";

/// Installs this process's signal handlers.
pub(crate) fn catch_signals() -> Result<Signals, Failure> {
    Signals::catch().map_err(|error| bug(&format!("cannot catch signals: {error}")))
}

/// One run of a command, from requesting the lock to releasing it.
pub(crate) struct Run<'a> {
    plan: &'a Plan,
    words: &'a [OsString],
    listener: &'a Arc<Listener>,
    pub(crate) clock: Clock,
    talk: Talk,
    pub(crate) beside: Beside<'a>,
    global: &'a Global,
    /// A guard that was spawned early and has not started the command yet.
    guard: RefCell<Option<Guard>>,
    /// The liveness fd, if the stand-in process acquired the lease. It stays open until the run ends.
    life: RefCell<Option<OwnedFd>>,
    /// When `--wait` began to count.
    pub(crate) began: BootTime,
    /// Whether the lock was requested, so that there may be something to release.
    requested: Cell<bool>,
    /// The end of the one timeout that all requests share once the outcome is known.
    cleanup_deadline: Cell<Option<BootTime>>,
}

/// A running command, its stop deadlines and its output capture, if any.
type Started = (Child, Option<StopDeadlines>, Option<Kept>);

pub(crate) fn start_guard(plan: &Plan) -> Result<Guard, Failure> {
    Guard::start(&plan.command)
        .map_err(|error| bug(&format!("cannot start the guard process: {error}")).row("effect", NOT_RUN))
}

/// The result of trying to run the command.
enum Done {
    /// A signal arrived first, so the command never ran.
    Signalled(i32),
    /// The command ran.
    Ended {
        /// Whether the lease was still held when the command ended.
        stands: Result<(), Lost>,
        ended: Ended,
        lease: Option<Leases>,
    },
}

impl<'a> Run<'a> {
    /// Creates a run. If `guard` is `None`, one is spawned when the command starts.
    pub(crate) fn new(
        plan: &'a Plan,
        words: &'a [OsString],
        global: &'a Global,
        listener: &'a Arc<Listener>,
        talk: Talk,
        guard: Option<Guard>,
    ) -> Self {
        let clock = Clock::system();
        let beside = Beside::new(plan, clock.clone(), talk);
        let (guard, life) = (RefCell::new(guard), RefCell::default());
        let (began, requested, cleanup_deadline) = (clock.now(), Cell::default(), Cell::default());
        Self {
            plan,
            words,
            listener,
            clock,
            talk,
            beside,
            global,
            guard,
            life,
            began,
            requested,
            cleanup_deadline,
        }
    }
}

impl Run<'_> {
    /// Acquires the lock and runs the command under it.
    pub(crate) async fn with(&self, client: &Leasehold, signals: &mut Signals) -> Result<u8, Failure> {
        self.traced(async { self.beside.verdict(Box::pin(self.ask(client, signals)).await) }).await
    }

    /// Runs `work` in a span that records the outcome.
    pub(crate) async fn traced(
        &self,
        work: impl Future<Output = Result<u8, Failure>>,
    ) -> Result<u8, Failure> {
        let span = traces::span(self.plan);
        let result = work.instrument(span.clone()).await;
        traces::ended(&span, &self.beside.account(), &result);
        result
    }

    async fn ask(&self, client: &Leasehold, signals: &mut Signals) -> Result<u8, Failure> {
        let (plan, talk) = (self.plan, self.talk);
        // Clear the token of an earlier term of `lead`.
        Log::ours().is_about_lease(plan.title(), None, None);
        let may_ask = store_timeout::within_wait(plan, self.began, plan.wait, self.beside.may_ask(client));
        let may_run = tokio::select! {
            biased;
            signal = signals.next_ending() => return Ok(exit::signalled(signal)),
            may_run = may_ask => may_run,
        };
        match may_run {
            Ok(true) => {}
            Ok(false) => return Ok(exit::OK),
            Err(error) => return self.without_store(&error, signals).await,
        }
        match wait::acquire(client, plan, Box::pin(self.acquire(client)), signals, self.listener, talk).await
        {
            wait::Ended::Signalled(signal) => Ok(exit::signalled(signal)),
            wait::Ended::Held(lease, seen) => {
                self.beside.saw(seen);
                self.under(client, lease, signals).await
            }
            wait::Ended::Refused(Error::Busy(busy)) => self.busy(client, &busy).await,
            wait::Ended::Refused(Error::TimedOut { waited, busy, .. }) => {
                self.beside.held_by(&busy);
                let waited = waited.max(self.clock.now().since(self.began));
                Err(wait::ran_out(client, plan, waited, &busy).await)
            }
            wait::Ended::Refused(error) => self.without_store(&error, signals).await,
        }
    }

    /// Handles a store error, applying `--store-down` if it is an outage.
    pub(crate) async fn without_store(&self, error: &Error, signals: &mut Signals) -> Result<u8, Failure> {
        let (plan, talk) = (self.plan, self.talk);
        match plan.store_down {
            StoreDown::Skip if connect::is_down(error) => {
                self.note_failure(error);
                self.beside.skip(Skipped::StoreDown);
                talk.tell(format_args!("skipped, --store-down skip: {error}"));
                Ok(exit::OK)
            }
            StoreDown::Run if connect::is_down(error) => {
                talk.warn(format_args!("running {} WITHOUT A LOCK, --store-down run: {error}", plan.name));
                Ok(match self.command(None, None, "", signals).await? {
                    Done::Signalled(signal) => exit::signalled(signal),
                    Done::Ended { ended, .. } => ended.code(),
                })
            }
            _ => {
                self.note_failure(error);
                Err(connect::failure(error, NOT_RUN, true))
            }
        }
    }

    async fn busy(&self, client: &Leasehold, busy: &Busy) -> Result<u8, Failure> {
        self.beside.held_by(busy);
        if self.cleanup(self.beside.is_paused_too(client)).await == Some(true) {
            return Ok(exit::OK);
        }
        let reservation = self.cleanup(reservation::explain(client, busy)).await.flatten();
        if reservation.is_some() {
            // Nothing runs under that lease, so it does not belong in the history.
            self.beside.saw(None);
        }
        if self.plan.busy == OnBusy::Fail {
            let mut failure = self.plan.refused(busy).also(&format!("{}   waits", self.with_wait()));
            failure.rows.extend(reservation.map(|text| ("note", text)));
            return Err(self.timeout_note().into_iter().fold(failure, Failure::also));
        }
        self.beside.skip(Skipped::Busy);
        if let Some(text) = reservation {
            self.talk.warn(format_args!("skipped, {text}"));
        } else if self.talk.told() {
            let usual = self.cleanup(self.beside.history(client)).await.and_then(|history| history.usual());
            let usual = usual.map_or_else(String::new, |usual| format!("; usual run {}", rough(usual)));
            let ends = busy
                .holder
                .as_ref()
                .map(|holder| ("ends", format!("within {} unless renewed{usual}", rough(holder.left))));
            let shut = busy.closed.as_ref().map(|closed| {
                let why = closed.note.text().map_or_else(String::new, |note| format!(" ({note})"));
                ("cooldown", format::harmless(&format!("by {}{why}", closed.by.host)))
            });
            let rows = ends
                .or(shut)
                .into_iter()
                .chain(self.timeout_note().map(|note| ("note", note.to_owned())))
                .chain([("wait", self.with_wait()), ("status", self.plan.status_line(Some(busy)))])
                .chain(busy.closed.as_ref().map(|_| ("end it", self.plan.command_line("break", Some(busy)))));
            let rows: Vec<_> = rows.collect();
            let rows = rows_text(rows.iter().map(|(label, text)| (*label, text)));
            self.talk.tell(format_args!("skipped, {}{rows}", format::harmless(&busy.to_string())));
        }
        Ok(exit::OK)
    }

    /// Returns a note for users of flock, whose `--timeout` waits for the lock.
    fn timeout_note(&self) -> Option<&'static str> {
        matches!(self.plan.store.timeout.origin, Origin::Flag(_))
            .then_some("--timeout limits how long the store may take to respond; --wait waits for the lock")
    }

    /// Returns the same command line with `--wait` added.
    fn with_wait(&self) -> String {
        let dashes = self.words.iter().position(|word| word == "--").unwrap_or(self.words.len());
        let (before, after) = self.words.split_at(dashes);
        let before = format::command_line(before.iter().skip(1).map(OsString::as_os_str));
        let after = format::command_line(after.iter().map(OsString::as_os_str));
        format!("leasehold {before} --wait 10m {after}").trim_end().to_owned()
    }
}
