//! The loop around the scheduler's [machine](machine::step). It carries out each action, and decides nothing.

use std::ops::{ControlFlow, Range};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{Either, select};
use leasehold_core::{BootTime, Error, Result};

use super::firing::Firing;
use super::placeholder::Placeholder;
use super::progress::Progress;
use super::register::{Reason, register};
use super::reporter::Reporter;
use super::siblings::slot_of_firing;
use super::watcher::Watcher;
use crate::client::Leasehold;
use crate::engine::options::jitter;
use crate::history::RecordText;
use crate::jobs::decide::scheduler::line::Line;
use crate::jobs::decide::scheduler::machine::{self, Calendar, Context, State};
use crate::jobs::decide::scheduler::step::{Action, Event, Report, Warning};
use crate::jobs::decide::scheduler::waits::{self, Now};
use crate::jobs::facts::requests::{self, RequestId};
use crate::jobs::facts::triggers::{self, Source};
use crate::jobs::outcome::GiveUp;
use crate::jobs::run::row_questions::Questions;

/// What all loops of a scheduler have.
#[derive(Clone)]
pub(super) struct Shared {
    pub(super) client: Leasehold,
    pub(super) line: Arc<Line>,
    pub(super) progress: Progress,
    pub(super) reporter: Reporter,
    /// Set for a job with `db`.
    pub(super) questions: Option<Arc<Questions>>,
}

/// The firings of a job's schedule, or the one firing of a request.
pub(super) struct FiringLoop {
    pub(super) shared: Shared,
    state: State,
    calendar: Calendar,
    /// When it made its first step.
    began: Option<BootTime>,
    /// The standby, while a firing is due.
    watcher: Option<Box<Watcher>>,
    /// The placeholder that was claimed for the try that is about to start.
    placeholder: Option<Box<Placeholder>>,
}

/// Why the loop has returned to its caller.
enum Pause {
    Offer(Box<Firing>),
    Start,
    /// The loop has nothing to hand over.
    Nothing,
}

impl FiringLoop {
    pub(super) fn new(shared: Shared) -> Self {
        let calendar = Calendar::default();
        Self { shared, state: State::Idle, calendar, began: None, watcher: None, placeholder: None }
    }

    /// Waits until a try is worthwhile. Returns `None` once the loop's request is finished. It is cancel safe.
    pub(super) async fn next_try(&mut self) -> Result<Option<Firing>> {
        match self.drive(Event::Resume).await? {
            Pause::Offer(firing) => Ok(Some(*firing)),
            Pause::Start | Pause::Nothing => Ok(None),
        }
    }

    /// Passes an event about the try that was offered, and returns whether that try is to start.
    pub(super) async fn may_start(&mut self, event: Event) -> bool {
        matches!(self.drive(event).await, Ok(Pause::Start))
    }

    pub(super) fn take_placeholder(&mut self) -> Option<Box<Placeholder>> {
        self.placeholder.take()
    }

    /// Passes an event whose action needs no wait: a new request, or the end of a try.
    pub(super) fn tell(&mut self, event: Event) {
        let action = self.step(event);
        self.update_watcher(action);
    }

    /// Notes that another loop has ended its wait. It then looks at once, or frequent tries would keep it from looking.
    pub(super) fn note_interruption(&mut self) {
        if let Some(watcher) = &mut self.watcher {
            watcher.note_interruption();
        }
    }

    fn step(&mut self, event: Event) -> Action {
        let now = now(&self.shared.client);
        self.began.get_or_insert(now.boot);
        let mut position = self.shared.progress.position();
        let mut context =
            Context { line: &self.shared.line, calendar: &mut self.calendar, position: &mut position };
        let (state, action) = machine::step(std::mem::take(&mut self.state), event, now, &mut context);
        self.state = state;
        action
    }

    /// Steps the machine until it needs the caller.
    async fn drive(&mut self, mut event: Event) -> Result<Pause> {
        loop {
            let action = self.step(event);
            match self.perform(action).await? {
                ControlFlow::Continue(next) => event = next,
                ControlFlow::Break(pause) => return Ok(pause),
            }
        }
    }

    /// Carries out an action. It fails only if the client is closed.
    async fn perform(&mut self, action: Action) -> Result<ControlFlow<Pause, Event>> {
        let event = match action {
            Action::Poll { registers, window } => Box::pin(self.poll(registers, window)).await?,
            Action::Sleep(time) => {
                self.sleep(time).await?;
                Event::Done
            }
            Action::TakeUp { warning, registers } => Box::pin(self.take_up(warning, registers)).await?,
            Action::Watch { until } => Box::pin(self.watch(until)).await?,
            Action::Look => match &mut self.watcher {
                Some(watcher) => Event::Watched(watcher.look(&self.shared.client).await),
                None => Event::Resume,
            },
            Action::FindRequests { at } => Event::Polled(Ok(self.find_requests(at).await)),
            Action::BackOff { backoff, record } => {
                let time = backoff.limit(jitter(backoff.delay));
                if let Some(text) = record {
                    Box::pin(self.record(*text)).await;
                }
                self.sleep(time).await?;
                Event::Done
            }
            Action::Report(report) => {
                Box::pin(self.report(*report)).await?;
                Event::Done
            }
            Action::ClaimPlaceholder { ttl } => Box::pin(self.claim_placeholder(ttl)).await,
            Action::StoreResult { id, result } => {
                let Shared { client, line, .. } = &self.shared;
                // If this fails, another scheduler concludes the same, or the request expires.
                drop(
                    Box::pin(triggers::close(client, &line.job.name, &id, (Source::Scheduler, result))).await,
                );
                Event::Done
            }
            Action::BeginStandby(_) | Action::TrustProcess(_) | Action::Close(_) => {
                self.update_watcher(action);
                Event::Done
            }
            Action::Offer { is_last, is_earlier } => {
                let firing = self.watcher.as_ref().map(|watcher| watcher.firing.for_try(is_last, is_earlier));
                return Ok(ControlFlow::Break(firing.map(Box::new).map_or(Pause::Nothing, Pause::Offer)));
            }
            Action::Start => return Ok(ControlFlow::Break(Pause::Start)),
            Action::Nothing | Action::End => return Ok(ControlFlow::Break(Pause::Nothing)),
        };
        Ok(ControlFlow::Continue(event))
    }

    /// Carries out an action that begins, informs or ends the standby.
    fn update_watcher(&mut self, action: Action) {
        let Shared { client, line, reporter, questions, .. } = &self.shared;
        match (action, &mut self.watcher) {
            (Action::BeginStandby(terms), _) => {
                let watcher = Watcher::new(client, line, &terms, reporter.clone(), questions.as_ref());
                self.watcher = Some(Box::new(watcher));
            }
            (Action::TrustProcess(pid), Some(watcher)) => watcher.trust_process(client, pid),
            (Action::Close(requests), _) => {
                self.watcher = None;
                for request in requests {
                    requests::remove(client, request);
                }
            }
            _ => {}
        }
    }

    async fn sleep(&self, time: Duration) -> Result<()> {
        self.shared.client.client.sleep_while_open(time).await
    }

    async fn poll(&self, registers: bool, window: Range<u64>) -> Result<Event> {
        let poll = async {
            if registers && let Err(error) = self.register().await {
                return Event::Polled(Err(error));
            }
            Event::Polled(Ok(self.find_requests(window.start).await))
        };
        await_until(&self.shared.client, window.end, poll).await
    }

    async fn take_up(&self, warning: Option<Warning>, registers: bool) -> Result<Event> {
        if let Some(warning) = warning {
            self.warn(warning).await?;
        }
        // The standby reports a failure.
        let has_registered = registers && self.register().await.is_ok();
        self.shared.reporter.reset();
        Ok(Event::TakenUp { has_registered })
    }

    async fn watch(&mut self, until: u64) -> Result<Event> {
        let client = &self.shared.client;
        let Some(watcher) = &mut self.watcher else { return Ok(Event::Overtaken) };
        await_until(client, until, async { Event::Watched(watcher.watch(client).await) }).await
    }

    async fn register(&self) -> Result<()> {
        let Shared { client, line, reporter, progress, .. } = &self.shared;
        if !progress.may_register() {
            return Ok(());
        }
        let reason = match self.began {
            Some(began) if !self.calendar.has_registered() => Reason::Load(began),
            Some(_) | None => Reason::Refresh,
        };
        Box::pin(register(client, line, reporter, reason)).await
    }

    async fn find_requests(&self, at: u64) -> Vec<RequestId> {
        let Shared { client, line, .. } = &self.shared;
        Box::pin(requests::find(client, &line.job.name, || slot_of_firing(client, line, at))).await
    }

    async fn claim_placeholder(&mut self, ttl: Duration) -> Event {
        let Shared { client, line, .. } = &self.shared;
        let claim = Box::pin(Placeholder::claim(client, &line.job.name, ttl));
        let claimed = client.clock().within(ttl, claim).await;
        let is_busy = matches!(claimed, Some(Err(Error::Busy(_))));
        self.placeholder = claimed.and_then(Result::ok).map(Box::new);
        Event::Claimed { is_busy }
    }

    async fn report(&self, Report { warning, skip, record }: Report) -> Result<()> {
        let Shared { client, line, reporter, .. } = &self.shared;
        if let Some(warning) = warning {
            self.warn(warning).await?;
        }
        if let Some(reason) = skip
            && let Some(watcher) = &self.watcher
            && let Err(error) = watcher.store_skip(client, reason).await
        {
            let time = line.job.firings.describe(watcher.firing.at());
            reporter
                .warn(format_args!("has skipped its firing at {time}, but a restart may run it: {error}"));
        }
        if let Some(text) = record {
            self.record(text).await;
        }
        Ok(())
    }

    async fn record(&self, text: RecordText) {
        if let Some(watcher) = &self.watcher {
            watcher.record(&self.shared.client, text, &self.shared.reporter).await;
        }
    }

    /// Logs a warning. If it is about an error and the client is closed, this fails instead.
    async fn warn(&self, warning: Warning) -> Result<()> {
        if matches!(warning, Warning::Outage(_) | Warning::MayHaveMissed { .. }) {
            self.sleep(Duration::ZERO).await?;
        }
        let Shared { client, line, reporter, .. } = &self.shared;
        let job = &line.job;
        let time = |at| job.firings.describe(at);
        match warning {
            Warning::Outage(error) => reporter.error(&error),
            Warning::MayHaveMissed { at, error } => {
                reporter.warn(format_args!("may have missed its firing at {}: {error}", time(at)));
            }
            Warning::Delayed { from, to } => reporter.warn(format_args!(
                "was delayed past its next firing, so this scheduler skips from {} to {}{}",
                time(from),
                time(to),
                job.overrun_advice
            )),
            Warning::Missed { at } => reporter
                .warn(format_args!("has missed its firing at {}; a longer catch-up would run it", time(at))),
            Warning::NotInForce { at } => reporter
                .info(format_args!("was not scheduled at {}, so it waits for its next firing", time(at))),
            Warning::BlockerBroken { at } => reporter.warn(format_args!(
                "has missed its firing at {}: {}; to run it, use: leasehold trigger {}",
                time(at),
                GiveUp::BlockerBroken,
                job.name
            )),
            Warning::GaveUp(why) => {
                if let Some(watcher) = &self.watcher {
                    watcher.warn_of(client, why, reporter);
                }
            }
        }
        Ok(())
    }
}

pub(super) fn now(client: &Leasehold) -> Now {
    let clock = client.clock();
    Now { wall: clock.wall_micros(), boot: clock.now() }
}

/// Awaits `work`, unless the wall clock shows `time` first.
async fn await_until(client: &Leasehold, time: u64, work: impl Future<Output = Event>) -> Result<Event> {
    let overtaken = async {
        while let Some(sleep) = waits::towards(time, now(client)) {
            client.client.sleep_while_open(sleep).await?;
        }
        Ok(Event::Overtaken)
    };
    match select(pin!(work), pin!(overtaken)).await {
        Either::Left((event, _)) => Ok(event),
        Either::Right((overtaken, _)) => overtaken,
    }
}
