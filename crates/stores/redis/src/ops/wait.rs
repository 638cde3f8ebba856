//! Waits for a lock to change, using notifications, expiry timers and polling.

use std::time::Duration;

use leasehold_core::{ClaimId, Cursor, LockName, Op, Readiness, Result, Watch};

use super::Context;
use crate::error;
use crate::schema::claim::split_cursor;
use crate::schema::keys::Keys;
use crate::state::LockState;

/// The poll interval when no notification can be expected, as for observers and holders.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(250);

impl Context {
    /// Waits until the lock has changed in the way that the cursor describes.
    pub(crate) async fn wait(&self, name: &LockName, since: &Cursor) -> Result<()> {
        if let Some(Watch::Turn(id)) = Watch::parse(since)
            && let Some(until) = self.witnesses.held_back_until(id, self.clock.now())
        {
            self.clock.sleep_until(until).await;
            return Ok(());
        }
        let keys = self.keys(name)?;
        let to_error = self.error_for(Op::Wait, Some(name));
        if self.is_redisson() {
            return Box::pin(self.wait_for_hash(keys.plain(), since)).await.map_err(to_error);
        }
        let (since, sequence) = split_cursor(since);
        let done = match Watch::parse(&since) {
            Some(Watch::Turn(id)) => {
                let turn = self.await_turn(name, &keys, id, sequence);
                match self.foreign_polls.take(name, id) {
                    None => turn.await,
                    // The poll is the claim itself, because a read would find the key taken again by the time of the claim.
                    Some(due) => tokio::select! {
                        biased;
                        done = turn => done,
                        () = self.clock.sleep_until(due) => Ok(()),
                    },
                }
            }
            Some(Watch::Hold(id)) => {
                let is_lost = |lock_state: &LockState| {
                    lock_state.placeholder_lost
                        || lock_state.queue.readiness(lock_state.at.boot, Watch::Hold(id)) == Readiness::Ready
                };
                self.await_change(name, &keys, is_lost, Some(id)).await
            }
            Some(Watch::Any(_)) => Ok(()),
            None if since.as_bytes().first() == Some(&b'l') => {
                self.await_change(name, &keys, |lock_state| lock_state.cursor() != since, None).await
            }
            None => Ok(()),
        };
        done.map_err(to_error)
    }

    /// Waits until a claim may be admitted. Wakes on a notification, and polls when a blocking entry may have
    /// expired.
    async fn await_turn(
        &self,
        name: &LockName,
        keys: &Keys,
        id: ClaimId,
        sequence: Option<u64>,
    ) -> error::Result<()> {
        let Self { waiters, clock, .. } = self;
        let registered =
            waiters.notifications(id).filter(|notifications| Some(notifications.sequence) == sequence);
        let known = registered.is_some();
        let mut notifications = match registered {
            Some(notifications) => notifications,
            None => {
                // The cursor is stale or belongs to another client. Only the last client to submit a claim is
                // notified, so poll.
                waiters.register(id, clock.now(), None);
                match waiters.notifications(id) {
                    Some(notifications) => notifications,
                    None => return Ok(()),
                }
            }
        };
        let mut until = notifications.until.filter(|_| known);
        loop {
            if until.is_none() {
                let lock_state = self.read_state(name, keys).await?;
                if lock_state.placeholder_lost {
                    until = Some(self.deadline_after(lock_state.next_expiry().unwrap_or(POLL_INTERVAL)));
                } else {
                    match lock_state.queue.readiness(lock_state.at.boot, Watch::Turn(id)) {
                        Readiness::Ready if lock_state.foreign.is_none() || !is_queued(&lock_state, id) => {
                            return Ok(());
                        }
                        Readiness::NotBefore(expiry) => {
                            until = Some(self.deadline_after(expiry.since(lock_state.at.boot)))
                        }
                        Readiness::Ready | Readiness::NotYet => {}
                    }
                }
            }
            let unsubscribed = !known || !waiters.has_subscription(id);
            tokio::select! {
                () = notifications.next() => return Ok(()),
                () = async {
                    match until {
                        Some(until) => clock.sleep_until(until).await,
                        None => std::future::pending().await,
                    }
                } => {}
                () = tokio::time::sleep(POLL_INTERVAL), if unsubscribed || until.is_none() => {}
            }
            until = None;
        }
    }

    /// Polls until `is_done` returns true or claim `id` is notified. Not every change produces a notification.
    async fn await_change(
        &self,
        name: &LockName,
        keys: &Keys,
        is_done: impl Fn(&LockState) -> bool,
        id: Option<ClaimId>,
    ) -> error::Result<()> {
        let Self { waiters, clock, .. } = self;
        if let Some(id) = id.filter(|id| waiters.notifications(*id).is_none()) {
            waiters.register(id, clock.now(), None);
        }
        let mut notifications = id.and_then(|id| waiters.notifications(id));
        loop {
            let lock_state = self.read_state(name, keys).await?;
            if is_done(&lock_state) {
                return Ok(());
            }
            let expiry = lock_state.next_expiry().map(|left| self.deadline_after(left));
            tokio::select! {
                () = async {
                    match &mut notifications {
                        Some(notifications) => notifications.next().await,
                        None => std::future::pending().await,
                    }
                } => return Ok(()),
                () = tokio::time::sleep(POLL_INTERVAL) => {}
                () = async {
                    match expiry {
                        Some(expiry) => clock.sleep_until(expiry).await,
                        None => std::future::pending().await,
                    }
                } => {}
            }
        }
    }
}

/// Returns whether the claim has an unexpired entry in the queue.
fn is_queued(lock_state: &LockState, id: ClaimId) -> bool {
    lock_state.queue.members.iter().any(|entry| entry.id == id && entry.until > lock_state.at.boot)
}
