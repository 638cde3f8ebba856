//! Moves a node to another session atomically, keeping its queue position and token.
//!
//! A session's timeout is fixed at creation, and an ephemeral node lives as long as its session. A lease
//! needs its full TTL, but a dead waiter with that timeout would block the queue for just as long. Waiters
//! therefore use a separate, short session, and move to the session for their TTL in the operation that
//! grants the lock.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use leasehold_core::{BootTime, Claim, ClaimId, QueuePolicy, WAITER_TTL, fault};
use zookeeper_client::{CreateMode, Error, MultiWriteError};

use crate::claims::Next;
use crate::fail::Result;
use crate::holds::{Hold, Node};
use crate::node::moved;
use crate::session::Session;
use crate::store::ZooKeeperStore;
use crate::value::Value;

/// After this many consecutive claims had to wait, the next one is expected to wait too.
const IN_A_ROW: usize = 2;

impl ZooKeeperStore {
    /// Returns the session in which to create a claim's node. A claim that is expected to wait starts in the
    /// waiter session, which saves a write if it does wait and costs one if it does not.
    pub(crate) async fn first_session(&self, claim: &Claim) -> Result<Arc<Session>> {
        let of_ttl = self.0.sessions.of(claim.id, claim.ttl).await?;
        let waits = claim.turn != QueuePolicy::Now && self.0.waited.load(Ordering::Relaxed) >= IN_A_ROW;
        let slow = self.0.slow_link.load(Ordering::Relaxed);
        let brief = (waits && !slow).then(|| self.0.sessions.brief_at_hand()).flatten();
        Ok(brief.filter(|brief| brief.life < of_ttl.life).unwrap_or(of_ttl))
    }

    /// Atomically replaces a node with one in `session` at the same position. Returns the new path, or `None`
    /// if the node is gone.
    pub(crate) async fn go_over(
        &self,
        session: &Session,
        path: &str,
        value: &Value,
    ) -> Result<Option<String>> {
        let Some(next) = moved(path) else { return Ok(None) };
        let mut step = session.client().new_multi_writer();
        if fault!("zookeeper_takes_over_apart") {
            self.take_away(session, path).await?;
        } else {
            step.add_delete(path, None)?;
        }
        let ephemeral = CreateMode::Ephemeral.with_acls(session.acls());
        step.add_create(&next, &value.to_bytes(), &ephemeral)?;
        match session.try_ask(step.commit()).await? {
            Ok(_) => Ok(Some(next)),
            Err(MultiWriteError::OperationFailed { source: Error::NoNode, .. }) => Ok(None),
            Err(
                MultiWriteError::OperationFailed { source, .. } | MultiWriteError::RequestFailed { source },
            ) => Err(source.into()),
        }
    }

    /// Moves a waiter to the waiter session. Returns whether it is still in the queue.
    ///
    /// This is not part of the first claim request, whose response would otherwise depend on opening a second
    /// connection. A 50 ms wait could then time out before the caller learned that the lock is busy.
    pub(crate) async fn step_back(&self, id: ClaimId) -> Result<bool> {
        let Some(Hold { session: from, node: Some(node), value: Some(value), granted: None, .. }) =
            self.0.holds.get(id)
        else {
            return Ok(true);
        };
        // A short session would time out between two round trips of a slow link.
        let slow = self.0.slow_link.load(Ordering::Relaxed);
        if slow || from.brief || from.life <= WAITER_TTL || fault!("zookeeper_waits_by_its_lease") {
            return Ok(true);
        }
        // If another connection cannot be opened, wait in the current session.
        let Ok(to) = self.0.sessions.brief().await else { return Ok(true) };
        // The servers' minimum session timeout may make the waiter session no shorter.
        Ok(to.life >= from.life || self.shift(id, value, &from, &node, &to).await?.is_some())
    }

    /// Grants the lock to a waiter by moving its node to the session for its TTL. The move is a write, so a
    /// lagging server cannot grant the lock after the node is gone and the next waiter holds it.
    pub(crate) async fn step_up(
        &self,
        claim: &Claim,
        from: &Arc<Session>,
        node: &Node,
        asked: BootTime,
    ) -> Result<Next> {
        let to = self.0.sessions.of(claim.id, claim.ttl).await?;
        match self.shift(claim.id, Value::of(claim, &to), from, node, &to).await? {
            Some((node, sent)) => self.granted(claim, &to, node, sent, asked).await,
            None => self.again(claim),
        }
    }

    /// Moves a claim's node. Returns the new node and the time the request was sent, or `None` if the node is
    /// gone or the claim was abandoned.
    async fn shift(
        &self,
        id: ClaimId,
        value: Value,
        from: &Arc<Session>,
        node: &Node,
        to: &Arc<Session>,
    ) -> Result<Option<(Node, BootTime)>> {
        // Record the move before sending it. After a lost response, the node is looked up through the target
        // session, which processes requests in order.
        let leaves = self.0.holds.change(id, |hold| {
            (hold.session, hold.from) = (to.clone(), Some(from.clone()));
            (hold.node, hold.sent) = (None, true);
        });
        if !leaves {
            return Ok(None);
        }
        let value = Value { token: Some(node.token), ..value };
        let sent = self.0.clock.now();
        let Some(path) = self.go_over(to, &node.path, &value).await? else { return Ok(None) };
        let node = Node { path, token: node.token };
        let stands = self.0.holds.change(id, |hold| {
            (hold.node, hold.from) = (Some(node.clone()), None);
        });
        Ok(stands.then_some((node, sent)))
    }
}
