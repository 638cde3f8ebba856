//! The future behind every acquire, on any executor. It joins the local queue, and returns leases only if they are
//! valid at that moment.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use leasehold_core::{BootTime, Error, Lost, QueuePolicy, Result, fault};
use tracing::Span;

use crate::client::Client;
use crate::engine::options::AcquireOptions;
use crate::engine::shared::marker_check::MarkerCheck;
use crate::engine::shared::paths::Path;
use crate::engine::shared::waiter::{PerLock, Reply, ReplySlot, Request, Waiter};
use crate::engine::state::LeaseInner;
use crate::engine::state::caller::{Caller, ScopeId};
use crate::lease::{Lease, span};
use crate::telemetry::event::Event;

/// The longest that a lock waits for a caller that has missed its turn before.
const MAX_STALL_ALLOWANCE: Duration = Duration::from_secs(60);

/// An acquire in progress. Dropping it leaves the queue and releases any lease granted in the meantime.
#[derive(Debug)]
pub(crate) struct Acquire {
    client: Arc<Client>,
    /// The request, until the first poll.
    request: Option<Request>,
    /// The waiter, from then until the result.
    waiter: Option<Arc<Waiter>>,
    scope: Option<ScopeId>,
    has_reached: bool,
    span: Span,
}

impl Acquire {
    pub(crate) fn new(
        client: Arc<Client>,
        options: Arc<AcquireOptions>,
        wait: Option<Duration>,
        identify_holder: bool,
    ) -> Self {
        Self::of(client, Request { locks: [options].into(), wait, identify_holder, marker_check: None })
    }

    pub(crate) fn of(client: Arc<Client>, request: Request) -> Self {
        let span = match &request.locks[..] {
            [options] => span::acquire_span(&client, options, request.wait),
            _ => Span::none(),
        };
        Self { client, request: Some(request), waiter: None, scope: None, has_reached: false, span }
    }

    /// Attributes the acquire to a reentrant scope.
    pub(crate) fn in_scope(mut self, scope: ScopeId) -> Self {
        self.scope = Some(scope);
        self
    }

    /// Makes the acquire part of a longer wait, which may have reached the store already.
    pub(crate) fn continuing(mut self, has_reached: bool) -> Self {
        self.has_reached = has_reached;
        self
    }

    /// Lets a marker end the acquire with an error.
    pub(crate) fn checking(mut self, check: Option<Arc<MarkerCheck>>) -> Self {
        if let Some(request) = &mut self.request {
            request.marker_check = check;
        }
        self
    }

    /// Returns the lease of a request for one lock.
    pub(crate) fn one(self) -> impl Future<Output = Result<Lease>> {
        self.map(|leases| Ok(leases?.remove(0)))
    }

    fn first_waiter(&mut self, mut request: Request, context: &Context<'_>) -> Waiter {
        let client = &self.client;
        let options = &request.locks[0];
        let (caller, waits_for_itself) =
            Caller::now(context.waker(), client.id(), &options.name, options.mode, self.scope.take());
        if waits_for_itself && request.locks.len() == 1 && !fault!("nested_run_deadlocks") {
            // The enclosing `run` holds this lock, so waiting would deadlock. Make a single attempt instead,
            // so that the holder in the error comes from the store.
            let options =
                Arc::new(AcquireOptions { policy: QueuePolicy::Now, ..AcquireOptions::clone(options) });
            request =
                Request { locks: [options].into(), wait: None, identify_holder: true, marker_check: None };
        }
        let seq = client.next_seq();
        let requested_at = client.clock().now();
        let has_reached = self.has_reached.into();
        Waiter {
            seq,
            request,
            requested_at,
            caller,
            stall_allowance: None,
            has_reached,
            reply: ReplySlot::default(),
        }
    }

    /// Returns the waiter of a caller that has missed its turn. It keeps its deadline and its local position. The
    /// engine waits longer for it each time, so that a caller that always stalls still gets the lock.
    fn next_waiter(&self, missed: &Waiter, stalled_since: BootTime) -> Waiter {
        let stall = self.client.clock().now().since(stalled_since);
        Waiter {
            request: missed.request.clone(),
            caller: missed.caller.clone(),
            stall_allowance: Some(missed.max_stall(stall.saturating_mul(2)).min(MAX_STALL_ALLOWANCE)),
            has_reached: true.into(),
            reply: ReplySlot::default(),
            ..*missed
        }
    }

    fn join(&mut self, waiter: Waiter) {
        let waiter = self.waiter.insert(Arc::new(waiter));
        if let Err(error) = self.client.join(waiter) {
            waiter.reply.fail(error);
        }
    }

    fn acquired(&self, waiter: &Waiter, lease: Arc<LeaseInner>) -> Lease {
        lease.set_caller(&waiter.caller);
        let name = lease.name.clone();
        let token = lease.token();
        let now = self.client.clock().now();
        let waited = now.since(waiter.requested_at);
        let remaining = lease.until().since(now);
        self.client.emit(&Event::Acquired { name, token, waited, remaining });
        span::record_acquire(&self.span, Ok(token));
        Lease::new(lease, self.client.clone())
    }

    fn not_acquired(&self, waiter: &Waiter, error: &Error) {
        if let Some(check) = &waiter.request.marker_check {
            // The caller of such a try goes on with an ordinary acquire.
            let is_declined = waiter.combined_check().is_some() && matches!(error, Error::Busy(_));
            if is_declined || check.has_found_marker() {
                return;
            }
        }
        // After a refused set, its locks are tried one at a time.
        if !waiter.is_set() {
            let name = waiter.options().name.clone();
            let waited = self.client.clock().now().since(waiter.requested_at);
            self.client.emit(&Event::NotAcquired { name, waited, error: error.clone() });
        }
        span::record_acquire(&self.span, Err(error));
    }
}

impl Future for Acquire {
    type Output = Result<PerLock<Lease>>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if let Some(request) = self.request.take() {
            let waiter = self.first_waiter(request, context);
            self.join(waiter);
        }
        let result = loop {
            let Some(waiter) = &self.waiter else { return Poll::Pending };
            let stalled_since = match ready!(self.span.in_scope(|| waiter.reply.poll(context))) {
                Reply::Offer(offer) => match (offer.path, offer.since(), offer.receive()) {
                    (path, _, Ok(leases)) => {
                        self.client.shared.paths.count(path);
                        break Ok(leases.into_iter().map(|lease| self.acquired(waiter, lease)).collect());
                    }
                    (_, since, Err(stale)) => {
                        self.client.shared.paths.count(Path::Stale);
                        stale.into_iter().for_each(|lease| self.client.discard(lease));
                        since
                    }
                },
                Reply::Stalled(since) => since,
                Reply::Failed(error) => {
                    self.not_acquired(waiter, &error);
                    break Err(error);
                }
            };
            let next = self.next_waiter(waiter, stalled_since);
            self.join(next);
        };
        self.waiter = None;
        Poll::Ready(result)
    }
}

impl Drop for Acquire {
    fn drop(&mut self) {
        // In a forked child, the queues may be locked forever.
        let Some(waiter) = self.waiter.take().filter(|_| self.client.check_fork().is_ok()) else { return };
        if fault!("no_release_on_drop") {
            return;
        }
        self.client.shared.queues.leave(&waiter);
        if let Some(Reply::Offer(offer)) = waiter.reply.abandon() {
            offer.retract().for_each(|lease| self.client.discard(lease));
        }
    }
}

/// Prepares leases for user code after further steps, during which the caller may have stalled. Renews those that have
/// less than half of their TTL left, and fails if one is lost.
pub(crate) async fn revalidate(leases: &[&Lease]) -> Result<(), Lost> {
    // A lease whose renewal fails is still valid.
    join_all(leases.iter().map(|lease| lease.ensure(lease.ttl() / 2))).await;
    leases.iter().try_for_each(|lease| lease.check().map(drop))
}
