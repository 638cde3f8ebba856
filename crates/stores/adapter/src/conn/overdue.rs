//! Tells a dead connection from a slow database, for a request that has had no response within its timeout.
//!
//! The request goes on until a later one has overtaken it. If there is none, a read on a new connection takes that part.
//! A fast read can also overtake a slow write, so a response that comes late extends the timeout of the next requests.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Shared, WeakShared};
use leasehold_core::BootTime;
use tokio::time::{sleep, timeout};

use super::{Connecting, Link, State, Timed};
use crate::backend::{Backend, Connection as _, Key};
use crate::error::Result;

/// A request may have to open a further connection, which takes this many round trips.
const ROUND_TRIPS: u32 = 6;

/// The read on a new connection. All overdue requests share it, and it ends with the last of them.
pub(super) type Probe<C> = WeakShared<BoxFuture<'static, Finding<C>>>;

/// What a probe has found.
pub(super) enum Finding<C> {
    /// This connection works.
    Answered(Arc<C>),
    /// The database can be reached or ruled out quickly, so it is not merely slow.
    Refused,
    Silent,
}

impl<C> Clone for Finding<C> {
    fn clone(&self) -> Self {
        match self {
            Self::Answered(connection) => Self::Answered(connection.clone()),
            Self::Refused => Self::Refused,
            Self::Silent => Self::Silent,
        }
    }
}

impl<B: Backend> Link<B> {
    /// Waits until a request is to be given up, and replaces its connection if that is silent. Returns the time waited.
    pub(super) async fn give_up(
        self: &Arc<Self>,
        connecting: &Connecting<B::Connection>,
        sent: BootTime,
    ) -> Duration {
        let limit = self.limit();
        sleep(limit).await;
        if let Some(left) = self.profile.patience.checked_sub(limit) {
            _ = timeout(left, self.until_overtaken(connecting, sent)).await;
        }
        let is_silent = self.state().answered.as_ref().is_none_or(|newest| newest.received <= sent);
        if is_silent && self.discard(connecting) {
            self.state().timeouts += 1;
        }
        if self.profile.patience > limit { self.clock.now().since(sent) } else { limit }
    }

    /// Waits on for the response to a request that has been given up, for as long as any timeout can grow.
    pub(super) fn listen_for_late<T: Send + 'static>(
        self: &Arc<Self>,
        sent: BootTime,
        response: BoxFuture<'static, Result<T>>,
    ) {
        if self.profile.patience.is_zero() {
            return;
        }
        let left = sent.after(self.profile.timeout * 4).since(self.clock.now());
        let link = Arc::downgrade(self);
        tokio::spawn(async move {
            if let (Ok(Ok(_)), Some(link)) = (timeout(left, response).await, link.upgrade()) {
                link.note_if_late(sent, link.clock.now());
            }
        });
    }

    pub(super) fn note_if_late(&self, sent: BootTime, received: BootTime) {
        if received.since(sent) > self.profile.timeout {
            self.state().late = Some(Timed { value: (), sent, received });
        }
    }

    /// Returns the duration of the last late response, if that was recent.
    pub(super) fn late_round_trip(&self, state: &State<B::Connection>) -> Duration {
        let is_recent = |late: &&Timed<()>| self.clock.now().since(late.received) < self.profile.patience;
        state.late.as_ref().filter(is_recent).map_or(Duration::ZERO, |late| late.received.since(late.sent))
    }

    /// Returns the timeout of a request. It grows with the round trip, and after timeouts and late responses.
    fn limit(&self) -> Duration {
        let state = self.state();
        let usual =
            self.profile.timeout.max(state.round_trip * ROUND_TRIPS).max(self.late_round_trip(&state) * 2);
        (usual * (1 << state.timeouts.min(2))).min(self.profile.timeout * 4)
    }

    async fn until_overtaken(self: &Arc<Self>, connecting: &Connecting<B::Connection>, sent: BootTime) {
        let mut finding = Finding::Silent;
        loop {
            if let Some(took) = self.later_round_trip(sent) {
                sleep(sent.after(took * ROUND_TRIPS).since(self.clock.now())).await;
                return;
            }
            match finding {
                Finding::Answered(connection) => {
                    self.replace(connecting, connection);
                    return;
                }
                Finding::Refused => return,
                Finding::Silent => finding = self.probe().await,
            }
        }
    }

    /// Returns the duration of a request that was sent after `sent`, if one has had a response.
    fn later_round_trip(&self, sent: BootTime) -> Option<Duration> {
        let state = self.state();
        let later = state.answered.as_ref().filter(|newest| newest.sent > sent)?;
        Some(later.received.since(later.sent))
    }

    fn replace(&self, old: &Connecting<B::Connection>, new: Arc<B::Connection>) {
        if let Some(current) = self.state().connection.as_mut().filter(|current| current.ptr_eq(old)) {
            *current = std::future::ready(Ok(new)).boxed().shared();
        }
    }

    fn probe(self: &Arc<Self>) -> Shared<BoxFuture<'static, Finding<B::Connection>>> {
        let mut state = self.state();
        let running = state.probe.as_ref().and_then(WeakShared::upgrade);
        if let Some(probe) = running.filter(|probe| probe.peek().is_none()) {
            return probe;
        }
        let probe = self.clone().read_on_new_connection().boxed().shared();
        state.probe = probe.downgrade();
        probe
    }

    async fn read_on_new_connection(self: Arc<Self>) -> Finding<B::Connection> {
        let start = self.clock.now();
        let read = async {
            let connection = self.backend.connect().await?;
            connection.read(&Key::probe(), true).await.map(|_| Arc::new(connection))
        };
        match timeout(self.limit(), read).await {
            Ok(Ok(connection)) => Finding::Answered(connection),
            Ok(Err(_)) if self.clock.now().since(start) < self.profile.timeout => Finding::Refused,
            Ok(Err(_)) | Err(_) => {
                self.state().timeouts += 1;
                Finding::Silent
            }
        }
    }
}
