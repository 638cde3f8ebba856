//! One node of a quorum: its store, request timeout and clock-jump detection.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use leasehold_core::{
    BootTime, ClaimId, Clock, LockName, Op, Result, ServerTime, Store, StoreError, StoreErrorKind, Token,
    fault,
};

/// Tolerance for clock resolution, added to the usual one percent for drift.
const GRAIN: Duration = Duration::from_millis(20);

/// A member of a quorum.
pub(super) struct Node {
    pub(super) store: Arc<dyn Store>,
    pub(super) name: String,
    clock: Clock,
    /// How long the node is excluded from votes after its clock jumps.
    sits_out: Duration,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The node's clock offset at its last response.
    seen: Option<Seen>,
    /// The end of the node's exclusion from votes, and the reason for it.
    mute: Option<(BootTime, &'static str)>,
}

/// Bounds on how far the node's clock is ahead of the local boot clock, in microseconds. They differ by the
/// round-trip time.
#[derive(Debug, Clone, Copy)]
struct Seen {
    least: i128,
    most: i128,
    at: BootTime,
}

fn micros(time: BootTime) -> i128 {
    i128::from(time.as_nanos() / 1000)
}

impl Node {
    pub(super) fn new(store: Arc<dyn Store>, clock: Clock, sits_out: Duration) -> Self {
        let name = store.to_string();
        Self { store, name, clock, sits_out, state: Mutex::default() }
    }

    /// Runs a request with a timeout. A timeout is an error with an unknown outcome.
    pub(super) async fn ask<T>(
        &self,
        op: Op,
        name: Option<&LockName>,
        limit: Duration,
        ask: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        if let Some(answer) = self.clock.within(limit, ask).await {
            return answer;
        }
        let error = StoreError::new(StoreErrorKind::Unavailable, op, &self.name)
            .saying(format!("no response in {limit:.1?}"))
            .unknown();
        Err(name.map_or(error.clone(), |name| error.about(name)).into())
    }

    /// Records the server time from the response to a request sent at `sent`. Excludes the node if its clock
    /// has jumped.
    pub(super) fn tell_time(&self, sent: BootTime, server: Option<ServerTime>) {
        let Some(server) = server else { return };
        let now = self.clock.now();
        let server = i128::from(server.as_micros());
        let seen = Seen { least: server - micros(now), most: server - micros(sent), at: now };
        let mut state = self.state();
        if let Some(before) = state.seen {
            let since = now.since(before.at);
            let drift = i128::try_from((since / 100 + GRAIN).as_micros()).unwrap_or(i128::MAX);
            let jumped = seen.least > before.most + drift || seen.most < before.least - drift;
            if jumped && !fault!("quorum_trusts_clocks") {
                state.mute = Some((now.after(self.sits_out), "its clock jumped"));
            }
        }
        state.seen = Some(seen);
    }

    /// Returns an estimate of the node's current time, if it has reported one.
    pub(super) fn time(&self) -> Option<ServerTime> {
        let seen = self.state().seen?;
        let now = micros(self.clock.now()) + seen.least;
        u64::try_from(now).ok().map(ServerTime::from_micros)
    }

    /// Returns the reason if the node is currently excluded from votes.
    pub(super) fn mute(&self) -> Option<&'static str> {
        let mut state = self.state();
        let (until, why) = state.mute?;
        if self.clock.now() >= until {
            state.mute = None;
            return None;
        }
        Some(why)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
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
pub(super) struct Known {
    pub(super) highest: Option<Token>,
    pub(super) conflicts: u32,
    /// The number of consecutive split votes.
    pub(super) splits: u32,
    /// The claim that last found a holder.
    pub(super) behind_holder: Option<ClaimId>,
}
