//! The future behind every acquire. It joins the local wait queue and waits for the result, on any executor.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use leasehold_core::{QueuePolicy, ReleaseMode, Result, fault};
use tracing::Span;

use crate::client::Client;
use crate::engine::deadlock::nesting::{Caller, ScopeId};
use crate::engine::options::AcquireOptions;
use crate::engine::state::LeaseInner;
use crate::engine::wait_queue::Waiter;
use crate::engine::wait_queue::reply::ReplySlot;
use crate::lease::Lease;
use crate::lease::span;

/// An acquire in progress. Dropping it leaves the queue and releases any lease granted in the meantime.
#[derive(Debug)]
pub(crate) struct Acquire {
    client: Arc<Client>,
    stage: Stage,
    reply: Arc<ReplySlot>,
    seq: u64,
    options: Arc<AcquireOptions>,
    wait: Option<Duration>,
    identify_holder: bool,
    scope: Option<ScopeId>,
    /// The caller's identity. Set on the first poll.
    caller: Option<Caller>,
    span: Span,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Not polled yet, so not in the queue.
    New,
    Queued,
    Done,
}

impl Acquire {
    pub(crate) fn new(
        client: Arc<Client>,
        options: Arc<AcquireOptions>,
        wait: Option<Duration>,
        identify_holder: bool,
    ) -> Self {
        let seq = client.next_seq();
        let reply = ReplySlot::new();
        let span = span::acquire_span(&client, &options, wait);
        let (scope, caller) = (None, None);
        Self { client, stage: Stage::New, reply, seq, options, wait, identify_holder, scope, caller, span }
    }

    /// Attributes the acquire to a reentrant scope.
    pub(crate) fn in_scope(mut self, scope: ScopeId) -> Self {
        self.scope = Some(scope);
        self
    }

    fn join(&mut self, context: &Context<'_>) -> Result<()> {
        let AcquireOptions { name, mode, .. } = &*self.options;
        let scope = self.scope.take();
        let (caller, waits_for_itself) = Caller::now(context.waker(), self.client.id(), name, *mode, scope);
        if waits_for_itself && !fault!("waits_for_itself") {
            // The enclosing `run` holds this lock, so waiting would deadlock. Make a single attempt instead,
            // so that the holder in the error comes from the store.
            self.options = Arc::new(AcquireOptions { policy: QueuePolicy::Now, ..(*self.options).clone() });
            (self.wait, self.identify_holder) = (None, true);
        }
        self.caller = Some(caller.clone());
        self.client.join(Waiter {
            seq: self.seq,
            reply: self.reply.clone(),
            options: self.options.clone(),
            requested_at: self.client.clock().now(),
            wait: self.wait,
            identify_holder: self.identify_holder,
            caller,
        })
    }

    fn finish(&mut self, response: Result<Arc<LeaseInner>>) -> Poll<Result<Lease>> {
        self.stage = Stage::Done;
        if let (Ok(shared), Some(caller)) = (&response, &self.caller) {
            shared.set_caller(caller);
        }
        span::record_acquire(&self.span, &response);
        Poll::Ready(response.map(|shared| Lease::new(shared, self.client.clone())))
    }
}

impl Future for Acquire {
    type Output = Result<Lease>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if self.stage == Stage::New {
            if let Err(error) = self.join(context) {
                return self.finish(Err(error));
            }
            self.stage = Stage::Queued;
        }
        let response = self.span.in_scope(|| self.reply.poll(context));
        match response {
            Poll::Ready(response) => self.finish(response),
            Poll::Pending => Poll::Pending,
        }
    }
}

impl Drop for Acquire {
    fn drop(&mut self) {
        if self.stage != Stage::Queued || leasehold_core::fault!("no_release_on_drop") {
            return;
        }
        let (was_queued, shared) = self.reply.abandon();
        // Errors are ignored: a stopped engine has nothing to release.
        if let Some(shared) = shared {
            shared.mark_unused();
            drop(self.client.release_lease(&shared, ReleaseMode::Open, false));
        }
        if was_queued {
            self.client.leave(&self.options, self.seq);
        }
    }
}
