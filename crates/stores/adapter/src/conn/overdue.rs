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
    /// This connection works. Opening it and reading has taken this long.
    Answered(Arc<C>, Duration),
    /// The database can be reached or ruled out quickly, so it is not merely slow.
    Refused,
}

impl<C> Clone for Finding<C> {
    fn clone(&self) -> Self {
        match self {
            Self::Answered(connection, took) => Self::Answered(connection.clone(), *took),
            Self::Refused => Self::Refused,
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
        let mut probe = None;
        let mut finding = None;
        loop {
            if let Some(took) = self.later_round_trip(sent) {
                sleep(sent.after(took * ROUND_TRIPS).since(self.clock.now())).await;
                return;
            }
            match finding {
                Some(Finding::Answered(connection, took)) => {
                    // The probe may have begun for an earlier request, so this one gets as much time as it has had.
                    sleep(sent.after(self.profile.timeout + took).since(self.clock.now())).await;
                    self.replace(connecting, connection);
                    return;
                }
                Some(Finding::Refused) => return,
                None => finding = timeout(self.limit(), probe.get_or_insert_with(|| self.probe())).await.ok(),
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
        let probe = self.clone().try_new_connections().boxed().shared();
        state.probe = probe.downgrade();
        probe
    }

    /// The first connection may only be slow to log in, so it goes on while others are tried, one for each timeout.
    async fn try_new_connections(self: Arc<Self>) -> Finding<B::Connection> {
        let others = async {
            sleep(self.limit()).await;
            loop {
                self.state().timeouts += 1;
                if let Ok(Some(finding)) = timeout(self.limit(), self.read_on_new_connection()).await {
                    return finding;
                }
            }
        };
        tokio::select! {
            biased;
            Some(finding) = self.read_on_new_connection() => finding,
            finding = others => finding,
        }
    }

    /// Returns `None` after a slow failure, which does not tell a dead connection from a slow database.
    async fn read_on_new_connection(&self) -> Option<Finding<B::Connection>> {
        let start = self.clock.now();
        let read = async {
            let connection = self.backend.connect().await?;
            connection.read(&Key::probe(), true).await.map(|_| Arc::new(connection))
        };
        let result = read.await;
        let took = self.clock.now().since(start);
        match result {
            Ok(connection) => Some(Finding::Answered(connection, took)),
            Err(_) if took < self.profile.timeout => Some(Finding::Refused),
            Err(_) => None,
        }
    }
}
