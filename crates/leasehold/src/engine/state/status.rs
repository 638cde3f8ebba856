//! A lease's status, for polling and for listeners. The notification channels are created only on demand.

use std::sync::{Mutex, MutexGuard, PoisonError};

use leasehold_core::LostReason;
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
pub(crate) struct News {
    pub(crate) state: LeaseState,
    pub(crate) reason: Option<LostReason>,
    /// A sequence number. Renewals increment it too, so they notify listeners.
    number: u64,
}

/// Holds a lease's status and its listeners.
#[derive(Debug)]
pub(crate) struct Board(Mutex<Inner>);

#[derive(Debug)]
struct Inner {
    news: News,
    listeners: Option<watch::Sender<News>>,
    cancelled: Option<CancellationToken>,
}

/// A status change that is recorded but not yet sent to the listeners.
#[must_use = "listeners are not notified until this is sent"]
pub(crate) struct Untold {
    news: News,
    listeners: Option<watch::Sender<News>>,
    cancelled: Option<CancellationToken>,
}

impl Board {
    /// Creates the status of a lost lease.
    pub(crate) fn lost(reason: LostReason) -> Self {
        let news = News { state: LeaseState::Lost, reason: Some(reason), number: 0 };
        Self(Mutex::new(Inner { news, listeners: None, cancelled: None }))
    }

    pub(crate) fn new() -> Self {
        let news = News { state: LeaseState::Held, reason: None, number: 0 };
        Self(Mutex::new(Inner { news, listeners: None, cancelled: None }))
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn read(&self) -> News {
        self.lock().news
    }

    /// Applies `change` if it returns `true`, and returns the notification. The caller sends it after
    /// releasing its own locks, because a woken task may run inline.
    pub(crate) fn write(&self, change: impl FnOnce(&mut News) -> bool) -> Option<Untold> {
        let mut inner = self.lock();
        let mut news = inner.news;
        if !change(&mut news) {
            return None;
        }
        news.number += 1;
        inner.news = news;
        let cancelled = inner.cancelled.clone().filter(|_| news.reason.is_some());
        Some(Untold { news, listeners: inner.listeners.clone(), cancelled })
    }

    pub(crate) fn listen(&self) -> watch::Receiver<News> {
        let mut inner = self.lock();
        let news = inner.news;
        inner.listeners.get_or_insert_with(|| watch::Sender::new(news)).subscribe()
    }

    /// Returns a token that is cancelled when the lease is lost.
    pub(crate) fn cancelled(&self) -> CancellationToken {
        let mut inner = self.lock();
        let over = inner.news.reason.is_some();
        let token = inner.cancelled.get_or_insert_default().clone();
        drop(inner);
        if over {
            token.cancel();
        }
        token
    }
}

impl Untold {
    pub(crate) fn tell(self) {
        let Self { news, listeners, cancelled } = self;
        if let Some(listeners) = listeners {
            let update = |seen: &mut News| {
                // Concurrent writers may send their notifications out of order.
                let newer = news.number > seen.number;
                if newer {
                    *seen = news;
                }
                newer
            };
            panics::contain(|| listeners.send_if_modified(update));
        }
        if let Some(token) = cancelled {
            panics::contain(|| token.cancel());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lose(news: &mut News) -> bool {
        (news.state, news.reason) = (LeaseState::Lost, Some(LostReason::Expired));
        true
    }

    #[test]
    fn who_listens_late_hears_what_stands_and_no_older_news_after_newer() {
        let board = Board::new();
        let renewed = board.write(|_| true).unwrap();
        let mut listener = board.listen();
        board.write(lose).unwrap().tell();
        assert!(listener.has_changed().unwrap());
        assert_eq!(listener.borrow_and_update().state, LeaseState::Lost);
        renewed.tell();
        assert!(!listener.has_changed().unwrap());
        assert!(board.cancelled().is_cancelled());
        assert!(board.write(|_| false).is_none());
    }
}
