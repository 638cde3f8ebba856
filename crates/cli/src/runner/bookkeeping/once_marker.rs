//! The `--once` marker of a run: writing it, withdrawing it, and reporting a slot that is done.

use std::time::Duration;

use leasehold::config::{OnFail, OnceAfter, exact};
use leasehold::markers::{self, SlotMarker, Written};
use leasehold::{Error, Leasehold, Marker, Op, Period, Result, StoreError, StoreErrorKind, Token, Zone};

use super::Beside;
use crate::context::leases::Leases;
use crate::output::exit;
use crate::output::format::{self, host_of};
use crate::output::printer::Talk;
use crate::query::ledger;
use crate::runner::report::Skipped;

/// Prints a warning if it is dropped unfinished, as happens when a signal ends a retry.
struct IfInterrupted {
    talk: Talk,
    warning: Option<String>,
}

impl IfInterrupted {
    async fn warn<T>(talk: Talk, warning: String, work: impl Future<Output = T>) -> T {
        let mut guard = Self { talk, warning: Some(warning) };
        let result = work.await;
        guard.warning.take();
        result
    }
}

impl Drop for IfInterrupted {
    fn drop(&mut self) {
        if let Some(warning) = &self.warning {
            self.talk.warn(warning);
        }
    }
}

impl Beside<'_> {
    pub(super) fn tell_done(&self, mark: &Marker) {
        self.set_done(true);
        self.skip(Skipped::Done);
        let Some(slot) = &self.slot else { return };
        let (name, again) = (&self.plan.name, self.forget_line());
        if let Some(warning) = slot.offset_warning(mark, self.clock.wall_micros()) {
            return self.talk.warn(format_args!(
                "{name} was skipped: {warning}. Use --tz local to follow this host's clock\n  again    {again}"
            ));
        }
        let (by, ago) = (format::harmless(host_of(&mark.by)), format::rough(mark.age));
        let key = format::harmless(slot.key());
        self.talk
            .tell(format_args!("skipped, {name} is done for {key}, by {by} {ago} ago\n  again    {again}"));
    }

    /// Returns the `leasehold forget` command for this run's slot.
    fn forget_line(&self) -> String {
        let mut line = format!("leasehold forget {}", self.plan.name);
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
        if let Some((_, done)) = &mut self.account.borrow_mut().slot {
            *done = is_done;
        }
    }

    /// Writes the marker before the command starts, retrying while the lease holds. Returns another run's marker.
    ///
    /// If this is cancelled, call [`unmark`](Self::unmark).
    pub(super) async fn mark_start(&self, client: &Leasehold, lease: &Leases) -> Result<Option<Marker>> {
        let marked = self.mark(client, || lease.check().is_ok()).await;
        if marked.is_err() {
            self.unmark(client).await;
        }
        marked
    }

    /// Writes or withdraws the marker after the command has ended, retrying for at most one TTL. The lease may run
    /// out meanwhile: a late marker still stops the next run.
    ///
    /// If this is cancelled, it warns about the state of the marker.
    pub(crate) async fn settle(&self, client: &Leasehold, code: u8, stands: bool) {
        if code != exit::OK {
            if self.plan.options.on_fail == OnFail::Release {
                self.kept_for_marker.set(stands && self.marker.borrow().is_some());
                self.withdraw(client, self.plan.ttl).await;
            }
            return;
        }
        if !stands || self.once().is_none_or(|once| once.after != OnceAfter::Success) {
            return;
        }
        self.kept_for_marker.set(true);
        let name = &self.plan.name;
        let unmarked = format!("{name} is done, but could not be marked as done, so it may run again");
        let interrupted = format!("{unmarked}: interrupted by a signal");
        match IfInterrupted::warn(self.talk, interrupted, self.mark(client, || true)).await {
            Ok(None) => {}
            Ok(Some(other)) => {
                let by = format::harmless(host_of(&other.by));
                self.talk.warn(format_args!("{name} ran twice: {by} has marked the same slot as done"));
            }
            Err(error) => self.talk.warn(format_args!("{unmarked}: {error}")),
        }
    }

    /// Writes the marker, retrying for at most one TTL and while `may_retry` holds. Returns another run's marker.
    async fn mark(&self, client: &Leasehold, may_retry: impl Fn() -> bool) -> Result<Option<Marker>> {
        let token = self.account.borrow().token.and_then(Token::new);
        let (Some(once), Some(slot), Some(token)) = (self.once(), &self.slot, token) else { return Ok(None) };
        let (name, keep) = (ledger::full(client, &self.plan.name)?, once.keep.unwrap_or_else(|| slot.keep()));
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
        let standing = match written {
            Ok(Written::Made) => None,
            Ok(Written::WithoutAlias(error)) => {
                let name = &self.plan.name;
                self.talk
                    .warn(format_args!("{name} is marked as done, but an older version may run it: {error}"));
                None
            }
            Ok(Written::Already(standing)) => {
                self.marker.take();
                Some(*standing)
            }
            Err(error) => {
                if !maybe_stored && !error.outcome_unknown() {
                    self.marker.take();
                }
                return Err(error);
            }
        };
        self.set_done(true);
        Ok(standing)
    }

    /// Withdraws the marker of `--once-after start` when the command never ran, within the store's timeout.
    pub(crate) async fn unmark(&self, client: &Leasehold) {
        self.withdraw(client, self.plan.store.timeout.value).await;
    }

    async fn withdraw(&self, client: &Leasehold, limit: Duration) {
        let marker: Option<SlotMarker> = self.marker.take();
        let Some(marker) = marker else { return };
        let warning = |why: &dyn std::fmt::Display| {
            let (name, again) = (&self.plan.name, self.forget_line());
            format!("{name} may stay marked as done, which would skip later runs: {why}\n  undo     {again}")
        };
        let withdraw =
            async |retry: &mut dyn FnMut(&Error) -> bool| markers::withdraw(client, &marker, retry).await;
        let withdraw = self.retrying(client, limit, withdraw);
        match IfInterrupted::warn(self.talk, warning(&"interrupted by a signal"), withdraw).await {
            Ok(false) if self.writing_marker.get() => self.talk.warn(warning(&"the write was interrupted")),
            Ok(_) => self.set_done(false),
            Err(error) => self.talk.warn(warning(&error)),
        }
    }

    /// Lets `work` retry for `limit`. However short that is, the first attempt gets the store's whole timeout.
    async fn retrying<T>(
        &self,
        client: &Leasehold,
        limit: Duration,
        work: impl AsyncFnOnce(&mut dyn FnMut(&Error) -> bool) -> Result<T>,
    ) -> Result<T> {
        let (end, longest) = (self.clock.now().after(limit), limit.max(self.plan.store.timeout.value));
        let mut last = None;
        let mut retry = |error: &Error| {
            self.talk.explain(format_args!("retrying the marker: {error}"));
            last =
                Some(if let Error::Store(error) = error { error.message.clone() } else { error.to_string() });
            self.clock.now() < end
        };
        let result = tokio::time::timeout(longest, work(&mut retry)).await;
        result.unwrap_or_else(|_| {
            let why = last.unwrap_or_else(|| "no response".to_owned());
            let error = StoreError::new(StoreErrorKind::Unavailable, Op::Ledger, client.store());
            Err(error.saying(format!("{why}; gave up after {}", exact(longest))).unknown().into())
        })
    }
}
