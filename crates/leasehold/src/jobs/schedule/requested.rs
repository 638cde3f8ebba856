//! The firings of one job that `leasehold trigger` has asked for. Each has a loop of its own, beside that of the schedule.

use std::pin::pin;
use std::sync::Arc;

use futures_util::future::{Either, select, select_all};
use leasehold_core::Result;
use tokio_util::sync::CancellationToken;

use super::firing::Firing;
use super::firing_loop::{FiringLoop, Shared};
use super::inbox::{Inbox, OpenOrder, Recipient};
use crate::jobs::decide::scheduler::step::Event;

pub(super) struct Requested {
    shared: Shared,
    recipient: Arc<Recipient>,
    /// With the ids of their requests.
    loops: Vec<(String, FiringLoop)>,
    _inbox: Arc<Inbox>,
}

impl Requested {
    /// Takes requests until `stop` is cancelled.
    pub(super) fn new(shared: Shared, stop: CancellationToken) -> Self {
        let recipient = Arc::new(Recipient::new(shared.line.clone(), shared.reporter.clone(), stop));
        let _inbox = Inbox::join(&shared.client, &recipient);
        Self { shared, recipient, loops: Vec::new(), _inbox }
    }

    /// Waits until a try for a request is worthwhile. It is cancel safe.
    pub(super) async fn next_firing(&mut self) -> Result<Firing> {
        loop {
            self.update_loops();
            let changed = pin!(self.recipient.changed.notified());
            if self.loops.is_empty() {
                changed.await;
                continue;
            }
            let tries = self.loops.iter_mut().map(|(_, firing_loop)| Box::pin(firing_loop.next_try()));
            if let Either::Left(((offered, _, _), _)) = select(select_all(tries), changed).await
                && let Some(firing) = offered?
            {
                return Ok(firing);
            }
        }
    }

    /// Returns each loop with the id of its request.
    pub(super) fn loops(&mut self) -> impl Iterator<Item = (&str, &mut FiringLoop)> {
        self.loops.iter_mut().map(|(id, firing_loop)| (id.as_str(), firing_loop))
    }

    fn update_loops(&mut self) {
        let mut orders = self.recipient.orders();
        orders.retain(|open| !self.shared.progress.position().has_finished_request(&open.order.trigger.id));
        self.loops.retain(|(id, _)| orders.iter().any(|open| open.order.trigger.id == *id));
        for OpenOrder { order, until } in orders {
            if self.loops.iter().all(|(id, _)| *id != order.trigger.id) {
                let id = order.trigger.id.clone();
                let mut firing_loop = FiringLoop::new(self.shared.clone());
                firing_loop.tell(Event::Triggered { trigger: order.trigger, window: order.at..until });
                self.loops.push((id, firing_loop));
            }
        }
    }
}
