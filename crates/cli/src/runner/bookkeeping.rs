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
use serde_json::json;

use crate::context::connect;
use crate::context::leases::Leases;
use crate::output::error::Failure;
use crate::output::printer::Talk;
use crate::output::{exit, format};
use crate::process::supervisor::Ended;
use crate::query::ledger::{self, Conclude, Look};
use crate::query::once::Once;
use crate::query::pauses;
use crate::query::summary::History;
use crate::runner::overdue;
use crate::runner::plan::Plan;
use crate::runner::report::json::RunReport;
use crate::runner::report::{Account, Seen, Skipped};
use crate::runner::run::NOT_RUN;

/// The state of one run, apart from its lease.
pub(crate) struct Beside<'a> {
    plan: &'a Plan,
    clock: Clock,
    talk: Talk,
    asked: BootTime,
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
    account: RefCell<Account>,
}

impl<'a> Beside<'a> {
    pub(crate) fn new(plan: &'a Plan, clock: Clock, talk: Talk) -> Self {
        let wall = clock.wall_micros();
        let slot = plan.options.once.as_ref().map(|once| once.slot(wall));
        if let Some(warning) = plan.options.once.as_ref().and_then(|once| once.spec.lookalike_warning()) {
            talk.warn(format_args!("{}: --once {warning}. For a key, use --once-key", plan.name));
        }
        let key = slot.as_ref().map(|slot| (slot.key().to_owned(), false));
        Self {
            plan,
            asked: clock.now(),
            clock,
            talk,
            slot,
            marker: RefCell::default(),
            writing_marker: Cell::default(),
            kept_for_marker: Cell::default(),
            refusal: RefCell::default(),
            account: RefCell::new(Account { asked_at: wall, slot: key, ..Account::default() }),
        }
    }

    /// Turns a skip into a failure under `--paused fail`, or if a pause was unreadable.
    pub(crate) fn verdict(&self, result: Result<u8, Failure>) -> Result<u8, Failure> {
        self.refusal.take().map_or(result, Err)
    }

    /// Returns whether to try to acquire the lock. A run with no wait and no `--once` slot checks for pauses
    /// only under the lock, which saves a round trip.
    pub(crate) async fn may_ask(&self, client: &Leasehold) -> Result<bool> {
        if self.looks_late() { Ok(true) } else { self.may_run(client).await }
    }

    fn looks_late(&self) -> bool {
        self.slot.is_none() && self.plan.wait.is_none()
    }

    /// Returns whether a lock that was found busy is also paused. The pause takes precedence over `--busy`.
    pub(crate) async fn is_paused_too(&self, client: &Leasehold) -> bool {
        if !self.looks_late() {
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
        let look = ledger::look(client, &self.plan.name, self.slot.as_ref(), false).await?;
        let Look { paused, done, .. } = look;
        let mut paused = paused.map(|mark| (&self.plan.name, mark));
        for name in &self.plan.also {
            if paused.is_none() {
                paused = ledger::look(client, name, None, false).await?.paused.map(|mark| (name, mark));
            }
        }
        if let Some((name, mark)) = paused {
            self.tell_paused(name, &mark, done.is_some());
            return Ok(false);
        }
        if let Some(mark) = done {
            self.tell_done(&mark);
            return Ok(false);
        }
        Ok(true)
    }

    /// Reports a skip because of a pause. If the slot is done anyway, the pause cost nothing and is no failure.
    fn tell_paused(&self, name: &LockName, mark: &Marker, done: bool) {
        let plan = self.plan;
        self.skip(Skipped::Paused);
        let paused = format!("{name} is {}", pauses::said(mark, &self.clock));
        let matters = !plan.leads && !done;
        if matters && plan.options.paused == OnPaused::Fail {
            let pattern = format::quoted(format::harmless(&mark.key).as_ref());
            let mut failure = Failure::new(Code::BUSY, exit::TEMPFAIL, paused)
                .row("effect", NOT_RUN)
                .hint(format!("leasehold resume {pattern}   ends the pause"));
            failure.retryable = true;
            self.refusal.replace(Some(failure));
        } else if matters && (plan.busy == OnBusy::Fail || plan.wait.is_some()) {
            self.talk.warn(format_args!("skipped, {paused}; --paused fail makes this exit 75"));
        } else {
            self.talk.tell(format_args!("skipped, {paused}"));
        }
    }

    /// Repeats the check under the lock, because the previous holder may just have completed the slot. With
    /// `--once-after start`, also writes the marker.
    pub(crate) async fn may_start(&self, client: &Leasehold, lease: &Leases) -> Result<bool> {
        {
            let mut account = self.account.borrow_mut();
            account.waited = Some(self.clock.now().since(self.asked));
            account.token = Some(lease.token().get());
            account.holder = Some(lease.first().owner_id().to_owned());
        }
        if !self.may_run(client).await? {
            return Ok(false);
        }
        if self.once().is_some_and(|once| once.after == OnceAfter::Start)
            && let Some(standing) = self.mark_start(client, lease).await?
        {
            self.tell_done(&standing);
            return Ok(false);
        }
        if self.plan.leads {
            self.lead(client, lease).await;
        }
        Ok(true)
    }

    /// Records the start of a leader's term. Standbys do not poll the leader, so a leader that dies would
    /// otherwise leave no record. Terms are rare, so the write is cheap.
    async fn lead(&self, client: &Leasehold, lease: &Leases) {
        let (host, started_at) = (&client.owner().host, format::utc(self.clock.wall_micros()));
        let term = json!({"host": host, "token": lease.token().get(), "started_at": started_at, "ms": 0});
        let text = json!({"v": 1, "event": "leads", "held_by": term});
        // Spend at most a tenth of the TTL on this.
        let written = tokio::time::timeout(self.plan.ttl / 10, ledger::event(client, &self.plan.name, &text));
        match written.await {
            Ok(Ok(())) => {}
            // After this short timeout the write goes on in the background.
            Ok(Err(Error::Unsupported(_))) | Err(_) => {
                self.talk.explain("the start of this term is not recorded")
            }
            Ok(Err(error)) => {
                self.talk.warn(format_args!("the start of this term may not be recorded: {error}"))
            }
        }
    }

    fn once(&self) -> Option<&Once> {
        self.plan.options.once.as_ref()
    }

    /// Returns the facts collected so far.
    pub(crate) fn account(&self) -> Ref<'_, Account> {
        self.account.borrow()
    }

    pub(crate) fn skip(&self, why: Skipped) {
        self.account.borrow_mut().skipped = Some(why);
    }

    pub(crate) fn held_by(&self, busy: &Busy) {
        // The history record covers only the first lock.
        if self.plan.typed(&busy.name) == &self.plan.name {
            self.saw(Seen::of(busy, &self.clock));
        }
        let mut account = self.account.borrow_mut();
        account.waited = Some(self.clock.now().since(self.asked));
        account.busy = Some(busy.clone());
    }

    /// Remembers the last other holder that was seen.
    pub(crate) fn saw(&self, seen: Option<Seen>) {
        self.account.borrow_mut().seen = seen;
    }

    pub(crate) fn started(&self) {
        self.account.borrow_mut().started = Some((self.clock.now(), self.clock.wall_micros()));
    }

    pub(crate) fn ended(&self, ended: &Ended) {
        let mut account = self.account.borrow_mut();
        account.ran = account.started.map(|(start, _)| self.clock.now().since(start));
        account.status = Some(ended.status);
        account.why = ended.stopped.map(|(why, _)| why);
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
        let started = self.account.borrow().started;
        let ran = started.map_or(Duration::MAX, |(start, _)| self.clock.now().since(start));
        let left = options.at_least.saturating_sub(ran);
        if left.is_zero() || (code != exit::OK && options.on_fail == OnFail::Release) {
            // No cooldown is due, or a failed run may be retried. `unused` skips the library's `at_least`.
            return lease.unused().release().await;
        }
        self.account.borrow_mut().shut = Some(left);
        lease.release_with_cooldown(left, &format!("at-least {}", exact(options.at_least))).await
    }

    /// Returns the lock's history for use in a message, or an empty one if it is unreadable.
    pub(crate) async fn history(&self, client: &Leasehold) -> History {
        ledger::look(client, &self.plan.name, None, true).await.map(|look| look.history).unwrap_or_default()
    }

    /// Writes the `--report` output.
    pub(crate) fn report(
        &self,
        report: crate::runner::report::destination::Report,
        store: &str,
        result: &Result<u8, Failure>,
    ) {
        let period = self.once().map(|once| once.spec.period().to_string());
        let account = RunReport::new(&self.account.borrow(), result, self.plan.name.as_str(), store, period);
        if let Err(error) = report.write(&account) {
            self.talk.warn(error);
        }
    }

    /// Writes the history record and warns if the lock is overdue. Takes at most `most`.
    pub(crate) async fn conclude(&self, client: &Leasehold, result: &Result<u8, Failure>, most: Duration) {
        let owner = client.owner();
        let (kind, text, busy) = {
            let account = self.account.borrow();
            let Some(kind) = account.kind(result) else { return };
            (kind, account.record(result, &owner.host, self.clock.now()), account.busy.clone())
        };
        let Ok(name) = ledger::full(client, &self.plan.name) else { return };
        let (by, host, limit) = (owner.id(), owner.host.clone(), self.plan.options.overdue);
        let request = Conclude { kind, name, by, host, text, limit, after: Arc::default() };
        // A run's record is retried, because `--overdue` raises a false alarm without it.
        let retry = kind == RecordKind::Run && self.account.borrow().token.is_some();
        let conclude = async {
            if retry { client.read_ledger(request).await } else { client.with_ledger(request).await }
        };
        let end = self.clock.now().after(most);
        match tokio::time::timeout(most, conclude).await {
            Ok(Ok(Some(overdue))) => {
                overdue::complain(&self.plan.name, &overdue, busy.as_ref(), &self.clock, self.talk);
            }
            Ok(Ok(None)) => {}
            Ok(Err(error @ Error::Unsupported(_))) if limit.is_none() => {
                return self.talk.explain(format_args!("this run is not recorded: {error}"));
            }
            Ok(Err(error)) => self.tell_unrecorded(&error),
            Err(_) => return self.tell_unrecorded(&"the store did not respond"),
        }
        let has_marker = self.marker.borrow().is_some();
        if has_marker
            && let Ok(Some(warning)) =
                tokio::time::timeout(end.since(self.clock.now()), eviction_warning(client, "marker")).await
        {
            let warning = format::harmless(&warning);
            self.talk.warn(format_args!("{} may run again: {warning}", self.plan.name));
        }
    }

    fn tell_unrecorded(&self, why: &dyn std::fmt::Display) {
        let alarm = if self.plan.options.overdue.is_some() { ", and --overdue was not checked" } else { "" };
        let text = format!("{}: this run may be missing from the history{alarm}: {why}", self.plan.name);
        // `--store-down skip` suppresses warnings about an outage.
        if self.account.borrow().skipped == Some(Skipped::StoreDown) {
            self.talk.explain(text);
        } else {
            self.talk.warn(text);
        }
    }
}
