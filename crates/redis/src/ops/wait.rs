//! Waits for a lock to change, using notifications, expiry timers and polling.

use std::time::Duration;

use leasehold_core::{ClaimId, Cursor, LockName, Op, Readiness, Result, Watch};

use super::Context;
use crate::error;
use crate::schema::claim::split;
use crate::schema::keys::Keys;
use crate::state::Looked;

/// The poll interval when no notification can be expected, as for observers and holders.
const LOOK_EVERY: Duration = Duration::from_millis(250);

impl Context {
    /// Waits until the lock has changed in the way that the cursor describes.
    pub(crate) async fn wait(&self, name: &LockName, since: &Cursor) -> Result<()> {
        let keys = self.keys(name)?;
        let fails = self.failed(Op::Wait, Some(name));
        let (since, claimed) = split(since);
        let done = match Watch::parse(&since) {
            Some(Watch::Turn(id)) => self.await_turn(name, &keys, id, claimed).await,
            Some(Watch::Hold(id)) => {
                let gone = |looked: &Looked| {
                    looked.broken || looked.line.rule(looked.at.boot, Watch::Hold(id)) == Readiness::Ready
                };
                self.await_change(name, &keys, gone, Some(id)).await
            }
            Some(Watch::Any(_)) => Ok(()),
            None if since.as_bytes().first() == Some(&b'l') => {
                self.await_change(name, &keys, |looked| looked.cursor() != since, None).await
            }
            None => Ok(()),
        };
        done.map_err(fails)
    }

    /// Waits until a claim may be admitted. Wakes on a notification, and polls when a blocking entry may have
    /// expired.
    async fn await_turn(
        &self,
        name: &LockName,
        keys: &Keys,
        id: ClaimId,
        claimed: Option<u64>,
    ) -> error::Result<()> {
        let Self { wakes, clock, .. } = self;
        let registered = wakes.pushes(id).filter(|pushes| Some(pushes.claimed) == claimed);
        let known = registered.is_some();
        let mut pushes = match registered {
            Some(pushes) => pushes,
            None => {
                // The cursor is stale or belongs to another client. Only the last client to submit a claim is
                // notified, so poll.
                wakes.expect(id, clock.now(), None);
                match wakes.pushes(id) {
                    Some(pushes) => pushes,
                    None => return Ok(()),
                }
            }
        };
        let mut until = pushes.until.filter(|_| known);
        loop {
            if until.is_none() {
                let looked = self.look(name, keys).await?;
                if looked.broken {
                    until = Some(self.after(looked.next_lapse().unwrap_or(LOOK_EVERY)));
                } else {
                    match looked.line.rule(looked.at.boot, Watch::Turn(id)) {
                        Readiness::Ready if looked.foreign.is_none() || !stands(&looked, id) => return Ok(()),
                        Readiness::NotBefore(lapse) => until = Some(self.after(lapse.since(looked.at.boot))),
                        Readiness::Ready | Readiness::NotYet => {}
                    }
                }
            }
            let deaf = !known || !wakes.hears_of(id);
            tokio::select! {
                () = pushes.next() => return Ok(()),
                () = async {
                    match until {
                        Some(until) => clock.sleep_until(until).await,
                        None => std::future::pending().await,
                    }
                } => {}
                () = tokio::time::sleep(LOOK_EVERY), if deaf || until.is_none() => {}
            }
            until = None;
        }
    }

    /// Polls until `over` returns true or claim `id` is notified. Not every change produces a notification.
    async fn await_change(
        &self,
        name: &LockName,
        keys: &Keys,
        over: impl Fn(&Looked) -> bool,
        id: Option<ClaimId>,
    ) -> error::Result<()> {
        let Self { wakes, clock, .. } = self;
        if let Some(id) = id.filter(|id| wakes.pushes(*id).is_none()) {
            wakes.expect(id, clock.now(), None);
        }
        let mut pushes = id.and_then(|id| wakes.pushes(id));
        loop {
            let looked = self.look(name, keys).await?;
            if over(&looked) {
                return Ok(());
            }
            let lapse = looked.next_lapse().map(|left| self.after(left));
            tokio::select! {
                () = async {
                    match &mut pushes {
                        Some(pushes) => pushes.next().await,
                        None => std::future::pending().await,
                    }
                } => return Ok(()),
                () = tokio::time::sleep(LOOK_EVERY) => {}
                () = async {
                    match lapse {
                        Some(lapse) => clock.sleep_until(lapse).await,
                        None => std::future::pending().await,
                    }
                } => {}
            }
        }
    }
}

/// Returns whether the claim has an unexpired entry in the queue.
fn stands(looked: &Looked, id: ClaimId) -> bool {
    looked.line.members.iter().any(|member| member.id == id && member.until > looked.at.boot)
}
