//! How a node goes over from one session to another: in one step, in the same place, under the token that it has.
//!
//! A session's timeout is fixed when it is made, and a node lives as long as its session. A lease must live for its ttl, and
//! a place in line for a moment: whoever dies while it waits would hold up all behind it for its ttl. So who waits stands by
//! a session of its own that is as short as servers give it, and goes over to that of its ttl with the step that grants.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use leasehold_core::{BootTime, Claim, ClaimId, PLACE_LIFE, Turn, fault};
use zookeeper_client::{CreateMode, Error, MultiWriteError};

use crate::claims::Next;
use crate::fail::Result;
use crate::holds::{Hold, Node};
use crate::node::moved;
use crate::session::Session;
use crate::store::ZooKeeperStore;
use crate::value::Value;

/// After so many claims in a row that had to wait the next one is expected to.
const IN_A_ROW: usize = 2;

impl ZooKeeperStore {
    /// The session that makes the node of a claim. Who is expected to wait begins where he would go over to, which spares a
    /// write; if he need not wait after all, it costs one.
    pub(crate) async fn first_session(&self, claim: &Claim) -> Result<Arc<Session>> {
        let of_ttl = self.0.sessions.of(claim.id, claim.ttl).await?;
        let waits = claim.turn != Turn::Now && self.0.waited.load(Ordering::Relaxed) >= IN_A_ROW;
        let brief = waits.then(|| self.0.sessions.brief_at_hand()).flatten();
        Ok(brief.filter(|brief| brief.life < of_ttl.life).unwrap_or(of_ttl))
    }

    /// A node gives way to one of this session, in the same place, which is never free in between. `None` when it has gone.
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

    /// Who has to wait goes over to the session of those who wait. Says whether it still stands.
    ///
    /// Not with the first answer, which would then hang on a second connection: a wait of 50 ms would end before anybody
    /// knew that there is something to wait for.
    pub(crate) async fn step_back(&self, id: ClaimId) -> Result<bool> {
        let Some(Hold { session: from, node: Some(node), value: Some(value), granted: None, .. }) =
            self.0.holds.get(id)
        else {
            return Ok(true);
        };
        if from.brief || from.life <= PLACE_LIFE || fault!("zookeeper_waits_by_its_lease") {
            return Ok(true);
        }
        // Where there is no room for another connection, it waits by the one that it has.
        let Ok(to) = self.0.sessions.brief().await else { return Ok(true) };
        // Servers may give nothing so short.
        Ok(to.life >= from.life || self.shift(id, value, &from, &node, &to).await?.is_some())
    }

    /// Who waited, and whose turn has come, goes over to the session of its ttl. This is a write, so a server that is behind
    /// grants nothing by it: the node may have gone, and the next in line hold already.
    pub(crate) async fn step_up(
        &self,
        claim: &Claim,
        from: &Arc<Session>,
        node: &Node,
        asked: BootTime,
    ) -> Result<Next> {
        let to = self.0.sessions.of(claim.id, claim.ttl).await?;
        match self.shift(claim.id, Value::of(claim), from, node, &to).await? {
            Some((node, sent)) => self.granted(claim, &to, node, sent, asked).await,
            None => self.again(claim),
        }
    }

    /// Its node goes over. `None` when it has gone, or was given up. Tells when that was sent.
    async fn shift(
        &self,
        id: ClaimId,
        value: Value,
        from: &Arc<Session>,
        node: &Node,
        to: &Arc<Session>,
    ) -> Result<Option<(Node, BootTime)>> {
        // Before it may happen: an answer that is lost is looked for over the session that was asked, which answers in order.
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
