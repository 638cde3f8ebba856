//! The table of a store's open sessions. It bounds their number, and closes those that are not in use.
//!
//! By default, a server accepts 60 connections from one host, for all of its processes together.

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, ClaimId};
use tokio::task::JoinHandle;

use crate::conn::Session;
use crate::conn::protocol::SessionState;
use crate::conn::purpose::{Purpose, rounded_up};

/// The number of shared sessions beyond which TTLs are rounded up.
const MAX_EXACT: usize = 8;
/// How long the session that was used last stays open without use.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long any other does.
const SPARE_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct PooledSession {
    pub(super) session: Arc<Session>,
    /// Sends the heartbeats.
    pub(super) task: JoinHandle<()>,
    pub(super) last_used: BootTime,
}

/// It is locked while its session is being opened, so that concurrent callers share that session.
pub(super) type Slot = Arc<tokio::sync::Mutex<Option<PooledSession>>>;

#[derive(Default)]
pub(super) struct Slots(Mutex<HashMap<Purpose, Slot>>);

impl Slots {
    /// Returns the slot to use for a purpose, and the purpose that it really has.
    pub(super) fn slot(&self, purpose: Purpose) -> (Purpose, Slot) {
        let mut slots = self.lock();
        let shared = || slots.keys().filter(|purpose| matches!(purpose, Purpose::Shared(_))).count();
        let purpose = match purpose {
            Purpose::Shared(ttl) if !slots.contains_key(&purpose) && shared() >= MAX_EXACT => {
                Purpose::Shared(rounded_up(ttl))
            }
            purpose => purpose,
        };
        (purpose, slots.entry(purpose).or_default().clone())
    }

    pub(super) fn has(&self, purpose: Purpose) -> bool {
        self.lock().contains_key(&purpose)
    }

    /// Returns a connected session whose purpose `fits`, and counts that as a use. It prefers one that is in use anyway,
    /// so that the others can close, and then one that is not the waiters'.
    pub(super) fn connected(&self, now: BootTime, fits: impl Fn(&Purpose) -> bool) -> Option<Arc<Session>> {
        let slots = self.lock();
        let fitting = slots.iter().filter(|(purpose, _)| fits(purpose));
        let mut guards: Vec<_> = fitting.filter_map(|(_, slot)| slot.try_lock().ok()).collect();
        let best = guards
            .iter_mut()
            .filter_map(|guard| guard.as_mut())
            .filter(|pooled| pooled.session.client.state() == SessionState::Connected)
            .filter(|pooled| !pooled.session.has_ended())
            .max_by_key(|pooled| (pooled.is_in_use(), !pooled.session.waiters_only, pooled.last_used))?;
        best.last_used = now;
        Some(best.session.clone())
    }

    /// Closes the dedicated session of a claim, if it has one.
    pub(super) fn close_dedicated(&self, id: ClaimId) {
        self.lock().retain(|purpose, slot| {
            let is_dedicated = matches!(purpose, Purpose::Dedicated(owner, _) if *owner == id);
            if is_dedicated && let Ok(mut guard) = slot.try_lock() {
                PooledSession::close_in(&mut guard);
            }
            !is_dedicated
        });
    }

    pub(super) fn close_all(&self) {
        self.close_if(|_, _| true);
        self.lock().clear();
    }

    /// Closes the sessions that have not been used for a while, and leaves shortened ones to their claims.
    pub(super) fn close_idle(&self, now: BootTime) {
        let mut latest = BootTime::default();
        self.close_if(|_, pooled| {
            if pooled.is_in_use() {
                pooled.last_used = now;
            }
            latest = latest.max(pooled.last_used);
            pooled.session.client.is_shortened()
        });
        self.close_if(|_, pooled| {
            now.since(pooled.last_used)
                > if pooled.last_used == latest { IDLE_TIMEOUT } else { SPARE_TIMEOUT }
        });
    }

    /// Frees a connection on a full server: those of the unused sessions, or else that of the waiters. They lose their
    /// positions, but none could take its lock without another session. Returns whether there was one.
    pub(super) fn make_room(&self) -> bool {
        self.close_if(|_, pooled| !pooled.is_in_use())
            || self.close_if(|purpose, pooled| {
                if *purpose == Purpose::Waiting {
                    pooled.session.client.disconnect();
                }
                *purpose == Purpose::Waiting
            })
    }

    /// Closes the chosen sessions, and drops the empty slots. Returns whether it closed any.
    fn close_if(&self, mut chosen: impl FnMut(&Purpose, &mut PooledSession) -> bool) -> bool {
        let mut any = false;
        self.lock().retain(|purpose, slot| {
            let Ok(mut guard) = slot.try_lock() else { return true };
            if guard.as_mut().is_some_and(|pooled| chosen(purpose, pooled)) {
                PooledSession::close_in(&mut guard);
                any = true;
            }
            guard.is_some() || Arc::strong_count(slot) > 1
        });
        any
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Purpose, Slot>> {
        self.0.lock().ignore_poison()
    }
}

impl PooledSession {
    /// Returns whether a claim or a request has the session. The slot and the heartbeat task have it too.
    fn is_in_use(&self) -> bool {
        Arc::strong_count(&self.session) > 2
    }

    pub(super) fn close_in(slot: &mut Option<Self>) {
        if let Some(Self { session, task, last_used: _ }) = slot.take() {
            task.abort();
            session.ended.store(true, Ordering::Release);
            session.end.send_replace(true);
        }
    }
}
