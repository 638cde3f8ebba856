//! The `--once` marker of a run: writing it, withdrawing it, and reporting a slot that is done.

use std::time::Duration;

use leasehold::config::{OnFail, OnceAfter, exact};
use leasehold::markers::{self, SlotMarker, Written};
use leasehold::{Error, Leasehold, Marker, Op, Period, Result, StoreError, StoreErrorKind, Token, Zone};
use leasehold_query::format::{self, host_of};
use leasehold_query::ledger;

use super::Bookkeeper;
use crate::context::leases::Leases;
use crate::output::exit;
use crate::output::printer::Printer;
use crate::runner::report::Skipped;

/// Prints a warning if it is dropped unfinished, as happens when a signal ends a retry.
struct IfInterrupted {
    printer: Printer,
    warning: Option<String>,
}

impl IfInterrupted {
    async fn warn<T>(printer: Printer, warning: String, work: impl Future<Output = T>) -> T {
        let mut guard = Self { printer, warning: Some(warning) };
        let result = work.await;
        guard.warning.take();
        result
    }
}

impl Drop for IfInterrupted {
    fn drop(&mut self) {
        if let Some(warning) = &self.warning {
            self.printer.warn(warning);
        }
    }
}

impl Bookkeeper<'_> {
    pub(super) fn report_done(&self, marker: &Marker) {
        self.set_done(true);
        self.skip(Skipped::Done);
        let Some(slot) = &self.slot else { return };
        let (name, command) = (&self.plan.name, self.forget_command());
        if let Some(warning) = slot.offset_warning(marker, self.clock.wall_micros()) {
            return self.printer.warn(format_args!(
                "{name} was skipped: {warning}. Use --tz local to follow this host's clock\n  reset    {command}"
            ));
        }
        let (by, ago) = (format::sanitize(host_of(&marker.by)), format::humanize(marker.age));
        let key = format::sanitize(slot.key());
        self.printer
            .info(format_args!("skipped, {name} is done for {key}, by {by} {ago} ago\n  reset    {command}"));
    }

    /// Returns the `leasehold forget` command for this run's slot.
    fn forget_command(&self) -> String {
        let mut line = self.plan.command_line("forget", None);
        if let Some(once) = self.once() {
            let (period, flag) =
                (once.spec.period(), if once.spec.is_literal() { "once-key" } else { "once" });
            line.push_str(&format!(" --{flag} {}", format::quoted(period.to_string().as_ref())));
            let needs_zone = match period {
                Period::Text(_) => false,
                Period::Cron(_) => true,
                _ => once.zone != Zone::default(),
            };
            if needs_zone {
                line.push_str(&format!(" --tz {}", once.zone));
            }
        }
        line
    }

    fn set_done(&self, is_done: bool) {
        if let Some((_, done)) = &mut self.info.borrow_mut().slot {
            *done = is_done;
        }
    }

    /// Writes the marker before the command starts, retrying while the lease holds. Returns another run's marker.
    ///
    /// If this is cancelled, call [`withdraw_start_marker`](Self::withdraw_start_marker).
    pub(super) async fn write_start_marker(
        &self,
        client: &Leasehold,
        lease: &Leases,
    ) -> Result<Option<Marker>> {
        let marked = self.write_marker(client, || lease.check().is_ok()).await;
        if marked.is_err() {
            self.withdraw_start_marker(client).await;
        }
        marked
    }

    /// Writes or withdraws the marker after the command has ended, retrying for at most one TTL. The lease may run
    /// out meanwhile: a late marker still stops the next run.
    ///
    /// If this is cancelled, it warns about the state of the marker.
    pub(crate) async fn settle_marker(&self, client: &Leasehold, code: u8, still_held: bool) {
        if code != exit::OK {
            if self.plan.options.on_fail == OnFail::Release {
                self.kept_for_marker.set(still_held && self.marker.borrow().is_some());
                self.withdraw(client, self.plan.ttl).await;
            }
            return;
        }
        if !still_held || self.once().is_none_or(|once| once.after != OnceAfter::Success) {
            return;
        }
        self.kept_for_marker.set(true);
        let name = &self.plan.name;
        let unmarked = format!("{name} is done, but could not be marked as done, so it may run again");
        let interrupted = format!("{unmarked}: interrupted by a signal");
        match IfInterrupted::warn(self.printer, interrupted, self.write_marker(client, || true)).await {
            Ok(None) => {}
            Ok(Some(other)) => {
                let by = format::sanitize(host_of(&other.by));
                self.printer.warn(format_args!("{name} ran twice: {by} has marked the same slot as done"));
            }
            Err(error) => self.printer.warn(format_args!("{unmarked}: {error}")),
        }
    }

    /// Writes the marker, retrying for at most one TTL and while `may_retry` holds. Returns another run's marker.
    async fn write_marker(&self, client: &Leasehold, may_retry: impl Fn() -> bool) -> Result<Option<Marker>> {
        let token = self.info.borrow().token.and_then(Token::new);
        let (Some(once), Some(slot), Some(token)) = (self.once(), &self.slot, token) else { return Ok(None) };
        let (name, keep) =
            (ledger::full_name(client, &self.plan.name)?, once.keep.unwrap_or_else(|| slot.keep()));
        let marker = slot.marker(name, client.owner().id(), token, keep, None);
        self.marker.replace(Some(marker.clone()));
        let mut maybe_stored = false;
        let write = async |retry: &mut dyn FnMut(&Error) -> bool| {
            let retry = |error: &Error| {
                maybe_stored |= error.outcome_unknown();
                retry(error) && may_retry()
            };
            markers::write(client, &marker, retry).await
        };
        self.writing_marker.set(true);
        let written = self.retrying(client, self.plan.ttl, write).await;
        self.writing_marker.set(false);
        let existing = match written {
            Ok(Written::Made) => None,
            Ok(Written::WithoutAlias(error)) => {
                let name = &self.plan.name;
                self.printer
                    .warn(format_args!("{name} is marked as done, but an older version may run it: {error}"));
                None
            }
            Ok(Written::Already(existing)) => {
                self.marker.take();
                Some(*existing)
            }
            Err(error) => {
                if !maybe_stored && !error.outcome_unknown() {
                    self.marker.take();
                }
                return Err(error);
            }
        };
        self.set_done(true);
        Ok(existing)
    }

    /// Withdraws the marker of `--once-after start` when the command never ran, within the store's timeout.
    pub(crate) async fn withdraw_start_marker(&self, client: &Leasehold) {
        self.withdraw(client, self.plan.store.timeout.value).await;
    }

    async fn withdraw(&self, client: &Leasehold, limit: Duration) {
        let marker: Option<SlotMarker> = self.marker.take();
        let Some(marker) = marker else { return };
        let warning = |reason: &dyn std::fmt::Display| {
            let (name, command) = (&self.plan.name, self.forget_command());
            format!(
                "{name} may stay marked as done, which would skip later runs: {reason}\n  undo     {command}"
            )
        };
        let withdraw =
            async |retry: &mut dyn FnMut(&Error) -> bool| markers::withdraw(client, &marker, retry).await;
        let withdraw = self.retrying(client, limit, withdraw);
        match IfInterrupted::warn(self.printer, warning(&"interrupted by a signal"), withdraw).await {
            Ok(false) if self.writing_marker.get() => {
                self.printer.warn(warning(&"the write was interrupted"))
            }
            Ok(_) => self.set_done(false),
            Err(error) => self.printer.warn(warning(&error)),
        }
    }

    /// Lets `work` retry for `limit`. However short that is, the first attempt gets the store's whole timeout.
    async fn retrying<T>(
        &self,
        client: &Leasehold,
        limit: Duration,
        work: impl AsyncFnOnce(&mut dyn FnMut(&Error) -> bool) -> Result<T>,
    ) -> Result<T> {
        let (end, timeout) = (self.clock.now().after(limit), limit.max(self.plan.store.timeout.value));
        let mut last = None;
        let mut retry = |error: &Error| {
            self.printer.debug(format_args!("retrying the marker: {error}"));
            last =
                Some(if let Error::Store(error) = error { error.message.clone() } else { error.to_string() });
            self.clock.now() < end
        };
        let result = tokio::time::timeout(timeout, work(&mut retry)).await;
        result.unwrap_or_else(|_| {
            let reason = last.unwrap_or_else(|| "no response".to_owned());
            let error = StoreError::new(StoreErrorKind::Unavailable, Op::Ledger, client.store());
            Err(error.saying(format!("{reason}; gave up after {}", exact(timeout))).unknown().into())
        })
    }
}
