//! `leasehold run`: acquires the lock, runs the command and computes the exit code.

mod acquire;
mod command;
mod ends;
mod finish;
mod under;

use std::cell::{Cell, RefCell};
use std::ffi::OsString;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use ends::bug;
use leasehold::config::{OnBusy, Origin, StoreDown, exact};
use leasehold::{BootTime, Busy, Clock, Error, Leasehold, Lost};
use tracing::Instrument as _;

use crate::account::Skipped;
use crate::args::{Global, RunArgs};
use crate::beside::Beside;
use crate::child::Child;
use crate::failure::{Failure, rows_text};
use crate::guard::Guard;
use crate::human::{self, rough};
use crate::leases::Leases;
use crate::listener::Listener;
use crate::log::Log;
use crate::only_errors::Kept;
use crate::plan::Plan;
use crate::signals::Signals;
use crate::supervise::Ended;
use crate::talk::Talk;
use crate::timetable::StopDeadlines;
use crate::view::reserved;
use crate::{dry_run, exit, hold, settings, traces, waiting};

pub(crate) const NOT_RUN: &str = "the command was not run";

/// Runs a command under a lock.
pub(crate) async fn run(
    args: RunArgs,
    global: &Global,
    words: &[OsString],
    talk: Talk,
) -> Result<u8, Failure> {
    let mut signals = catch_signals()?;
    let config = settings::config(global)?;
    Log::ours().is_about(&args.name, &config)?;
    let mut plan = Plan::new(args, global, &config)?;
    let report = plan.options.report.take();
    let listener = Arc::new(Listener::new(talk));
    talk.explain(format_args!("{}: ttl {}, grace {}", plan.name, exact(plan.ttl), exact(plan.grace)));
    if let Some(result) = ends::under_outer_lease(&mut plan, &config, words, global, &mut signals, talk).await
    {
        return result;
    }
    // Spawn the guard first, so that its startup overlaps with the store request.
    let later = plan.options.only_errors || plan.options.dry_run;
    let guard = if later { None } else { Some(start_guard(&plan)?) };
    let run = Run::new(&plan, words, global, &listener, talk, guard);
    let opened = {
        let program = hold::program(&plan);
        let open = hold::open(&config, &plan.store, program.as_deref(), &listener, talk);
        let open = hold::silence::within_wait(&plan, run.began, plan.wait, open);
        tokio::select! {
            biased;
            signal = signals.next_ending() => Err(Ok(exit::signalled(signal))),
            opened = open => opened.map_err(Err),
        }
    };
    let (client, result) = match opened {
        Ok(client) if plan.options.dry_run => {
            let shown = dry_run::show(&client, &plan, &run.clock, talk).await;
            hold::close(client, plan.store.timeout.value, talk).await;
            return shown.map(|()| exit::OK).map_err(|error| hold::failure(&error, NOT_RUN, false));
        }
        Ok(client) => {
            let result = run.with(&client, &mut signals).await;
            (Some(client), result)
        }
        Err(Err(error)) if plan.options.dry_run => return Err(hold::failure(&error, NOT_RUN, false)),
        Err(Err(error)) => (None, run.traced(run.without_store(&error, &mut signals)).await),
        Err(Ok(signalled)) => (None, Ok(signalled)),
    };
    // Print the error first, because the remaining store requests may be slow.
    let code = result.as_ref().copied().unwrap_or_else(|failure| {
        talk.fail(failure);
        failure.exit
    });
    if let Some(report) = report {
        run.beside.report(report, &plan.store.to_string(), &result);
    }
    if let Some(client) = client {
        run.conclude(&client, &result).await;
        run.close(client).await;
    }
    Ok(code)
}

/// Installs this process's signal handlers.
pub(crate) fn catch_signals() -> Result<Signals, Failure> {
    Signals::catch().map_err(|error| bug(&format!("cannot catch signals: {error}")))
}

/// One run of a command, from requesting the lock to releasing it.
pub(crate) struct Run<'a> {
    plan: &'a Plan,
    words: &'a [OsString],
    listener: &'a Arc<Listener>,
    clock: Clock,
    talk: Talk,
    pub(crate) beside: Beside<'a>,
    global: &'a Global,
    /// A guard that was spawned early and has not started the command yet.
    guard: RefCell<Option<Guard>>,
    /// The liveness fd, if the stand-in process acquired the lease. It stays open until the run ends.
    life: RefCell<Option<OwnedFd>>,
    /// When `--wait` began to count.
    began: BootTime,
    /// Whether the lock was requested, so that there may be something to release.
    requested: Cell<bool>,
    /// The end of the one timeout that all requests share once the outcome is known.
    cleanup_deadline: Cell<Option<BootTime>>,
}

/// A running command, its stop deadlines and its output capture, if any.
type Started = (Child, Option<StopDeadlines>, Option<Kept>);

fn start_guard(plan: &Plan) -> Result<Guard, Failure> {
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
    async fn traced(&self, work: impl Future<Output = Result<u8, Failure>>) -> Result<u8, Failure> {
        let span = traces::span(self.plan);
        let result = work.instrument(span.clone()).await;
        traces::ended(&span, &self.beside.account(), &result);
        result
    }

    async fn ask(&self, client: &Leasehold, signals: &mut Signals) -> Result<u8, Failure> {
        let (plan, talk) = (self.plan, self.talk);
        // Clear the token of an earlier term of `lead`.
        Log::ours().is_about_lease(plan.title(), None, None);
        let may_ask = hold::silence::within_wait(plan, self.began, plan.wait, self.beside.may_ask(client));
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
        match waiting::acquire(client, plan, Box::pin(self.acquire(client)), signals, self.listener, talk)
            .await
        {
            waiting::Ended::Signalled(signal) => Ok(exit::signalled(signal)),
            waiting::Ended::Held(lease, seen) => {
                self.beside.saw(seen);
                self.under(client, lease, signals).await
            }
            waiting::Ended::Refused(Error::Busy(busy)) => self.busy(client, &busy).await,
            waiting::Ended::Refused(Error::TimedOut { waited, busy, .. }) => {
                self.beside.held_by(&busy);
                let waited = waited.max(self.clock.now().since(self.began));
                Err(waiting::ran_out(client, plan, waited, &busy).await)
            }
            waiting::Ended::Refused(error) => self.without_store(&error, signals).await,
        }
    }

    /// Handles a store error, applying `--store-down` if it is an outage.
    async fn without_store(&self, error: &Error, signals: &mut Signals) -> Result<u8, Failure> {
        let (plan, talk) = (self.plan, self.talk);
        match plan.store_down {
            StoreDown::Skip if hold::is_down(error) => {
                self.note_failure(error);
                self.beside.skip(Skipped::StoreDown);
                talk.tell(format_args!("skipped, --store-down skip: {error}"));
                Ok(exit::OK)
            }
            StoreDown::Run if hold::is_down(error) => {
                talk.warn(format_args!("running {} WITHOUT A LOCK, --store-down run: {error}", plan.name));
                Ok(match self.command(None, None, "", signals).await? {
                    Done::Signalled(signal) => exit::signalled(signal),
                    Done::Ended { ended, .. } => ended.code(),
                })
            }
            _ => {
                self.note_failure(error);
                Err(hold::failure(error, NOT_RUN, true))
            }
        }
    }

    async fn busy(&self, client: &Leasehold, busy: &Busy) -> Result<u8, Failure> {
        self.beside.held_by(busy);
        if self.cleanup(self.beside.is_paused_too(client)).await == Some(true) {
            return Ok(exit::OK);
        }
        let reservation = self.cleanup(reserved::explain(client, busy)).await.flatten();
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
                ("cooldown", human::harmless(&format!("by {}{why}", closed.by.host)))
            });
            let rows = ends
                .or(shut)
                .into_iter()
                .chain(self.timeout_note().map(|note| ("note", note.to_owned())))
                .chain([("wait", self.with_wait()), ("status", self.plan.status_line(Some(busy)))])
                .chain(busy.closed.as_ref().map(|_| ("end it", self.plan.command_line("break", Some(busy)))));
            let rows: Vec<_> = rows.collect();
            let rows = rows_text(rows.iter().map(|(label, text)| (*label, text)));
            self.talk.tell(format_args!("skipped, {}{rows}", human::harmless(&busy.to_string())));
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
        let before = human::command_line(before.iter().skip(1).map(OsString::as_os_str));
        let after = human::command_line(after.iter().map(OsString::as_os_str));
        format!("leasehold {before} --wait 10m {after}").trim_end().to_owned()
    }
}
