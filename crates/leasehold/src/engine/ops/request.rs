//! Sends requests to the store, with a timeout, and reports them to the observers.

use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Mutex;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::FutureExt as _;
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{
    BootTime, Claim, Cursor, Error, LockName, OnResult, Op, Result, ServerTime, Snapshot, StoreError,
    StoreErrorKind,
};
use smallvec::SmallVec;

use crate::engine::context::Engine;
use crate::engine::context::admission::Urgency;
use crate::engine::context::outbox::MAX_BATCH;
use crate::engine::errors::{call_panicked, is_permanent};
use crate::engine::options::STORE_BACKOFF;

/// How long claims are in flight before they may count as stuck.
const STUCK_AFTER: Duration = Duration::from_millis(500);
/// How much longer a claim may be in flight on a slow link. It must still arrive within the tombstone of its release.
const MAX_EXTRA_IN_FLIGHT: Duration = Duration::from_secs(4);

impl Engine {
    /// Returns the deadline, by the store's clock, for executing a claim that is sent now.
    pub(super) fn not_after(&self) -> Option<ServerTime> {
        Some(self.shared.claims.not_after()?.after(self.store.extra_time().min(MAX_EXTRA_IN_FLIGHT)))
    }

    /// Sends this many claims once there is room for them. Claims that later requests have overtaken, as on one hung node
    /// of a cluster, are no backlog, and give up their room.
    pub(super) async fn with_room_for<T>(&self, claims: usize, send: impl Future<Output = T>) -> T {
        let permits = self.claim_permits.acquire_many(u32::try_from(claims).unwrap_or(1)).await;
        let sent = self.clock.now();
        let mut send = pin!(send);
        while !self.latency.has_overtaken(sent) {
            if let Some(response) = self.clock.within(STUCK_AFTER, send.as_mut()).await {
                return response;
            }
        }
        drop(permits);
        send.await
    }

    /// Starts a request to the ledger once it has its turn. It waits for as long as the store answers those ahead of it.
    pub(crate) async fn in_turn<T>(
        &self,
        urgency: Urgency,
        request: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let (turn, admitted) = self.ledger_requests.enter(urgency);
        if let Some(mut admitted) = admitted {
            let since = self.clock.now();
            loop {
                let timeout = self.shared.timeout.saturating_add(self.store.extra_time());
                let left =
                    self.ledger_requests.last_response().max(since).after(timeout).since(self.clock.now());
                if left.is_zero() {
                    return Err(self.no_response(Op::Ledger, None, timeout));
                }
                if self.stops.within(left, &mut admitted).await.is_some() {
                    break;
                }
            }
            if urgency == Urgency::Result {
                self.shared.backlog_moved_at.store(self.clock.now().as_nanos(), Ordering::Relaxed);
            }
        }
        let sent = self.clock.now();
        request.await.inspect(|_| turn.answered(sent, self.clock.now()))
    }

    /// Awaits a store request for at most `deadline`, plus the store's extra time on a slow link and any time
    /// for which this process is stopped. A request that times out has an unknown outcome.
    pub(crate) async fn call<T>(
        &self,
        op: Op,
        name: Option<&LockName>,
        deadline: Duration,
        request: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let sent = self.clock.now();
        let response = self.timed(op, name, deadline, request).await;
        if response.is_ok() {
            self.latency.record(sent, self.clock.now());
        }
        self.shared.report_request(op, name, sent, response.as_ref().err());
        response
    }

    /// Like [`call`](Self::call), but neither measures nor reports the request.
    pub(crate) async fn timed<T>(
        &self,
        op: Op,
        name: Option<&LockName>,
        deadline: Duration,
        request: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let mut request = pin!(self.guarded(op, name, request));
        if let Some(response) = self.stops.within(deadline, request.as_mut()).await {
            return response.map_err(|error| self.review(error));
        }
        let extra = self.store.extra_time();
        let response = if extra.is_zero() { None } else { self.stops.within(extra, request).await };
        match response {
            Some(response) => response.map_err(|error| self.review(error)),
            None => Err(self.no_response(op, name, deadline.saturating_add(extra))),
        }
    }

    /// Makes one attempt to persist a fresh claim. It is not measured, because many stores have nothing to do.
    pub(super) async fn persist(&self, claim: &Claim) -> Result<()> {
        self.timed(Op::Claim, Some(&claim.name), self.latency.first_attempt(), self.store.persist(claim))
            .await
    }

    pub(crate) fn no_response(&self, op: Op, name: Option<&LockName>, deadline: Duration) -> Error {
        if let Some(error) = self.store.timeout_error(op, name) {
            return self.review(error);
        }
        let error = StoreError::new(StoreErrorKind::Unavailable, op, &self.store_name)
            .with_message(format!("no response in {deadline:.1?}"))
            .unknown();
        self.review(name.map_or(error.clone(), |name| error.about(name)).into())
    }

    /// Awaits a call to the store. A panic in it is an error with an unknown outcome.
    pub(crate) fn guarded<T>(
        &self,
        op: Op,
        name: Option<&LockName>,
        call: impl Future<Output = Result<T>>,
    ) -> impl Future<Output = Result<T>> {
        let call = AssertUnwindSafe(call).catch_unwind();
        call.map(move |outcome| outcome.unwrap_or_else(|_| Err(call_panicked(op, name, &self.store_name))))
    }

    /// Sends an idempotent request, and retries it until it succeeds, fails permanently or the client's timeout ends.
    /// The timeout starts again, once, if this process is stopped.
    pub(crate) async fn call_with_retries<T, F: Future<Output = Result<T>>>(
        &self,
        op: Op,
        name: Option<&LockName>,
        send: impl Fn() -> F,
    ) -> Result<T> {
        let started = self.clock.now();
        let mut restarted = None;
        let mut left = || {
            if restarted.is_none() && self.stops.resumed_at() > Some(started) {
                restarted = self.stops.resumed_at();
            }
            restarted.unwrap_or(started).after(self.shared.timeout).since(self.clock.now())
        };
        let mut backoff = STORE_BACKOFF;
        let mut previous = None;
        loop {
            let error = match self.call(op, name, left(), send()).await {
                // The last attempt may have been cut short by the deadline, so prefer the previous error.
                Err(error) if left().is_zero() => return Err(previous.unwrap_or(error)),
                Err(error) if !is_permanent(&error) => error,
                response => return response,
            };
            let retry_at = self.clock.now().after(backoff.next_delay().min(left()));
            self.clock.sleep_until(retry_at).await;
            self.stops.check(retry_at);
            if left().is_zero() {
                return Err(error);
            }
            previous = Some(error);
        }
    }

    pub(crate) async fn inspect(&self, name: &LockName, timeout: Duration) -> Result<Snapshot> {
        self.call(Op::Inspect, Some(name), timeout, self.store.inspect(name)).await
    }

    /// Waits until a lock may have changed since `cursor`. Returns `false` if `until` comes first.
    pub(crate) async fn watch(&self, name: &LockName, cursor: &Cursor, until: BootTime) -> Result<bool> {
        let started = self.clock.now();
        tokio::select! {
            biased;
            changed = self.store.changed(name, cursor) => {
                let changed = changed.map_err(|error| self.review(error));
                changed.inspect_err(|error| self.shared.report_request(Op::Wait, Some(name), started, Some(error)))?;
                Ok(true)
            }
            () = self.sleep_until(until) => Ok(false),
        }
    }

    /// Like [`call`](Self::call), for a batch. Calls `on_result` exactly once for each of `requests`: as soon as the
    /// store reports it, or with an unknown outcome after the call has ended or been dropped at its timeout.
    pub(super) async fn call_batch<R, T: Send>(
        &self,
        op: Op,
        requests: &[R],
        name: fn(&R) -> &LockName,
        call: impl AsyncFnOnce(OnResult<'_, T>),
        mut on_result: impl FnMut(usize, Result<T>),
    ) {
        let sent = self.clock.now();
        let timeout = self.shared.timeout;
        let mut answered = [false; MAX_BATCH];
        let mut report = |index: usize, result: Result<T>| {
            self.shared.report_request(op, Some(name(&requests[index])), sent, result.as_ref().err());
            on_result(index, result);
        };
        // The store's future must be `Send`, so it cannot call into the engine.
        let results = Mutex::new(SmallVec::<[_; 1]>::with_capacity(requests.len()));
        let lock = || results.lock().ignore_poison();
        let outcome = {
            let collect = |index: usize, result: Result<T>| lock().push((index, result));
            let mut call = pin!(call(&collect));
            let driven = poll_fn(|context| {
                let poll = call.as_mut().poll(context);
                let mut results = lock();
                if results.iter().any(|(_, result)| result.is_ok()) {
                    self.latency.record(sent, self.clock.now());
                }
                for (index, result) in results.drain(..) {
                    if index < requests.len() && !std::mem::replace(&mut answered[index], true) {
                        report(index, result.map_err(|error| self.review(error)));
                    }
                }
                poll.map(Ok)
            });
            self.timed(op, None, timeout, driven).await
        };
        for index in (0..requests.len()).filter(|index| !answered[*index]) {
            let name = name(&requests[index]);
            let error = match &outcome {
                Err(Error::Store(error)) => StoreError::clone(error).about(name).into(),
                _ => self.no_response(op, Some(name), timeout),
            };
            report(index, Err(error));
        }
    }
}
