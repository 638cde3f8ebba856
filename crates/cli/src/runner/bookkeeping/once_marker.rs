//! The `--once` marker of a run: writing it, withdrawing it, and reporting a slot that is done.

use leasehold::config::OnceAfter;
use leasehold::jobs::{Remedy, Warning};
use leasehold::{Leasehold, Marker, Period, Token, Zone};
use leasehold_query::format::{self, host_of};

use super::Bookkeeper;
use crate::output::exit;
use crate::output::printer::Printer;
use crate::runner::report::Skipped;
use crate::sys::signals;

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
        self.skip(Skipped::Done);
        let Some(slot) = self.attempt.slot() else { return };
        let name = &self.plan.name;
        let command = self.forget_command();
        if let Some((warning, remedy)) = self.attempt.skip_warning(marker, self.clock.wall_micros()) {
            let remedy = match remedy {
                Remedy::LocalZone => "Use --tz local to follow this host's clock",
                _ => "Use --once-tolerance to count an early run for the next slot",
            };
            self.printer.warn(format_args!("{name} was skipped: {warning}. {remedy}\n  reset    {command}"));
            return;
        }
        let by = format::sanitize(host_of(&marker.by));
        let ago = format::humanize(marker.age);
        let key = format::sanitize(slot.key());
        self.printer
            .info(format_args!("skipped, {name} is done for {key}, by {by} {ago} ago\n  reset    {command}"));
    }

    /// Returns the `leasehold forget` command for this run's slot.
    pub(super) fn forget_command(&self) -> String {
        let mut line = self.plan.command_line("forget", None);
        if let Some(once) = &self.plan.options.job.once {
            let period = once.spec.period();
            let flag = if once.spec.is_literal() { "once-key" } else { "once" };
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

    /// Writes or withdraws the marker after the command has ended, retrying for at most one TTL.
    ///
    /// If this is cancelled, it warns about the state of the marker.
    pub(crate) async fn settle_marker(&self, client: &Leasehold, token: Token, code: u8, still_held: bool) {
        if code != exit::OK {
            let has_writes =
                self.attempt.withdraws_after_failure() || self.plan.options.job.recovery.is_some();
            self.kept_for_marker.set(still_held && has_writes);
            self.withdraw(self.attempt.mark_failed(client, self.plan.ttl)).await;
            return;
        }
        if !still_held {
            self.store_loss(client).await;
            return;
        }
        if !self.attempt.marks_after(OnceAfter::Success) {
            return;
        }
        self.kept_for_marker.set(true);
        let name = &self.plan.name;
        let unmarked = format!("{name} is done, but could not be marked as done, so it may run again");
        let interrupted = format!("{unmarked}: interrupted by a signal");
        let marked = self.attempt.mark_done(client, self.runner(client, token), None);
        match IfInterrupted::warn(self.printer, interrupted, marked).await {
            Ok(None) => self.warn_if_interrupted(),
            Ok(Some(warning)) => {
                self.printer.warn(format_args!("{name} {}", format::sanitize(&warning.to_string())))
            }
            Err(error) => self.printer.warn(format_args!("{unmarked}: {error}")),
        }
    }

    /// Warns that a slot was marked as done by a command that may have stopped halfway.
    fn warn_if_interrupted(&self) {
        if let Some(signal) = self.info.borrow().interrupted_by.map(signals::name) {
            self.printer.warn(format_args!(
                "{} is marked as done, but its command exited with 0 after {signal} and may not have finished; \
                 --on-interrupt fail makes that a failure\n  undo     {}",
                self.plan.name,
                self.forget_command()
            ));
        }
    }

    /// Withdraws the marker of `--once-after start` when the command never ran, within the store's timeout.
    pub(crate) async fn withdraw_start_marker(&self, client: &Leasehold) {
        self.withdraw(self.attempt.withdraw_marker(client, self.plan.store.timeout.value)).await;
    }

    async fn withdraw(&self, step: impl Future<Output = Option<Warning>>) {
        let name = &self.plan.name;
        let text = |warning: Warning| match warning {
            Warning::EndNotStored(_) => format!("{name} {warning}"),
            _ => format!("{name} {warning}\n  undo     {}", self.forget_command()),
        };
        let interrupted = if self.plan.options.job.recovery.is_some() {
            format!("{name}: the ending of this attempt may not be stored: interrupted by a signal")
        } else {
            text(Warning::MayStayDone("interrupted by a signal".to_owned()))
        };
        if let Some(warning) = IfInterrupted::warn(self.printer, interrupted, step).await {
            self.printer.warn(text(warning));
        }
    }
}
