//! A lease's status, for polling and for listeners. The notification channels are created only on demand.

use std::sync::{Mutex, MutexGuard};

use leasehold_core::LostReason;
use leasehold_core::poison::IgnorePoison as _;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::engine::panics;

/// The state of a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum LeaseState {
    /// The lease is valid.
    Held,
    /// The lease is still valid but may be lost soon, for example because renewals are failing. Wind the work
    /// down.
    Endangered,
    /// The lease has ended, permanently.
    Lost,
}

/// A lease's status, as its listeners see it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Status {
    pub(crate) state: LeaseState,
    pub(crate) reason: Option<LostReason>,
    /// A sequence number. Renewals increment it too, so they notify listeners.
    sequence: u64,
}

/// Holds a lease's status and its listeners.
#[derive(Debug)]
pub(crate) struct StatusCell(Mutex<Inner>);

#[derive(Debug)]
struct Inner {
    status: Status,
    listeners: Option<Box<Listeners>>,
}

#[derive(Debug, Clone, Default)]
struct Listeners {
    changes: Option<watch::Sender<Status>>,
    cancelled: Option<CancellationToken>,
}

/// A status change that is recorded but not yet sent to the listeners.
#[must_use = "listeners are not notified until this is sent"]
pub(crate) struct PendingNotification {
    status: Status,
    listeners: Listeners,
}

impl StatusCell {
    /// Creates the status of a lost lease.
    pub(crate) fn lost(reason: LostReason) -> Self {
        let status = Status { state: LeaseState::Lost, reason: Some(reason), sequence: 0 };
        Self(Mutex::new(Inner { status, listeners: None }))
    }

    pub(crate) fn new() -> Self {
        let status = Status { state: LeaseState::Held, reason: None, sequence: 0 };
        Self(Mutex::new(Inner { status, listeners: None }))
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().ignore_poison()
    }

    pub(crate) fn read(&self) -> Status {
        self.lock().status
    }

    /// Applies `change` if it returns `true`, and returns the notification. The caller sends it after
    /// releasing its own locks, because a woken task may run inline.
    pub(crate) fn write(&self, change: impl FnOnce(&mut Status) -> bool) -> Option<PendingNotification> {
        let mut inner = self.lock();
        let mut status = inner.status;
        if !change(&mut status) {
            return None;
        }
        status.sequence += 1;
        inner.status = status;
        Some(PendingNotification {
            status,
            listeners: inner.listeners.as_deref().cloned().unwrap_or_default(),
        })
    }

    pub(crate) fn listen(&self) -> watch::Receiver<Status> {
        let mut inner = self.lock();
        let status = inner.status;
        inner
            .listeners
            .get_or_insert_default()
            .changes
            .get_or_insert_with(|| watch::Sender::new(status))
            .subscribe()
    }

    /// Returns a token that is cancelled when the lease is lost.
    pub(crate) fn cancelled(&self) -> CancellationToken {
        let mut inner = self.lock();
        let ended = inner.status.reason.is_some();
        let token = inner.listeners.get_or_insert_default().cancelled.get_or_insert_default().clone();
        drop(inner);
        if ended {
            token.cancel();
        }
        token
    }
}

impl PendingNotification {
    pub(crate) fn send(self) {
        let Self { status, listeners: Listeners { changes, cancelled } } = self;
        if let Some(changes) = changes {
            let update = |seen: &mut Status| {
                // Concurrent writers may send their notifications out of order.
                let newer = status.sequence > seen.sequence;
                if newer {
                    *seen = status;
                }
                newer
            };
            panics::contain(|| changes.send_if_modified(update));
        }
        if let Some(token) = cancelled.filter(|_| status.reason.is_some()) {
            panics::contain(|| token.cancel());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lose(status: &mut Status) -> bool {
        status.state = LeaseState::Lost;
        status.reason = Some(LostReason::Expired);
        true
    }

    #[test]
    fn late_listener_sees_the_current_status_and_no_stale_update() {
        let status_cell = StatusCell::new();
        let renewed = status_cell.write(|_| true).unwrap();
        let mut listener = status_cell.listen();
        status_cell.write(lose).unwrap().send();
        assert!(listener.has_changed().unwrap());
        assert_eq!(listener.borrow_and_update().state, LeaseState::Lost);
        renewed.send();
        assert!(!listener.has_changed().unwrap());
        assert!(status_cell.cancelled().is_cancelled());
        assert!(status_cell.write(|_| false).is_none());
    }
}
