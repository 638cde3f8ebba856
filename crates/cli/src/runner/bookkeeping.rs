//! The bookkeeping of a `run`: checks pauses and `--once` markers, writes markers, and records the outcome.

mod once_marker;

use std::cell::{Cell, Ref, RefCell};
use std::sync::Arc;
use std::time::Duration;

use leasehold::config::{OnBusy, OnFail, OnPaused, OnceAfter, exact};
use leasehold::markers::{PeriodSlot, SlotMarker, eviction_warning};
use leasehold::{
    BootTime, Busy, Clock, Code, Error, Leasehold, LockName, LostReason, Marker, Op, RecordKind, Result,
    StoreError, StoreErrorKind,
};
use leasehold_query::format;
use leasehold_query::ledger::{self, LedgerState, RecordOutcome};
use leasehold_query::once::Once;
use leasehold_query::pauses;
use leasehold_query::summary::History;
use serde_json::json;

use crate::context::connect;
use crate::context::leases::Leases;
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::printer::Printer;
use crate::process::supervisor::Ended;
use crate::runner::overdue;
use crate::runner::plan::Plan;
use crate::runner::report::json::RunReport;
use crate::runner::report::{RunInfo, SeenHolder, Skipped};
use crate::runner::run::NOT_RUN;

/// The state of one run, apart from its lease.
pub(crate) struct Bookkeeper<'a> {
    plan: &'a Plan,
    clock: Clock,
    printer: Printer,
    requested: BootTime,
    /// The `--once` slot. Computed once, so that a long wait cannot move the run into the next slot.
    slot: Option<PeriodSlot>,
    /// This run's marker, from when the store may have it until it is withdrawn.
    marker: RefCell<Option<SlotMarker>>,
    /// Whether a write of the marker has begun and not returned. It goes on if its future is dropped.
    writing_marker: Cell<bool>,
    /// Whether the lease held until the command ended, and was then kept to write or withdraw a marker.
    kept_for_marker: Cell<bool>,
    /// The failure that replaces a skip's exit code 0.
    refusal: RefCell<Option<Failure>>,
    info: RefCell<RunInfo>,
}

impl<'a> Bookkeeper<'a> {
    pub(crate) fn new(plan: &'a Plan, clock: Clock, printer: Printer) -> Self {
        let wall = clock.wall_micros();
        let slot = plan.options.once.as_ref().map(|once| once.slot(wall));
        if let Some(warning) = plan.options.once.as_ref().and_then(|once| once.spec.lookalike_warning()) {
            printer.warn(format_args!("{}: --once {warning}. For a key, use --once-key", plan.name));
        }
        let key = slot.as_ref().map(|slot| (slot.key().to_owned(), false));
        Self {
            plan,
            requested: clock.now(),
            clock,
            printer,
            slot,
            marker: RefCell::default(),
            writing_marker: Cell::default(),
            kept_for_marker: Cell::default(),
            refusal: RefCell::default(),
            info: RefCell::new(RunInfo { requested_at: wall, slot: key, ..RunInfo::default() }),
        }
    }

    /// Turns a skip into a failure under `--paused fail`, or if a pause was unreadable.
    pub(crate) fn apply_refusal(&self, result: Result<u8, Failure>) -> Result<u8, Failure> {
        self.refusal.take().map_or(result, Err)
    }

    /// Returns whether to try to acquire the lock. A run with no wait and no `--once` slot checks for pauses
    /// only under the lock, which saves a round trip.
    pub(crate) async fn may_acquire(&self, client: &Leasehold) -> Result<bool> {
        if self.checks_under_lock() { Ok(true) } else { self.may_run(client).await }
    }

    fn checks_under_lock(&self) -> bool {
        self.slot.is_none() && self.plan.wait.is_none()
    }

    /// Returns whether a lock that was found busy is also paused. The pause takes precedence over `--busy`.
    pub(crate) async fn is_paused_too(&self, client: &Leasehold) -> bool {
        if !self.checks_under_lock() {
            return false;
        }
        match self.may_run(client).await {
            Ok(may_run) => !may_run,
            Err(error) if matches!(&error, Error::Store(error) if error.kind == StoreErrorKind::Protocol) => {
                self.refusal.replace(Some(connect::failure(&error, NOT_RUN, true)));
                true
            }
            // The lock is busy, so the command does not run anyway.
            Err(_) => false,
        }
    }

    /// Returns `false` and reports the skip if a lock is paused or the `--once` slot is done.
    async fn may_run(&self, client: &Leasehold) -> Result<bool> {
        let state = ledger::read_state(client, &self.plan.name, self.slot.as_ref(), false).await?;
        let LedgerState { paused, done, .. } = state;
        let mut paused = paused.map(|marker| (&self.plan.name, marker));
        for name in &self.plan.also {
            if paused.is_none() {
                paused =
                    ledger::read_state(client, name, None, false).await?.paused.map(|marker| (name, marker));
            }
        }
        if let Some((name, marker)) = paused {
            self.report_paused(name, &marker, done.is_some());
            return Ok(false);
        }
        if let Some(marker) = done {
            self.report_done(&marker);
            return Ok(false);
        }
        Ok(true)
    }

    /// Reports a skip because of a pause. If the slot is done anyway, the pause cost nothing and is no failure.
    fn report_paused(&self, name: &LockName, marker: &Marker, done: bool) {
        let plan = self.plan;
        self.skip(Skipped::Paused);
        let paused = format!("{name} is {}", pauses::describe(marker, &self.clock));
        let matters = !plan.is_leader && !done;
        if matters && plan.options.paused == OnPaused::Fail {
            let pattern = format::quoted(format::sanitize(&marker.key).as_ref());
            let mut failure = Failure::new(Code::BUSY, exit::TEMPFAIL, paused)
                .row("effect", NOT_RUN)
                .hint(format!("leasehold resume {pattern}   ends the pause"));
            failure.retryable = true;
            self.refusal.replace(Some(failure));
        } else if matters && (plan.busy == OnBusy::Fail || plan.wait.is_some()) {
            self.printer.warn(format_args!("skipped, {paused}; --paused fail makes this exit 75"));
        } else {
            self.printer.info(format_args!("skipped, {paused}"));
        }
    }

    /// Repeats the check under the lock, because the previous holder may just have completed the slot. With
    /// `--once-after start`, also writes the marker.
    pub(crate) async fn may_start(&self, client: &Leasehold, lease: &Leases) -> Result<bool> {
        {
            let mut info = self.info.borrow_mut();
            info.waited = Some(self.clock.now().since(self.requested));
            info.token = Some(lease.token().get());
            info.holder = Some(lease.primary().owner_id().to_owned());
        }
        if !self.may_run(client).await? {
            return Ok(false);
        }
        if self.once().is_some_and(|once| once.after == OnceAfter::Start)
            && let Some(existing) = self.write_start_marker(client, lease).await?
        {
            self.report_done(&existing);
            return Ok(false);
        }
        if self.plan.is_leader {
            self.record_term_start(client, lease).await;
        }
        Ok(true)
    }

    /// Records the start of a leader's term. Standbys do not poll the leader, so a leader that dies would
    /// otherwise leave no record. Terms are rare, so the write is cheap.
    async fn record_term_start(&self, client: &Leasehold, lease: &Leases) {
        let (host, started_at) = (&client.owner().host, format::utc(self.clock.wall_micros()));
        let term = json!({"host": host, "token": lease.token().get(), "started_at": started_at, "ms": 0});
        let text = json!({"v": 1, "event": "leads", "held_by": term});
        // Spend at most a tenth of the TTL on this.
        let written =
            tokio::time::timeout(self.plan.ttl / 10, ledger::record_event(client, &self.plan.name, &text));
        match written.await {
            Ok(Ok(())) => {}
            // After this short timeout the write goes on in the background.
            Ok(Err(Error::Unsupported(_))) | Err(_) => {
                self.printer.debug("the start of this term is not recorded")
            }
            Ok(Err(error)) => {
                self.printer.warn(format_args!("the start of this term may not be recorded: {error}"))
            }
        }
    }

    fn once(&self) -> Option<&Once> {
        self.plan.options.once.as_ref()
    }

    /// Returns the facts collected so far.
    pub(crate) fn info(&self) -> Ref<'_, RunInfo> {
        self.info.borrow()
    }

    pub(crate) fn skip(&self, reason: Skipped) {
        self.info.borrow_mut().skipped = Some(reason);
    }

    pub(crate) fn held_by(&self, busy: &Busy) {
        // The history record covers only the first lock.
        if self.plan.short_name(&busy.name) == &self.plan.name {
            self.set_seen_holder(SeenHolder::of(busy, &self.clock));
        }
        let mut info = self.info.borrow_mut();
        info.waited = Some(self.clock.now().since(self.requested));
        info.busy = Some(busy.clone());
    }

    /// Remembers the last other holder that was seen.
    pub(crate) fn set_seen_holder(&self, seen: Option<SeenHolder>) {
        self.info.borrow_mut().seen = seen;
    }

    pub(crate) fn started(&self) {
        self.info.borrow_mut().started = Some((self.clock.now(), self.clock.wall_micros()));
    }

    pub(crate) fn ended(&self, ended: &Ended) {
        let mut info = self.info.borrow_mut();
        info.ran = info.started.map(|(start, _)| self.clock.now().since(start));
        info.status = Some(ended.status);
        info.stop_reason = ended.stopped.map(|(reason, _)| reason);
    }

    /// Releases the lease after the command has exited with `code`. Starts a cooldown if `--at-least` has not
    /// elapsed.
    pub(crate) async fn release(&self, lease: Leases, code: u8) -> Result<()> {
        match self.release_or_cool_down(lease, code).await {
            // The lease expired after the command had ended, so the command did have exclusive access.
            Err(Error::Lost(lost)) if lost.reason == LostReason::Expired && self.kept_for_marker.get() => {
                let store = self.plan.store.to_string();
                let error = StoreError::new(StoreErrorKind::Unavailable, Op::Release, &store);
                Err(error.saying("it expired while the marker was being updated").into())
            }
            released => released,
        }
    }

    async fn release_or_cool_down(&self, lease: Leases, code: u8) -> Result<()> {
        let options = &self.plan.options;
        let started = self.info.borrow().started;
        let ran = started.map_or(Duration::MAX, |(start, _)| self.clock.now().since(start));
        let left = options.at_least.saturating_sub(ran);
        if left.is_zero() || (code != exit::OK && options.on_fail == OnFail::Release) {
            // No cooldown is due, or a failed run may be retried. `unused` skips the library's `at_least`.
            return lease.unused().release().await;
        }
        self.info.borrow_mut().cooldown = Some(left);
        lease.release_with_cooldown(left, &format!("at-least {}", exact(options.at_least))).await
    }

    /// Returns the lock's history for use in a message, or an empty one if it is unreadable.
    pub(crate) async fn history(&self, client: &Leasehold) -> History {
        ledger::read_state(client, &self.plan.name, None, true)
            .await
            .map(|state| state.history)
            .unwrap_or_default()
    }

    /// Writes the `--report` output.
    pub(crate) fn report(
        &self,
        report: crate::runner::report::destination::Report,
        store: &str,
        result: &Result<u8, Failure>,
    ) {
        let period = self.once().map(|once| once.spec.period().to_string());
        let info = RunReport::new(&self.info.borrow(), result, self.plan.name.as_str(), store, period);
        if let Err(error) = report.write(&info) {
            self.printer.warn(error);
        }
    }

    /// Writes the history record and warns if the lock is overdue. Takes at most `timeout`.
    pub(crate) async fn record_outcome(
        &self,
        client: &Leasehold,
        result: &Result<u8, Failure>,
        timeout: Duration,
    ) {
        let owner = client.owner();
        let (kind, mut text, busy) = {
            let info = self.info.borrow();
            let Some(kind) = info.kind(result) else { return };
            (kind, info.record(result, &owner.host, self.clock.now()), info.busy.clone())
        };
        let Ok(name) = ledger::full_name(client, &self.plan.name) else { return };
        if !self.plan.also.is_empty() {
            // The other locks get no record of their own, so this is how `list --all` finds them.
            let also = self.plan.also.iter().filter_map(|name| ledger::full_name(client, name).ok());
            text["also"] = also.map(|name| name.to_string()).collect();
        }
        let (by, host, limit) = (owner.id(), owner.host.clone(), self.plan.options.overdue);
        let request = RecordOutcome { kind, name, by, host, text, limit, after: Arc::default() };
        // A run's record is retried, because `--overdue` raises a false alarm without it.
        let retry = kind == RecordKind::Run && self.info.borrow().token.is_some();
        let record_outcome = async {
            if retry { client.read_ledger(request).await } else { client.with_ledger(request).await }
        };
        let end = self.clock.now().after(timeout);
        match tokio::time::timeout(timeout, record_outcome).await {
            Ok(Ok(Some(overdue))) => {
                overdue::warn(self.plan, &overdue, busy.as_ref(), &self.clock, self.printer);
            }
            Ok(Ok(None)) => {}
            Ok(Err(error @ Error::Unsupported(_))) if limit.is_none() => {
                return self.printer.debug(format_args!("this run is not recorded: {error}"));
            }
            Ok(Err(error)) => self.warn_unrecorded(&error),
            Err(_) => return self.warn_unrecorded(&"the store did not respond"),
        }
        let has_marker = self.marker.borrow().is_some();
        if has_marker
            && let Ok(Some(warning)) =
                tokio::time::timeout(end.since(self.clock.now()), eviction_warning(client, "marker")).await
        {
            let warning = format::sanitize(&warning);
            self.printer.warn(format_args!("{} may run again: {warning}", self.plan.name));
        }
    }

    fn warn_unrecorded(&self, reason: &dyn std::fmt::Display) {
        let suffix = if self.plan.options.overdue.is_some() { ", and --overdue was not checked" } else { "" };
        let text = format!("{}: this run may be missing from the history{suffix}: {reason}", self.plan.name);
        // `--store-down skip` suppresses warnings about an outage.
        if self.info.borrow().skipped == Some(Skipped::StoreDown) {
            self.printer.debug(text);
        } else {
            self.printer.warn(text);
        }
    }
}
