//! Claims: create a node at the end of the queue, then apply the admission rule to the nodes ahead of it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::{Either, TryFutureExt as _, join5};
use leasehold_core::{
    BootTime, Claim, ClaimId, ClaimStatus, Grant, LockName, QueuePolicy, Rejection, State, StoreErrorKind,
    TOMBSTONE_TTL, Verdict, Watch, admit, fault,
};
use zookeeper_client::{CreateMode, Error, MultiWriteError};

use crate::fail::{Fail, Result};
use crate::holds::{Granted, Hold, Node};
use crate::line::{View, token, token_of};
use crate::node::{LONGEST_LINE, stem};
use crate::session::Session;
use crate::store::ZooKeeperStore;
use crate::tries::{GIVES_WAY, create_as};
use crate::value::Value;

/// How many times a claim is retried after its directory or its queue entry disappeared.
const ROUNDS: usize = GIVES_WAY + 8;

/// The result of one step of a claim.
pub(crate) enum Next {
    Stands(ClaimStatus),
    Overruled(Rejection),
    /// The claim must be evaluated again, usually because its queue entry is gone.
    Anew,
}

pub(crate) fn stands(state: State, watch: Watch) -> ClaimStatus {
    ClaimStatus { state, cursor: watch.cursor(), server_time: None }
}

impl ZooKeeperStore {
    /// Submits or resubmits a claim and returns its status.
    pub(crate) async fn stand(&self, claim: &Claim) -> Result<Result<ClaimStatus, Rejection>> {
        let asked = self.0.clock.now();
        self.watch_over();
        for round in 0..ROUNDS {
            self.0.holds.refresh(claim.id, self.0.clock.now());
            match self.0.holds.lapsing(claim.id) {
                None => {}
                Some(Some(_)) => return Ok(Ok(stands(State::Spent, Watch::Turn(claim.id)))),
                Some(None) => {
                    let message = "the waiter's queue position expired and is being removed";
                    return Err(Fail::new(StoreErrorKind::Unavailable, message));
                }
            }
            if self.0.holds.has_ended(claim.id) {
                return Ok(Ok(stands(State::Spent, Watch::Turn(claim.id))));
            }
            // Keep the queue entry from expiring while a slow request is in flight.
            let _stays = self.0.holds.stays(claim.id);
            let next = match self.0.holds.get(claim.id) {
                None => self.enter(claim, round, asked).await?,
                Some(hold) if hold.session.has_ended() => {
                    // The node is removed with its session, so a granted lease is lost.
                    if hold.granted.is_some() {
                        self.end_here(claim);
                    } else {
                        self.leave_behind(&claim.name, claim.id).await?;
                    }
                    Next::Anew
                }
                Some(hold) => self.restate(claim, &hold, asked).await?,
            };
            match next {
                Next::Stands(standing) => return Ok(Ok(standing)),
                Next::Overruled(overruled) => return Ok(Err(overruled)),
                Next::Anew => {}
            }
        }
        Err(Fail::new(StoreErrorKind::Unavailable, "the queue changed on every attempt").unknown())
    }

    /// Marks the claim's id as spent, so that this client never grants it again.
    fn end_here(&self, claim: &Claim) {
        self.0.holds.end(claim.id, self.0.clock.now(), claim.ttl + TOMBSTONE_TTL);
        self.0.sessions.forget(claim.id);
    }

    /// Submits a claim that has no known node.
    async fn enter(&self, claim: &Claim, round: usize, asked: BootTime) -> Result<Next> {
        let session = self.first_session(claim).await?;
        let mut number = None;
        if claim.turn == QueuePolicy::Now {
            // Check first, so that a non-waiting claim that cannot succeed never appears in the queue.
            let (view, next) = self.look_to_try(&session, &claim.name).await?;
            number = Some(next).filter(|_| round < GIVES_WAY && !fault!("zookeeper_try_stands_in_line"));
            let ahead = view.members.len();
            if view.place_of(claim.id).is_none()
                && let Some(next) = self.refused(&session, claim, &view, ahead).await?
            {
                self.0
                    .holds
                    .note(claim.id, Hold::new(session, self.0.paths.line(&claim.name), claim.share, asked));
                return Ok(next);
            }
        }
        // Record the node before creating it, so that cleanup looks for it even if the caller is cancelled.
        let line = self.0.paths.line(&claim.name);
        let value = Some(Value::of(claim, &session));
        let hold = Hold { sent: true, value, ..Hold::new(session.clone(), line, claim.share, asked) };
        let _stays = hold.waits.clone();
        self.0.holds.note(claim.id, hold);
        self.join(claim, &session, number, asked).await
    }

    /// Creates the claim's node and reads the queue in one round trip. A non-waiting claim passes the
    /// sequence `number` that the node must get.
    async fn join(
        &self,
        claim: &Claim,
        session: &Arc<Session>,
        number: Option<u32>,
        asked: BootTime,
    ) -> Result<Next> {
        let paths = &self.0.paths;
        let line = paths.line(&claim.name);
        let (spent, shut) = (paths.spent(claim.id), paths.shut(&claim.name));
        let left = paths.afters(&claim.name);
        let path = format!("{line}/{}", stem(claim.id, claim.share));
        let mode = CreateMode::EphemeralSequential.with_acls(session.acls());
        let sent = self.0.clock.now();
        let client = session.client();
        let data = Value::of(claim, session).to_bytes();
        // A release of an unknown id writes a tombstone and then reads the queue. A claim does the opposite,
        // so at least one sees the other.
        let created = match number {
            Some(number) => Either::Left(create_as(session, &path, number, &data)?),
            None => Either::Right(client.create(&path, &data, &mode).map_ok(|(stat, _)| Some(stat))),
        };
        let spent = client.check_stat(&spent);
        let children = client.list_children(&line);
        let shut = client.get_data(&shut);
        let left = client.list_children(&left);
        let answers = async { Ok::<_, Error>(join5(created, spent, children, shut, left).await) };
        let (created, spent, children, shut, left) = session.ask(answers).await?;
        let stat = match created {
            Ok(Some(stat)) => stat,
            Ok(None) => return self.again(claim),
            Err(Error::NoNode) => {
                let container = CreateMode::Container.with_acls(session.acls());
                session.ask(client.mkdir(&line, &container)).await?;
                return self.again(claim);
            }
            Err(error) => return Err(error.into()),
        };
        let spent = spent?.is_some() && !fault!("zookeeper_no_tombstone");
        let view = self.view(session, &claim.name, children, shut, left).await?;
        // If an earlier attempt with a lost response created a node, that node comes first and is the claim's
        // position.
        let Some(ahead) = view.place_of(claim.id) else {
            // Another client has already deleted the node.
            return self.again(claim);
        };
        let path = format!("{line}/{}", view.members[ahead].node);
        let of_id = view.members.iter().filter(|member| member.is(claim.id)).count();
        if spent {
            self.remove(session, &claim.name, &view, claim.id).await?;
            self.end_here(claim);
            return Ok(Next::Stands(stands(State::Spent, Watch::Turn(claim.id))));
        }
        if of_id > 1 {
            return self.adopt(claim, session, None, &view).await;
        }
        let node = Node { path, token: token(stat.czxid)? };
        if let Some(next) = self.refused(session, claim, &view, ahead).await? {
            if claim.turn == QueuePolicy::Now || matches!(next, Next::Overruled(_)) {
                self.take_away(session, &node.path).await?;
                self.0.holds.note(claim.id, self.without_node(claim)?);
                return Ok(next);
            }
            self.stood(claim, node.clone());
            self.0.waited.fetch_add(1, Ordering::Relaxed);
            return Ok(next);
        }
        self.0.waited.store(0, Ordering::Relaxed);
        if claim.seen.is_some_and(|seen| node.token <= seen) {
            self.take_away(session, &node.path).await?;
            return Err(Fail::new(
                StoreErrorKind::Protocol,
                format!(
                    "the zxid went back to {}: the ensemble was restored from a backup or replaced",
                    node.token
                ),
            )
            .help("tokens would decrease: stop the clients that use them, or use another lock name"));
        }
        self.stood(claim, node.clone());
        if session.brief {
            return self.step_up(claim, session, &node, asked).await;
        }
        self.granted(claim, session, node, sent, asked).await
    }

    pub(crate) fn again(&self, claim: &Claim) -> Result<Next> {
        self.0.holds.forget(claim.id);
        Ok(Next::Anew)
    }

    fn without_node(&self, claim: &Claim) -> Result<Hold> {
        let hold = self
            .0
            .holds
            .get(claim.id)
            .ok_or_else(|| Fail::new(StoreErrorKind::Unavailable, "the claim was released"))?;
        Ok(Hold { node: None, sent: false, ..hold })
    }

    /// Records the claim's node, unless the claim has been released.
    fn stood(&self, claim: &Claim, node: Node) {
        let _ = self.0.holds.change(claim.id, |hold| hold.node = Some(node));
    }

    /// Evaluates a known claim again.
    async fn restate(&self, claim: &Claim, hold: &Hold, asked: BootTime) -> Result<Next> {
        let session = &hold.session;
        let Some(node) = &hold.node else {
            // The response was lost, or this was a non-waiting claim.
            let view = self.look_surely(session, &claim.name).await?;
            if view.place_of(claim.id).is_some() {
                return self.adopt(claim, session, hold.from.as_ref(), &view).await;
            }
            return self.again(claim);
        };
        if hold.share != claim.share {
            return Ok(Next::Overruled(Rejection::OtherShare { stands: hold.share }));
        }
        if hold.granted.is_some() {
            return self.repeat(claim, session, node, asked).await;
        }
        if hold.first == Some(node.token) {
            return self.take_turn(claim, session, node, asked).await;
        }
        let view = self.look(session, &claim.name).await?;
        let Some(ahead) = view.place_of(claim.id) else {
            return self.again(claim);
        };
        if let Some(next) = self.refused(session, claim, &view, ahead).await? {
            if claim.turn == QueuePolicy::Now {
                self.take_away(session, &node.path).await?;
                self.0.holds.note(claim.id, self.without_node(claim)?);
                return Ok(next);
            }
            return Ok(if self.step_back(claim.id).await? { next } else { self.again(claim)? });
        }
        self.take_turn(claim, session, node, asked).await
    }

    /// Grants the lock to a waiter that appears to be unblocked.
    async fn take_turn(
        &self,
        claim: &Claim,
        session: &Arc<Session>,
        node: &Node,
        asked: BootTime,
    ) -> Result<Next> {
        if session.brief && !fault!("zookeeper_turn_not_confirmed") {
            return self.step_up(claim, session, node, asked).await;
        }
        // This server may lag: the node may be gone and the next waiter may hold the lock. Confirm with a
        // write.
        let sent = self.0.clock.now();
        if !fault!("zookeeper_turn_not_confirmed") && !self.stands(session, &node.path).await? {
            return self.again(claim);
        }
        self.granted(claim, session, node.clone(), sent, asked).await
    }

    /// Adopts a claim's node after a lost response, if it belongs to this session or to the one it was being
    /// moved from.
    async fn adopt(
        &self,
        claim: &Claim,
        session: &Arc<Session>,
        from: Option<&Arc<Session>>,
        view: &View,
    ) -> Result<Next> {
        let line = self.0.paths.line(&claim.name);
        let mut adopted: Option<(&Arc<Session>, Node)> = None;
        let mut stranger: Option<(usize, Node)> = None;
        for (place, member) in view.members.iter().enumerate().filter(|(_, member)| member.is(claim.id)) {
            let path = format!("{line}/{}", member.node);
            let Some((data, stat)) = session.read(&path).await? else { continue };
            let node = Node { path, token: token_of(Value::parse(&data).as_ref(), &stat)? };
            let ours = |session: &&Arc<Session>| session.made(&stat) || fault!("zookeeper_adopts_any");
            match [Some(session), from].into_iter().flatten().find(ours) {
                None => {
                    stranger.get_or_insert((place, node));
                }
                Some(made) if adopted.is_none() && stranger.is_none() && member.share == claim.share => {
                    adopted = Some((made, node));
                }
                // Delete the duplicate.
                Some(_) => drop(self.take_away(session, &node.path).await?),
            }
        }
        if let Some((made, node)) = adopted {
            let _ = self.0.holds.change(claim.id, |hold| {
                *hold = Hold { session: made.clone(), from: None, node: Some(node), ..hold.clone() };
            });
            return Ok(Next::Anew);
        }
        self.0.holds.forget(claim.id);
        match stranger {
            Some((place, node)) => self.of_stranger(claim, session, view, place, node).await,
            None => Ok(Next::Anew),
        }
    }

    /// Returns the status of a claim that another client submitted. Only that client knows how long its
    /// session lasts, so a grant is reported with a TTL of zero.
    async fn of_stranger(
        &self,
        claim: &Claim,
        session: &Session,
        view: &View,
        place: usize,
        node: Node,
    ) -> Result<Next> {
        let stands_as = view.members[place].share;
        if stands_as != claim.share {
            return Ok(Next::Overruled(Rejection::OtherShare { stands: stands_as }));
        }
        if let Some(next) = self.refused(session, claim, view, place).await? {
            return Ok(next);
        }
        let grant = Grant { token: node.token, tokens: 1, ttl: Duration::ZERO };
        Ok(Next::Stands(stands(State::Granted(grant), Watch::Hold(claim.id))))
    }

    /// Returns what blocks a claim with `ahead` entries before it, or `None` if it can be admitted.
    async fn refused(
        &self,
        session: &Session,
        claim: &Claim,
        view: &View,
        ahead: usize,
    ) -> Result<Option<Next>> {
        if let Some(overruled) = view.disagrees(ahead, claim.share) {
            return Ok(Some(Next::Overruled(overruled)));
        }
        if ahead >= LONGEST_LINE {
            return Err(Fail::new(
                StoreErrorKind::Full,
                format!("the queue is full: it already has {ahead} entries"),
            )
            .help(
                "reduce the number of waiters: a longer queue would exceed the server's response size limit",
            ));
        }
        let state = if let Some((closure, _)) = self.closed(session, view).await? {
            State::Closed(closure)
        } else if admit(&view.shares(ahead), claim.share) == Verdict::Admit {
            return Ok(None);
        } else {
            State::Waiting { ahead: u32::try_from(ahead).ok(), retry_after: None }
        };
        Ok(Some(Next::Stands(stands(state, Watch::Turn(claim.id)))))
    }

    /// Records a grant that was confirmed by a write sent at `sent`.
    pub(crate) async fn granted(
        &self,
        claim: &Claim,
        session: &Session,
        node: Node,
        sent: BootTime,
        asked: BootTime,
    ) -> Result<Next> {
        self.leaves(session, claim).await?;
        let ttl = session.lives(sent, asked);
        if ttl.is_zero() {
            return Err(Fail::out_of_time());
        }
        let granted = Granted { until: asked.after(ttl), tenure: 1, note: claim.note.clone() };
        if !self.0.holds.grant(claim.id, granted) {
            return Ok(Next::Anew);
        }
        let grant = Grant { token: node.token, tokens: 1, ttl };
        Ok(Next::Stands(stands(State::Granted(grant), Watch::Hold(claim.id))))
    }

    /// Repeats an existing grant with its remaining TTL.
    async fn repeat(&self, claim: &Claim, session: &Session, node: &Node, asked: BootTime) -> Result<Next> {
        let known = self.0.holds.get(claim.id).and_then(|hold| hold.granted);
        let left = known.map(|granted| granted.until.since(asked)).unwrap_or_default();
        if left.is_zero() {
            // The lease has expired but its session is alive, so nothing else would remove the node.
            self.take_away(session, &node.path).await?;
        }
        if left.is_zero() || !self.stands(session, &node.path).await? {
            self.end_here(claim);
            return Ok(Next::Anew);
        }
        let grant = Grant { token: node.token, tokens: 1, ttl: left };
        Ok(Next::Stands(stands(State::Granted(grant), Watch::Hold(claim.id))))
    }

    /// Returns whether a node exists, using a no-op write that goes through the leader and a quorum. A read
    /// could be answered by a partitioned server.
    pub(crate) async fn stands(&self, session: &Session, path: &str) -> Result<bool> {
        let mut check = session.client().new_multi_writer();
        check.add_check_version(path, -1)?;
        match session.try_ask(check.commit()).await? {
            Ok(_) => Ok(true),
            Err(MultiWriteError::OperationFailed { source: Error::NoNode, .. }) => Ok(false),
            Err(
                MultiWriteError::OperationFailed { source, .. } | MultiWriteError::RequestFailed { source },
            ) => Err(source.into()),
        }
    }

    pub(crate) async fn take_away(&self, session: &Session, path: &str) -> Result<bool> {
        match session.try_ask(session.client().delete(path, None)).await? {
            Ok(()) => Ok(true),
            Err(Error::NoNode) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Deletes all nodes of claim `id` in `view`. Returns whether any was deleted.
    pub(crate) async fn remove(
        &self,
        session: &Session,
        name: &LockName,
        view: &View,
        id: ClaimId,
    ) -> Result<bool> {
        let line = self.0.paths.line(name);
        let mut any = false;
        for member in view.members.iter().filter(|member| member.is(id)) {
            any |= self.take_away(session, &format!("{line}/{}", member.node)).await?;
        }
        Ok(any)
    }

    /// Deletes any nodes that a waiter's expired session left behind. They must never be adopted.
    async fn leave_behind(&self, name: &LockName, id: ClaimId) -> Result<()> {
        let session = self.0.sessions.any().await?;
        let view = self.look_surely(&session, name).await?;
        if !fault!("zookeeper_adopts_any") {
            self.remove(&session, name, &view, id).await?;
        }
        self.0.holds.forget(id);
        self.0.sessions.forget(id);
        Ok(())
    }
}
