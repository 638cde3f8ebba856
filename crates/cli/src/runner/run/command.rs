//! Starts the command of a run and supervises it until it ends.

use std::io;
use std::os::fd::OwnedFd;
use std::time::Duration;

use leasehold::config::{OnFail, exact};
use leasehold::{BootTime, Leasehold};

use super::environment::{answer, open_door, variables};
use super::errors::{bug, lost_failure, not_started};
use super::{Done, NOT_RUN, Run, Started, start_guard};
use crate::context::global::Global;
use crate::context::leases::Leases;
use crate::output::error::Failure;
use crate::output::exit;
use crate::process::child::{Child, NotStarted, Terms};
use crate::process::deadlines::StopDeadlines;
use crate::process::guard::{Carry, Release};
use crate::process::job_control::{Elsewhere, Held};
use crate::process::supervisor::{self, Watch};
use crate::process::terminal::{Placement, Terminal};
use crate::runner::capture::{Kept, Output};
use crate::runner::control::server::Door;
use crate::sys::signals::Signals;

impl Run<'_> {
    /// Starts and supervises the command. Releases the lease if the command does not start.
    pub(super) async fn command(
        &self,
        lease: Option<Leases>,
        client: Option<(&Leasehold, Option<OwnedFd>)>,
        store: &str,
        signals: &mut Signals,
    ) -> Result<Done, Failure> {
        let (plan, clock) = (self.plan, &self.clock);
        let (client, life) = client.unzip();
        let door = lease.as_ref().and_then(|_| open_door(self.talk));
        let elsewhere = client.map(|client| {
            let Global { store, config, .. } = self.global.clone();
            Elsewhere { client, store, config: config.and_then(|path| path.to_str().map(str::to_owned)) }
        });
        let carry = match elsewhere.as_ref().zip(lease.as_ref()) {
            Some((elsewhere, lease)) => elsewhere.carry(plan.name.as_str(), lease).await,
            None => None,
        };
        let started =
            self.start(lease.as_ref(), carry, door.as_ref(), life.flatten().as_ref(), signals).await;
        let (child, table, kept) = match started {
            Ok(Some(started)) => started,
            other => {
                if let Some(client) = client {
                    self.beside.unmark(client).await;
                }
                if let Some(lease) = lease {
                    self.give_back(lease).await;
                }
                let signal = signals.asked_to_end().unwrap_or(libc::SIGTERM);
                return other.map(|_| Done::Signalled(signal));
            }
        };
        let held = Held::new(lease);
        let watch = Watch {
            name: plan.name.as_str(),
            lease: &held,
            elsewhere,
            table,
            grace: plan.grace,
            on_lost: plan.on_lost,
            descendants: plan.descendants,
            leads: plan.leads,
            at_most: plan.at_most.map(|most| clock.now().after(most)),
            clock,
            listener: self.listener,
            store,
            talk: self.talk,
        };
        let ended = {
            let watched = std::pin::pin!(watch.until_it_ends(child, signals));
            let answers = std::pin::pin!(answer(door.as_ref(), plan, &held));
            tokio::select! {
                biased;
                ended = watched => ended,
                () = answers => std::future::pending().await,
            }
        };
        drop(door);
        // Nothing else uses the lease now, so this succeeds unless it was lost while this process was
        // stopped.
        let lease = held.take();
        let stands = lease.as_ref().map_or(Ok(()), |lease| lease.check().map(drop));
        self.beside.ended(&ended);
        let lost = stands.is_err() || ended.stopped.is_some_and(|(why, _)| why.lost());
        let output = kept.map(Kept::finish).filter(|_| lost || ended.code() != exit::OK);
        if let Some(omitted @ 1..) = output.map(Output::print) {
            self.talk.warn(format_args!(
                "{}: {omitted} bytes from the middle of the output were omitted: TMPDIR is full or not writable",
                plan.name
            ));
        }
        Ok(Done::Ended { stands, ended, lease })
    }

    /// Returns how the guard releases the lease if this process is killed: as if the command had failed.
    fn release_on_death(&self, lease: Carry, started: BootTime) -> Release {
        let options = &self.plan.options;
        let cooldown = (options.on_fail != OnFail::Release)
            .then(|| (started.after(options.at_least), format!("at-least {}", exact(options.at_least))));
        Release { lease, timeout: self.plan.store.timeout.value, cooldown }
    }

    /// Starts the command. Returns `None` if a signal arrived first.
    async fn start(
        &self,
        lease: Option<&Leases>,
        carry: Option<Carry>,
        door: Option<&Door>,
        life: Option<&OwnedFd>,
        signals: &Signals,
    ) -> Result<Option<Started>, Failure> {
        let (plan, clock) = (self.plan, &self.clock);
        let variables = variables(plan, lease, door, clock);
        // Before the capture replaces stdout and stderr.
        let placement = Placement::choose(Terminal::open().as_ref());
        let held_back =
            |error: io::Error| bug(&format!("cannot capture the output for --only-errors: {error}"));
        // The command inherits stdout and stderr from the guard, so redirect them before spawning it.
        let (kept, _diverted) =
            plan.options.only_errors.then(Kept::start).transpose().map_err(held_back)?.unzip();
        self.beside.started();
        loop {
            let early = self.guard.take();
            let was_early = early.is_some();
            let guard = early.map_or_else(|| start_guard(plan), Ok)?;
            let now = clock.now();
            let table = lease.map(|lease| StopDeadlines::new(now, lease.remaining(), plan.grace));
            let before: Option<BootTime> = lease.map(|lease| now.after(lease.remaining()));
            let deadline = table.and_then(|table| supervisor::deadline(table, plan.on_lost));
            let release = carry.clone().map(|lease| self.release_on_death(lease, now));
            let terms = Terms { variables: &variables, before, deadline, life, placement, release };
            match Child::start(guard, terms, clock, signals.watch()).await {
                Ok(child) => return Ok(Some((child, table, kept))),
                Err(NotStarted::Signalled) => return Ok(None),
                // The early guard may have been killed during the wait. Spawn a new one.
                Err(NotStarted::Unguarded) if was_early => {}
                Err(NotStarted::Unguarded) => {
                    return Err(bug("the guard process was killed").row("effect", NOT_RUN));
                }
                Err(NotStarted::Failed(error)) => return Err(not_started(&plan.command, &error)),
                Err(NotStarted::TooLate) => {
                    let reason = "the lease expired before the command could start";
                    let token = lease.map(Leases::token);
                    let failure = lost_failure(&plan.name, token, Duration::ZERO, reason);
                    return Err(failure.row("effect", NOT_RUN));
                }
            }
        }
    }
}
