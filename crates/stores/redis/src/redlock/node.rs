//! One node of a quorum: its store, request timeout and clock-jump detection.

use std::fmt;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{
    BootTime, Claim, ClaimId, ClaimKind, ClaimStatus, Clock, Error, ErrorDetail, LockName, Op, Rejection,
    Result, ServerTime, Store, StoreError, StoreErrorKind, Token, fault,
};

/// Tolerance for clock resolution, added to the usual one percent for drift.
const CLOCK_RESOLUTION: Duration = Duration::from_millis(20);

/// A member of a quorum.
pub(super) struct Node {
    pub(super) store: Arc<dyn Store>,
    pub(super) name: Arc<str>,
    /// Whether the store writes tombstones for fresh claims and settled releases too.
    pub(super) keeps_tombstones: bool,
    clock: Clock,
    /// How long the node is excluded from votes after its clock jumps.
    exclusion: Duration,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The node's clock offset at its last response.
    offset: Option<ClockOffset>,
    /// The end of the node's exclusion from votes, and the reason for it.
    excluded: Option<(BootTime, &'static str)>,
    /// Whether the last request found the node unreachable.
    down: bool,
    /// The error of the last request if the node was down or denied access, or a timeout if a request is overdue.
    failure: Option<Error>,
}

/// Bounds on how far the node's clock is ahead of the local boot clock, in microseconds. They differ by the
/// round-trip time.
#[derive(Debug, Clone, Copy)]
struct ClockOffset {
    min: i128,
    max: i128,
    at: BootTime,
}

fn micros(time: BootTime) -> i128 {
    i128::from(time.as_nanos() / 1000)
}

impl Node {
    pub(super) fn new(
        store: Arc<dyn Store>,
        clock: Clock,
        exclusion: Duration,
        keeps_tombstones: bool,
    ) -> Self {
        let name = store.to_string().into();
        Self { store, name, keeps_tombstones, clock, exclusion, state: Mutex::default() }
    }

    /// Runs a request with a timeout, which the store extends while it connects or if its link is slow. A timeout is an error with an unknown outcome.
    pub(super) async fn request<T>(
        &self,
        op: Op,
        name: Option<&LockName>,
        timeout: Duration,
        call: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let mut call = pin!(call);
        let timed_out = || {
            let error = StoreError::new(StoreErrorKind::Unavailable, op, &self.name)
                .with_message(format!("no response in {timeout:.1?}"))
                .unknown();
            Error::from(name.map_or(error.clone(), |name| error.about(name)))
        };
        let mut response = self.clock.within(timeout, call.as_mut()).await;
        if response.is_none() && !self.store.extra_time().is_zero() {
            self.state().failure = Some(timed_out());
            response = self.clock.within(self.store.extra_time(), call).await;
        }
        let response = response.unwrap_or_else(|| Err(self.unsent(op, name).unwrap_or_else(timed_out)));
        let mut state = self.state();
        state.down = matches!(&response, Err(Error::Store(error))
            if error.kind == StoreErrorKind::Unavailable
                && !matches!(error.detail, Some(ErrorDetail::RestartDelay { .. })));
        let denied = matches!(&response, Err(Error::Store(error)) if error.kind == StoreErrorKind::Denied);
        state.failure = response.as_ref().err().filter(|_| state.down || denied).cloned();
        response
    }

    /// Sends a claim. If the node finds it late, its clock may have jumped ahead, so this reads the clock. Otherwise the
    /// deadline of every later claim would be too early as well.
    pub(super) async fn claim(&self, claim: &Claim) -> Result<ClaimStatus> {
        let result = self.store.claim(claim, ClaimKind::Ordinary).await;
        if let Err(Error::Store(error)) = &result
            && let Error::Store(late) = Rejection::Late.into_error(&self.name, claim)
            && error.message == late.message
        {
            let sent = self.clock.now();
            let snapshot = self.store.inspect(&claim.name).await;
            self.record_time(sent, snapshot.ok().and_then(|snapshot| snapshot.server_time));
        }
        result
    }

    /// Returns the error for a request that is dropped now, if it cannot have reached the node.
    pub(super) fn unsent(&self, op: Op, name: Option<&LockName>) -> Option<Error> {
        self.store.timeout_error(op, name).filter(|error| !error.outcome_unknown())
    }

    /// Returns why the node is not serving requests, if that is known.
    pub(super) fn failure(&self) -> Option<Error> {
        self.state().failure.clone()
    }

    /// Returns whether the last request found the node unreachable.
    pub(super) fn is_down(&self) -> bool {
        self.state().down
    }

    /// Records the server time from the response to a request sent at `sent`. Excludes the node if its clock
    /// has jumped.
    pub(super) fn record_time(&self, sent: BootTime, server: Option<ServerTime>) {
        let Some(server) = server else { return };
        let now = self.clock.now();
        let server = i128::from(server.as_micros());
        let offset = ClockOffset { min: server - micros(now), max: server - micros(sent), at: now };
        let mut state = self.state();
        if let Some(before) = state.offset {
            let since = now.since(before.at);
            let drift = i128::try_from((since / 100 + CLOCK_RESOLUTION).as_micros()).unwrap_or(i128::MAX);
            let jumped = offset.min > before.max + drift || offset.max < before.min - drift;
            if jumped && !fault!("quorum_ignores_clock_jump") {
                state.excluded = Some((now.after(self.exclusion), "its clock jumped"));
            }
        }
        state.offset = Some(offset);
    }

    /// Returns an estimate of the node's current time, if it has reported one.
    pub(super) fn time(&self) -> Option<ServerTime> {
        let offset = self.state().offset?;
        let now = micros(self.clock.now()) + offset.min;
        u64::try_from(now).ok().map(ServerTime::from_micros)
    }

    /// Returns the reason if the node is currently excluded from votes.
    pub(super) fn excluded(&self) -> Option<&'static str> {
        let mut state = self.state();
        let (until, why) = state.excluded?;
        if self.clock.now() >= until {
            state.excluded = None;
            return None;
        }
        Some(why)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().ignore_poison()
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Cached state of one lock: the highest counter seen, and the number of consecutive conflicts with other
/// clients.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct LockCache {
    pub(super) highest: Option<Token>,
    pub(super) conflicts: u32,
    /// The number of consecutive split votes.
    pub(super) splits: u32,
    /// The claim that last found a holder.
    pub(super) behind_holder: Option<ClaimId>,
}
