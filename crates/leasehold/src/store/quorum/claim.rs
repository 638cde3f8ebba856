//! Acquires a lock on a quorum. Proposes a token to all nodes, retries with a higher one while their counters
//! reject it, and withdraws the claim if it cannot reach a majority.

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::quorum::{Tally, Verdict, Vote, proposal};
use leasehold_core::{
    Backoff, Claim, ClaimId, ClaimStatus, Cooldown, Cursor, Entry, Error, Grant, LockName, Op, QueuePolicy,
    Release, ReleaseMode, Result, ServerTime, State, TOMBSTONE_TTL, Token, fault,
};
use tokio::sync::mpsc;

use super::Quorum;
use super::broadcast::{Answer, Answers, Heard, request};
use super::inspect;
use super::node::{Known, Node};

/// Maximum proposals per claim. After that, the claim counts as defeated by competing proposals.
pub(super) const ROUNDS: u32 = 4;
/// How long a claim request stays valid. A node rejects one that arrives later.
const UNDER_WAY: Duration = Duration::from_secs(5);
/// The delays between attempts to release a claim on a node. The claim's expiry ends them.
const RELEASE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::MAX);
/// The upper bounds of the random delay after a conflict.
const CONFLICT_BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(640));

/// The state and result of one proposal.
struct Round {
    /// Whether this is the first proposal, so that no node can hold an earlier one.
    first: bool,
    /// The nodes to which an earlier proposal may still be in flight.
    unheard: Vec<usize>,
    /// The nodes whose outcome for this proposal is known.
    answered: Vec<usize>,
    verdict: Verdict,
    spent: bool,
    /// The cursor from which to watch each node for changes.
    cursors: Vec<(usize, Cursor)>,
    closed: Vec<Cooldown>,
    heard: Heard,
    /// The number of nodes whose request failed.
    silent: usize,
    /// The nodes that may hold this claim, judging by their responses.
    involved: Vec<usize>,
    /// The responses that have not been read yet.
    rest: Answers<ClaimStatus>,
}

impl Quorum {
    /// Runs one claim, making up to `ROUNDS` proposals.
    pub(super) async fn propose(&self, claim: &Claim) -> Result<ClaimStatus> {
        let name = &claim.name;
        if self.0.spent.has(claim.id, &self.0.clock).await {
            return Ok(self.standing(State::Spent, Vec::new()));
        }
        if let Some(repeat) = self.repeat(claim).await? {
            return Ok(repeat);
        }
        self.stand_back(claim).await;
        let mut above = claim.seen.max(self.known().get(name).and_then(|known| known.highest));
        let mut unheard = Vec::new();
        for number in 0..ROUNDS {
            let Some(proposal) = self.proposal(above) else { break };
            let round = self.round(claim, proposal, number == 0, unheard.clone()).await;
            match round.verdict {
                Verdict::Won { left } => {
                    self.learn(name, |known| {
                        *known = Known { highest: known.highest.max(Some(proposal)), ..Known::default() };
                    });
                    self.remember(claim);
                    let grant = Grant { token: proposal, tokens: 1, ttl: left };
                    return Ok(self.standing(State::Granted(grant), round.cursors));
                }
                Verdict::Higher(counter) if !round.spent => {
                    above = above.max(Some(counter));
                    unheard.extend((0..self.0.nodes.len()).filter(|index| !round.answered.contains(index)));
                    self.learn(name, |known| known.highest = known.highest.max(Some(counter)));
                }
                Verdict::Unanswered => {
                    let mut round = round;
                    // Collect every response for the error message. Each node's own timeout bounds this wait.
                    while let Some(answer) = round.rest.next().await {
                        round.hear(answer);
                    }
                    let error = self.too_few(Op::Claim, Some(name), &round.heard);
                    if !round.involved.is_empty() {
                        // Withdraw in the background, so that the caller does not wait for unresponsive nodes
                        // again.
                        self.gives_up(claim);
                        let (quorum, claim) = (self.clone(), claim.clone());
                        let cleanup = self.0.cleanup.subscribe();
                        tokio::spawn(async move {
                            quorum.withdraw(&claim, round).await;
                            drop(cleanup);
                        });
                    }
                    return Err(error);
                }
                Verdict::Open | Verdict::Beaten | Verdict::Higher(_) => {
                    let mut round = round;
                    self.hear_of_closure(&mut round).await;
                    let mut state = self.beaten(name, &round);
                    // A waiter that won no node is not part of a split vote. It retries when a node reports a
                    // change.
                    let in_doubt = !round.involved.is_empty() || !self.waits_behind_holder(claim);
                    let silent = round.silent;
                    let cursors = self.withdraw(claim, round).await;
                    if in_doubt && matches!(state, State::Waiting { .. }) {
                        state = self.after_defeat(claim, silent).await?;
                    }
                    return Ok(self.standing(state, cursors));
                }
            }
        }
        self.take_back(claim).await;
        self.learn(name, |known| known.conflicts = known.conflicts.saturating_add(1));
        Ok(self.standing(self.after_defeat(claim, 0).await?, Vec::new()))
    }

    /// If some nodes report a cooldown, reads more responses until enough do to block a majority, or all have
    /// responded. Otherwise the result would depend on the order of the responses.
    async fn hear_of_closure(&self, round: &mut Round) {
        let in_the_way = self.in_the_way();
        while !round.closed.is_empty() && round.closed.len() < in_the_way {
            let Some(answer) = round.rest.next().await else { return };
            round.hear(answer);
        }
    }

    /// Returns the smallest number of nodes that can block a majority.
    pub(super) fn in_the_way(&self) -> usize {
        self.0.nodes.len() + 1 - self.needed()
    }

    /// Returns the state to report for a defeated claim.
    fn beaten(&self, name: &LockName, round: &Round) -> State {
        if round.spent {
            return State::Spent;
        }
        if round.closed.len() >= self.in_the_way()
            && let Some(closure) = round.closed.iter().max_by_key(|closure| closure.left)
        {
            return State::Closed(closure.clone());
        }
        // If no node may hold this claim, the lock is simply busy and there was no conflict.
        let conflict = !round.involved.is_empty();
        self.learn(name, |known| {
            known.conflicts = if conflict { known.conflicts.saturating_add(1) } else { 0 }
        });
        State::Waiting { ahead: None, retry_after: None }
    }

    /// Makes claims idempotent: if this client was already granted the claim and still holds it, returns that
    /// grant with its remaining TTL. A new proposal would change the token. If the lease has ended, the nodes
    /// reject its ID as spent.
    async fn repeat(&self, claim: &Claim) -> Result<Option<ClaimStatus>> {
        if !self.was_granted(claim.id) {
            return Ok(None);
        }
        let seen = self.look(&claim.name).await?;
        Ok(match seen.holders.iter().find(|holder| holder.id == claim.id) {
            Some(Entry { token: Some(token), left, .. }) => {
                let state = State::Granted(Grant { token: *token, tokens: 1, ttl: *left });
                Some(ClaimStatus { state, cursor: seen.cursor, server_time: None })
            }
            _ => None,
        })
    }

    /// Backs off randomly after a conflict, so that one contender reaches a majority first.
    async fn stand_back(&self, claim: &Claim) {
        let conflicts = self.known().get(&claim.name).map_or(0, |known| known.conflicts);
        if conflicts == 0 || claim.turn == QueuePolicy::Now {
            return;
        }
        self.back_off(conflicts).await;
    }

    /// Sleeps for a random time, whose range doubles with each conflict.
    pub(super) async fn back_off(&self, conflicts: u32) {
        let spread = CONFLICT_BACKOFF.delay(conflicts);
        self.0.clock.sleep_until(self.0.clock.now().after(spread.mul_f64(fastrand::f64()))).await;
    }

    fn standing(&self, state: State, cursors: Vec<(usize, Cursor)>) -> ClaimStatus {
        // No server time: each node has its own clock.
        ClaimStatus { state, cursor: inspect::pack(&cursors), server_time: None }
    }

    fn proposal(&self, above: Option<Token>) -> Option<Token> {
        let mut clocks: Vec<ServerTime> = self.0.nodes.iter().filter_map(|node| node.time()).collect();
        let own = ServerTime::from_micros(self.0.clock.wall_micros());
        proposal(&mut clocks, own, above)
    }

    /// Sends one proposal to all nodes and reads responses until the vote is decided.
    async fn round(&self, claim: &Claim, proposal: Token, first: bool, unheard: Vec<usize>) -> Round {
        let answers = self.ask(Op::Claim, Some(&claim.name), self.limit(claim.ttl), |node| {
            let claim = to_node(claim, proposal, node);
            request(node, async move |store| store.claim(&claim).await)
        });
        let mut tally = Tally::new(self.0.nodes.len(), proposal);
        let mut round = Round {
            first,
            unheard,
            answered: Vec::new(),
            verdict: Verdict::Open,
            spent: false,
            cursors: Vec::new(),
            closed: Vec::new(),
            heard: Heard::default(),
            silent: 0,
            involved: Vec::new(),
            rest: answers,
        };
        while round.verdict == Verdict::Open {
            let Some(answer) = round.rest.next().await else { break };
            tally.count(round.hear(answer));
            round.verdict = tally.verdict();
            round.spent = tally.is_spent();
        }
        round
    }

    /// Releases the claim on every node that may hold it, including nodes that have not responded. Returns
    /// once each node in `involved` has responded or timed out. Failed releases are retried in the
    /// background.
    async fn withdraw(&self, claim: &Claim, round: Round) -> Vec<(usize, Cursor)> {
        let Round { first, unheard, involved, mut rest, cursors, .. } = round;
        if fault!("quorum_keeps_partial") {
            return cursors;
        }
        self.0.spent.open(claim.id, self.0.clock.now(), remembered(claim.ttl));
        let (quorum, late, cleanup) = (self.clone(), claim.clone(), self.0.cleanup.subscribe());
        tokio::spawn(async move {
            // Skip nodes that hold nothing, because a release would mark the ID as spent there.
            while let Some(answer) = rest.next().await {
                if !has_nothing(&answer.said, first, unheard.contains(&answer.index)) {
                    quorum.gives_up(&late);
                    drop(quorum.give_back_on(
                        &[answer.index],
                        &late.name,
                        late.id,
                        &ReleaseMode::Open,
                        late.ttl,
                    ));
                }
            }
            quorum.0.spent.close(late.id);
            drop(cleanup);
        });
        if !involved.is_empty() {
            self.gives_up(claim);
        }
        let mut answers = self.give_back_on(&involved, &claim.name, claim.id, &ReleaseMode::Open, claim.ttl);
        while answers.recv().await.is_some() {}
        cursors
    }

    /// Marks the claim's ID as spent, so that it is not reused while releases are in flight.
    pub(super) fn gives_up(&self, claim: &Claim) {
        self.0.spent.add(claim.id, self.0.clock.now(), remembered(claim.ttl));
    }

    /// Like [`withdraw`](Self::withdraw), but on every node. Used when all proposals have failed.
    async fn take_back(&self, claim: &Claim) {
        self.gives_up(claim);
        let mut answers = self.give_back(&claim.name, claim.id, &ReleaseMode::Open, claim.ttl);
        while answers.recv().await.is_some() {}
    }

    /// Releases a claim on every node, including those that never responded and so may have granted it.
    /// Returns a channel with each node's first result. A failed release is retried until it succeeds or the
    /// claim expires.
    pub(super) fn give_back(
        &self,
        name: &LockName,
        id: ClaimId,
        leave: &ReleaseMode,
        ttl: Duration,
    ) -> mpsc::UnboundedReceiver<Answer<Release>> {
        let all: Vec<usize> = (0..self.0.nodes.len()).collect();
        self.give_back_on(&all, name, id, leave, ttl)
    }

    /// Like `give_back`, but only on the nodes in `on`.
    pub(super) fn give_back_on(
        &self,
        on: &[usize],
        name: &LockName,
        id: ClaimId,
        leave: &ReleaseMode,
        ttl: Duration,
    ) -> mpsc::UnboundedReceiver<Answer<Release>> {
        let (tell, hear) = mpsc::unbounded_channel();
        let now = self.0.clock.now();
        let ends = now.after(ttl);
        for (index, node) in self.0.nodes.iter().enumerate().filter(|(index, _)| on.contains(index)) {
            let (node, name, leave, tell) = (node.clone(), name.clone(), leave.clone(), tell.clone());
            let (clock, limit) = (self.0.clock.clone(), self.limit(ttl));
            let pending = self.0.unreleased.track(&name, id, index, ends);
            let mut cleanup = Some(self.0.cleanup.subscribe());
            tokio::spawn(async move {
                let (mut tell, _pending) = (Some(tell), pending);
                let mut backoff = RELEASE_BACKOFF;
                loop {
                    let sent = clock.now();
                    let ask = node.store.release(&name, id, leave.clone());
                    let said = node.ask(Op::Release, Some(&name), limit, ask).await;
                    let done = said.is_ok();
                    // `close` waits for a slow node, but not for one that rejects the request.
                    if !said.as_ref().is_err_and(Error::outcome_unknown) {
                        drop(cleanup.take());
                    }
                    if let Some(tell) = tell.take() {
                        // The caller may have stopped reading responses.
                        drop(tell.send(Answer { node: node.clone(), index, sent, said }));
                    }
                    let now = clock.now();
                    if done || now >= ends {
                        return;
                    }
                    clock.sleep_until(now.after(backoff.next_delay()).min(ends)).await;
                }
            });
        }
        hear
    }
}

impl Round {
    fn hear(&mut self, answer: Answer<ClaimStatus>) -> Vote {
        let Answer { node, index, sent, said } = answer;
        if !has_nothing(&said, self.first, self.unheard.contains(&index)) {
            self.involved.push(index);
        }
        if said.as_ref().map_or_else(|error| !error.outcome_unknown(), |_| true) {
            self.answered.push(index);
        }
        let ClaimStatus { state, cursor, server_time } = match said {
            Ok(standing) => standing,
            Err(error) => {
                self.heard.failed(&node, &error);
                self.silent += 1;
                return Vote::Silent;
            }
        };
        node.tell_time(sent, server_time);
        self.cursors.push((index, cursor));
        if let Some(why) = node.mute() {
            self.heard.mute(&node, why);
            return Vote::Mute;
        }
        self.heard.ok(&node);
        match state {
            State::Granted(Grant { token, tokens: _, ttl }) => Vote::Accepted { token, left: ttl },
            State::Refused { counter } => Vote::Above(counter),
            State::Spent => Vote::Spent,
            State::Closed(closure) => {
                self.closed.push(closure);
                Vote::Taken
            }
            _ => Vote::Taken,
        }
    }
}

/// Returns how long to remember a granted or withdrawn ID. The nodes forget it no later than this.
pub(super) fn remembered(ttl: Duration) -> Duration {
    ttl * 2 + TOMBSTONE_TTL
}

/// Returns whether a response proves that the node does not hold the claim.
///
/// A node that rejected the token, or failed a later proposal, may still hold an earlier one. If an earlier
/// proposal got no response (`unheard`), it may still be in flight on an abandoned connection.
fn has_nothing(said: &Result<ClaimStatus>, first: bool, unheard: bool) -> bool {
    match said {
        Ok(ClaimStatus { state: State::Waiting { .. } | State::Closed(_), .. }) => !unheard,
        Ok(ClaimStatus { state, .. }) => *state == State::Spent,
        Err(error) => first && !error.outcome_unknown(),
    }
}

/// Builds the claim for one node: a single attempt with a proposed token that the node must accept or reject.
pub(super) fn to_node(claim: &Claim, proposal: Token, node: &Arc<Node>) -> Claim {
    Claim {
        turn: QueuePolicy::Now,
        tokens: 1,
        seen: None,
        proposed: Some(proposal),
        // The deadline is in that node's own clock.
        not_after: [claim.not_after, node.time().map(|time| time.after(UNDER_WAY))]
            .into_iter()
            .flatten()
            .min(),
        anchored: false,
        ..claim.clone()
    }
}
