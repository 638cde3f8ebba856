//! The future behind every acquire. It joins the local wait queue and waits for the result, on any executor.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use leasehold_core::{QueuePolicy, ReleaseMode, Result, fault};
use tracing::Span;

use crate::client::Client;
use crate::engine::deadlock::nesting::{Asker, ScopeMark};
use crate::engine::options::Terms;
use crate::engine::state::Hold;
use crate::engine::wait_queue::reply::Ticket;
use crate::engine::wait_queue::{Party, Waiter};
use crate::lease::Lease;
use crate::lease::span;

/// An acquire in progress. Dropping it leaves the queue and releases any lease granted in the meantime.
#[derive(Debug)]
pub(crate) struct Acquire {
    client: Arc<Client>,
    stage: Stage,
    ticket: Arc<Ticket>,
    seq: u64,
    terms: Arc<Terms>,
    wait: Option<Duration>,
    wants_busy: bool,
    scope: Option<ScopeMark>,
    /// The caller's identity and the local queue it joined. Set on the first poll.
    asked: Option<(Asker, Arc<Party>)>,
    span: Span,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Not polled yet, so not in the queue.
    New,
    Asked,
    Done,
}

impl Acquire {
    pub(crate) fn new(
        client: Arc<Client>,
        terms: Arc<Terms>,
        wait: Option<Duration>,
        wants_busy: bool,
    ) -> Self {
        let seq = client.next_seq();
        let ticket = Ticket::new();
        let span = span::acquire_span(&client, &terms, wait);
        let (scope, asked) = (None, None);
        Self { client, stage: Stage::New, ticket, seq, terms, wait, wants_busy, scope, asked, span }
    }

    /// Attributes the acquire to a reentrant scope.
    pub(crate) fn of(mut self, scope: ScopeMark) -> Self {
        self.scope = Some(scope);
        self
    }

    fn ask(&mut self, context: &Context<'_>) -> Result<()> {
        let Terms { name, share, .. } = &*self.terms;
        let scope = self.scope.take();
        let (asker, waits_for_itself) = Asker::now(context.waker(), self.client.id(), name, *share, scope);
        if waits_for_itself && !fault!("waits_for_itself") {
            // The enclosing `run` holds this lock, so waiting would deadlock. Make a single attempt instead,
            // so that the holder in the error comes from the store.
            self.terms = Arc::new(Terms { turn: QueuePolicy::Now, ..(*self.terms).clone() });
            (self.wait, self.wants_busy) = (None, true);
        }
        let party = self.client.join(Waiter {
            seq: self.seq,
            ticket: self.ticket.clone(),
            terms: self.terms.clone(),
            asked: self.client.clock().now(),
            wait: self.wait,
            wants_busy: self.wants_busy,
            asker: asker.clone(),
        })?;
        self.asked = Some((asker, party));
        Ok(())
    }

    fn finish(&mut self, answer: Result<Arc<Hold>>) -> Poll<Result<Lease>> {
        self.stage = Stage::Done;
        if let (Ok(hold), Some((asker, _))) = (&answer, self.asked.take()) {
            hold.asked_by(asker);
        }
        span::record_acquire(&self.span, &answer);
        Poll::Ready(answer.map(|hold| Lease::new(hold, self.client.clone())))
    }
}

impl Future for Acquire {
    type Output = Result<Lease>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if self.stage == Stage::New {
            if let Err(error) = self.ask(context) {
                return self.finish(Err(error));
            }
            self.stage = Stage::Asked;
        }
        let answer = self.span.in_scope(|| self.ticket.poll(context));
        match answer {
            Poll::Ready(answer) => self.finish(answer),
            Poll::Pending => Poll::Pending,
        }
    }
}

impl Drop for Acquire {
    fn drop(&mut self) {
        if self.stage != Stage::Asked || leasehold_core::fault!("no_release_on_drop") {
            return;
        }
        let (tell, hold) = self.ticket.abandon();
        // Errors are ignored: a stopped engine has nothing to release.
        if let Some(hold) = hold {
            hold.was_idle();
            drop(self.client.release_lease(&hold, ReleaseMode::Open, false));
        }
        if let Some((_, party)) = self.asked.take().filter(|_| tell) {
            party.leave(self.seq);
        }
    }
}
