//! Renewals: a write proves that the lease's node exists, and gives a lower bound on the session's remaining
//! time.

use std::time::Duration;

use leasehold_core::{
    BootTime, LockDelay, Op, Renew, Renewal, Result as StoreResult, StoreErrorKind, TOMBSTONE_TTL, Tenure,
    Verdict, admit, fault,
};
use zookeeper_client::Error;

use crate::fail::{Fail, Result};
use crate::holds::{Granted, Hold, Node};
use crate::line::token_of;
use crate::session::Session;
use crate::store::ZooKeeperStore;
use crate::value::Value;

/// How many times a takeover is retried when the node moves concurrently.
const ROUNDS: usize = 8;

impl ZooKeeperStore {
    pub(crate) async fn renew_one(&self, renew: &Renew) -> StoreResult<Renewal> {
        let Renew { claim, .. } = renew;
        let renewed = self.prolong(renew).await.map_err(self.failed(Op::Renew, Some(&claim.name)))?;
        match renewed {
            Some(ttl) => Ok(Renewal::Kept { ttl, server_time: None }),
            None => Ok(Renewal::Lost),
        }
    }

    /// Renews a lease and returns its new TTL, or `None` if it is lost.
    async fn prolong(&self, renew: &Renew) -> Result<Option<Duration>> {
        let Renew { claim, tenure, .. } = renew;
        let asked = self.0.clock.now();
        let (session, node, granted) = match self.0.holds.get(claim.id) {
            Some(Hold { session, node: Some(node), granted: Some(granted), .. }) => (session, node, granted),
            // A waiter has no lease to renew.
            Some(_) => return Ok(None),
            None => return self.take_over(renew, asked, None).await,
        };
        if node.token != tenure.token {
            return Ok(None);
        }
        if session.has_ended() {
            return self.lost_unless_elsewhere(renew, asked, &session).await;
        }
        if !claim.aftermath.delay.is_zero() {
            self.leaves(&session, claim).await?;
        }
        let told = granted.tenure == tenure.count && granted.note == tenure.note;
        let stands = if fault!("zookeeper_renewed_by_reading") {
            session.ask(session.client().check_stat(&node.path)).await?.is_some()
        } else if told {
            self.stands(&session, &node.path).await?
        } else {
            // Update the node's data, which also proves that the node exists.
            let Tenure { count, token: _, note } = tenure;
            let token = Some(node.token);
            let value = Value { tenure: *count, token, note: note.clone(), ..Value::of(claim, &session) };
            self.write(&session, &node, &value).await?
        };
        if !stands && !fault!("zookeeper_renews_what_is_gone") {
            return self.lost_unless_elsewhere(renew, asked, &session).await;
        }
        // `asked` is slightly before the write was sent, so using it is conservative.
        let ttl = session.lives(asked, asked);
        if ttl.is_zero() {
            return Err(Fail::out_of_time());
        }
        let (tenure, note) = (tenure.count, tenure.note.clone());
        let kept = self.0.holds.grant(claim.id, Granted { until: asked.after(ttl), tenure, note });
        Ok(kept.then_some(ttl))
    }

    async fn write(&self, session: &Session, node: &Node, value: &Value) -> Result<bool> {
        match session.try_ask(session.client().set_data(&node.path, &value.to_bytes(), None)).await? {
            Ok(_) => Ok(true),
            Err(Error::NoNode) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Handles a lease whose node is gone. Either its session expired, or another process took it over by
    /// renewing it, as a guard does while its run is stopped. In the second case, takes it back.
    async fn lost_unless_elsewhere(
        &self,
        renew: &Renew,
        asked: BootTime,
        old: &Session,
    ) -> Result<Option<Duration>> {
        let Renew { claim, .. } = renew;
        let taken = self.take_over(renew, asked, Some(old.number())).await?;
        if taken.is_none() {
            self.0.holds.end(claim.id, self.0.clock.now(), claim.ttl + TOMBSTONE_TTL);
        }
        Ok(taken)
    }

    /// Renews a lease that belongs to another session, by atomically moving its node to this client's
    /// session. The lease keeps its position and token, and the lock is never free in between. A node of
    /// session `never` is not taken over, because it must end with that session.
    async fn take_over(
        &self,
        renew: &Renew,
        asked: BootTime,
        never: Option<i64>,
    ) -> Result<Option<Duration>> {
        let Renew { claim, tenure, .. } = renew;
        let session = self.0.sessions.of(claim.id, claim.ttl).await?;
        let line = self.0.paths.line(&claim.name);
        for _ in 0..ROUNDS {
            let view = self.look_surely(&session, &claim.name).await?;
            let Some(place) = view.place_of(claim.id) else { return Ok(None) };
            let member = &view.members[place];
            if admit(&view.shares(place), member.share) != Verdict::Admit {
                return Ok(None);
            }
            let path = format!("{line}/{}", member.node);
            let Some((data, stat)) = session.read(&path).await? else { continue };
            let Some(value) = Value::parse(&data) else { return Ok(None) };
            let first = token_of(Some(&value), &stat)?;
            if (first != tenure.token && !fault!("zookeeper_takes_over_whatever"))
                || never == Some(stat.ephemeral_owner)
            {
                return Ok(None);
            }
            let (count, note) = (tenure.count, tenure.note.clone());
            let kept = Some(first).filter(|_| !fault!("zookeeper_token_of_the_new_node"));
            let ttl = session.effective_ttl(claim.ttl);
            let value = Value { tenure: count, token: kept, ttl, note: note.clone(), ..value };
            let sent = self.0.clock.now();
            // The node has moved again or is gone.
            let Some(next) = self.go_over(&session, &path, &value).await? else { continue };
            let ttl = session.lives(sent, asked);
            if ttl.is_zero() {
                return Err(Fail::out_of_time());
            }
            let node = Node { path: next, token: first };
            let granted = Granted { until: asked.after(ttl), tenure: count, note };
            let hold = Hold::new(session.clone(), line, member.share, asked);
            let leaves = claim.aftermath != LockDelay::NONE;
            let hold = Hold { node: Some(node), granted: Some(granted), sent: true, leaves, ..hold };
            self.0.holds.adopt(claim.id, hold);
            self.watch_over();
            return Ok(Some(ttl));
        }
        Err(Fail::new(StoreErrorKind::Unavailable, "the queue changed on every attempt").unknown())
    }
}
