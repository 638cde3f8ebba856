//! Runs a command inside an enclosing `run` that does not have its period or key.
//!
//! The library treats it as it does a job there. The enclosing run supervises the command and writes the record, so this
//! process only waits for the exit code, and marks the period as done.

use std::io;
use std::ops::ControlFlow;
use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;
use std::sync::Arc;

use leasehold::bindings::job;
use leasehold::config::{Config, OnBusy, OnInterrupt};
use leasehold::jobs::{Ending, RunSpec};
use leasehold::{Clock, Leasehold, Skip, Token};
use leasehold_query::format::{host_of, humanize, sanitize};
use rustix::process::{Pid, Signal, kill_process};

use crate::context::connect;
use crate::context::observer::ClientObserver;
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::printer::Printer;
use crate::process::terminal::Terminal;
use crate::runner::nested::OuterRun;
use crate::runner::plan::{self, Plan};
use crate::runner::report::destination::Report;
use crate::runner::report::json::RunReport;
use crate::runner::report::{RunInfo, Skipped};
use crate::runner::run::NOT_RUN;
use crate::runner::run::errors::not_started;
use crate::sys::signals::{KEYBOARD, Signals};

pub(super) struct OwnPeriod<'a> {
    plan: &'a Plan,
    outer: &'a OuterRun,
    /// That of the outer lease.
    token: Token,
    spec: RunSpec,
    info: RunInfo,
}

impl<'a> OwnPeriod<'a> {
    /// Returns `None` if the outer run has the same period, and therefore alone decides whether that is done.
    pub(super) fn of(plan: &'a Plan, outer: &'a OuterRun) -> Option<Self> {
        let token = outer.token()?;
        let mut settings = plan.options.job.clone();
        settings.at_most = None;
        // The outer run holds all the plan's locks.
        let requested_at = Clock::system().wall_micros();
        let spec = RunSpec::new(plan.name.clone(), Vec::new(), settings, requested_at);
        let info = RunInfo { requested_at, ..RunInfo::default() };
        if spec.has_slot_of_outer_run(token) { None } else { Some(Self { plan, outer, token, spec, info }) }
    }

    pub(super) async fn execute(
        mut self,
        config: &Config,
        report: Option<Report>,
        signals: &mut Signals,
        printer: Printer,
    ) -> Result<u8, Failure> {
        let result = Box::pin(self.open_and_run(config, signals, printer)).await;
        if let Some(report) = report {
            let Plan { name, store, .. } = self.plan;
            let json =
                RunReport::new(&self.info, &result, name.as_str(), &store.to_string(), self.spec.slot());
            if let Err(error) = report.write(&json) {
                printer.warn(error);
            }
        }
        result
    }

    async fn open_and_run(
        &mut self,
        config: &Config,
        signals: &mut Signals,
        printer: Printer,
    ) -> Result<u8, Failure> {
        let plan = self.plan;
        let observer = Arc::new(ClientObserver::new(printer));
        let program = plan::program(plan);
        let open = connect::open_to_lock(
            config,
            &plan.store,
            (program.as_deref(), plan.wait.is_some()),
            &observer,
            printer,
        );
        let client = tokio::select! {
            biased;
            signal = signals.next_termination() => return Ok(exit::signalled(signal)),
            opened = Box::pin(open) => opened.map_err(|error| connect::failure(&error, NOT_RUN, false))?,
        };
        let result = Box::pin(self.begin_and_run(&client, signals, printer)).await;
        connect::close(client, plan.store.timeout.value, printer).await;
        result
    }

    async fn begin_and_run(
        &mut self,
        client: &Leasehold,
        signals: &mut Signals,
        printer: Printer,
    ) -> Result<u8, Failure> {
        let begun = tokio::select! {
            biased;
            signal = signals.next_termination() => return Ok(exit::signalled(signal)),
            begun = job::begin_inside(client, self.spec.clone(), self.token) => begun,
        };
        let run = match begun.map_err(|error| connect::failure(&error, NOT_RUN, false))? {
            ControlFlow::Continue(run) => run,
            ControlFlow::Break(skip) => return self.on_skip(skip, printer),
        };
        let clock = client.clock();
        let started = clock.now();
        self.info.token = Some(self.token.get());
        self.info.attempt = Some(run.attempt());
        self.info.started = Some((started, clock.wall_micros()));
        let status = self.run_command(&run, signals).await;
        self.info.ran = Some(clock.now().since(started));
        self.info.status = status.as_ref().ok().copied();
        let exited_with_0 = status.as_ref().is_ok_and(ExitStatus::success);
        // The enclosing run may have stopped the command at its time limit, or for a takeover. This process cannot tell.
        let interrupted_by = signals.termination_signal();
        let has_succeeded = exited_with_0 && interrupted_by.is_none();
        match run.finish(if has_succeeded { Ending::default() } else { Ending::failed("failed") }).await {
            Ok(()) => self.info.is_done = has_succeeded,
            Err(error) => printer.warn(format_args!("{}: {error}", self.plan.name)),
        }
        let status = status.map_err(|error| not_started(&self.plan.command, &error))?;
        if exited_with_0 && let Some(signal) = interrupted_by {
            let name = &self.plan.name;
            printer.warn(format_args!("{name}: the command was interrupted, so it is not marked as done"));
            if self.plan.options.on_interrupt == OnInterrupt::Fail {
                return Ok(exit::signalled(signal));
            }
        }
        Ok(match status.signal() {
            Some(signal) => exit::signalled(signal),
            None => status.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(u8::MAX),
        })
    }

    /// Runs the command in this process group, which the enclosing run signals.
    async fn run_command(&self, run: &job::Run, signals: &mut Signals) -> io::Result<ExitStatus> {
        let mut command = self.outer.command(&self.plan.command)?;
        for (name, value) in run.variables() {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        let mut child = command.spawn()?;
        let pid = Pid::from_child(&child);
        let mut exited = tokio::task::spawn_blocking(move || child.wait());
        loop {
            tokio::select! {
                biased;
                status = &mut exited => return status?,
                signal = signals.next_termination() => {
                    // It may have been sent to this process alone. Those of a terminal's keys reach the command anyway.
                    let is_from_key = KEYBOARD.contains(&signal) && Terminal::open().is_some();
                    if !is_from_key && let Some(signal) = Signal::from_named_raw(signal) {
                        let _ = kill_process(pid, signal);
                    }
                }
            }
        }
    }

    fn on_skip(&mut self, skip: Skip, printer: Printer) -> Result<u8, Failure> {
        let plan = self.plan;
        let slot = self.spec.slot().map_or("", |slot| slot.key());
        let (skipped, reason) = match skip {
            Skip::Held(busy) if plan.busy == OnBusy::Fail || plan.wait.is_some() => {
                return Err(plan.busy_failure(&busy));
            }
            Skip::Done { by, age, .. } => {
                (Skipped::Done, format!("is done for {slot}, by {} {} ago", host_of(&by), humanize(age)))
            }
            Skip::GaveUp { why, .. } => (Skipped::GaveUp, format!("is not done for {slot}: {why}")),
            _ => (Skipped::Busy, format!("is running for {slot} under the same outer run")),
        };
        self.info.skipped = Some(skipped);
        self.info.is_done = skipped == Skipped::Done;
        printer.info(format_args!("skipped, {} {}", plan.name, sanitize(&reason)));
        Ok(exit::OK)
    }
}
