//! Acquires a lock on a quorum. Proposes a token to all nodes, retries with a higher one while their counters
//! reject it, and withdraws the claim if it cannot reach a majority.

use std::time::Duration;

use leasehold_core::quorum::{Tally, Verdict, Vote, proposal};
use leasehold_core::{
    Backoff, Claim, ClaimStatus, Cooldown, Cursor, Entry, Grant, LockName, Op, QueuePolicy, ReleaseMode,
    Result, ServerTime, State, TOMBSTONE_TTL, Token, fault,
};

use super::Quorum;
use super::broadcast::{Report, Response, Responses};
use super::inspect;
use super::node::LockCache;

/// Maximum proposals per claim. After that, the claim counts as defeated by competing proposals.
pub(super) const MAX_ROUNDS: u32 = 4;
/// How long a claim request stays valid. A node rejects one that arrives later.
const MAX_IN_FLIGHT: Duration = Duration::from_secs(5);
/// The upper bounds of the random delay after a conflict.
const CONFLICT_BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(640));

/// A proposal that has been sent to all nodes.
pub(super) struct Ballot {
    pub(super) proposal: Token,
    pub(super) responses: Responses<ClaimStatus>,
}

/// The state and result of one proposal.
struct Round {
    /// Whether this is the first proposal, so that no node can hold an earlier one.
    first: bool,
    /// The nodes to which an earlier proposal may still be in flight.
    in_flight: Vec<usize>,
    /// The nodes whose outcome for this proposal is known.
    answered: Vec<usize>,
    verdict: Verdict,
    spent: bool,
    /// The cursor from which to watch each node for changes.
    cursors: Vec<(usize, Cursor)>,
    closed: Vec<Cooldown>,
    report: Report,
    /// The number of nodes whose request failed.
    silent: usize,
    /// The nodes that may hold this claim, judging by their responses.
    involved: Vec<usize>,
    /// The responses that have not been read yet.
    rest: Responses<ClaimStatus>,
}

impl Quorum {
    /// Runs one claim, which may have been sent before.
    pub(super) async fn propose(&self, claim: &Claim) -> Result<ClaimStatus> {
        if self.0.spent.has(claim.id, &self.0.clock).await {
            return Ok(self.status(State::Spent, Vec::new()));
        }
        if let Some(repeat) = self.repeat(claim).await? {
            return Ok(repeat);
        }
        self.back_off_after_conflict(claim).await;
        self.0.unreleased.sending(claim, self.0.clock.now());
        self.vote(claim, None).await
    }

    /// Decides on a claim with up to `MAX_ROUNDS` proposals, of which the first may have been sent. Rare paths are
    /// boxed, because a batch holds this future for each claim.
    pub(super) async fn vote(&self, claim: &Claim, mut sent: Option<Ballot>) -> Result<ClaimStatus> {
        let name = &claim.name;
        let mut above = claim.seen;
        let mut in_flight = Vec::new();
        for number in 0..MAX_ROUNDS {
            let Some(ballot) = sent.take().or_else(|| self.send_proposal(claim, above)) else { break };
            let proposal = ballot.proposal;
            let round = self.round(ballot, number == 0, in_flight.clone()).await;
            match round.verdict {
                Verdict::Won { left } => {
                    self.update_cache(name, |cache| {
                        *cache =
                            LockCache { highest: cache.highest.max(Some(proposal)), ..LockCache::default() };
                    });
                    self.remember(claim);
                    let grant = Grant { token: proposal, tokens: 1, ttl: left };
                    return Ok(self.status(State::Granted(grant), round.cursors));
                }
                Verdict::Higher(counter) if !round.spent => {
                    above = above.max(Some(counter));
                    in_flight.extend((0..self.0.nodes.len()).filter(|index| !round.answered.contains(index)));
                    self.update_cache(name, |cache| cache.highest = cache.highest.max(Some(counter)));
                }
                Verdict::Unanswered => {
                    let mut round = round;
                    // Collect every response for the error message. Each node's own timeout bounds this wait.
                    while let Some(response) = round.rest.next().await {
                        round.record(response);
                    }
                    let error = self.no_majority(Op::Claim, Some(name), &round.report);
                    if !round.involved.is_empty() {
                        // Withdraw in the background, so that the caller does not wait for unresponsive nodes
                        // again.
                        self.mark_spent(claim);
                        let quorum = self.clone();
                        let claim = claim.clone();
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
                    self.confirm_cooldown(&mut round).await;
                    let mut state = self.defeated_state(name, &round);
                    // A waiter that won no node is not part of a split vote. It retries when a node reports a
                    // change.
                    let in_doubt = !round.involved.is_empty() || !self.waits_behind_holder(claim);
                    let silent = round.silent;
                    let cursors = Box::pin(self.withdraw(claim, round)).await;
                    if in_doubt && matches!(state, State::Waiting { .. }) {
                        state = Box::pin(self.after_defeat(claim, silent)).await?;
                    }
                    return Ok(self.status(state, cursors));
                }
            }
        }
        self.withdraw_everywhere(claim).await;
        self.update_cache(name, |cache| cache.conflicts = cache.conflicts.saturating_add(1));
        Ok(self.status(Box::pin(self.after_defeat(claim, 0)).await?, Vec::new()))
    }

    /// If some nodes report a cooldown, reads more responses until enough do to block a majority, or all have
    /// responded. Otherwise the result would depend on the order of the responses.
    async fn confirm_cooldown(&self, round: &mut Round) {
        let blocking = self.blocking_minority();
        while !round.closed.is_empty() && round.closed.len() < blocking {
            let Some(response) = round.rest.next().await else { return };
            round.record(response);
        }
    }

    /// Returns the smallest number of nodes that can block a majority.
    pub(super) fn blocking_minority(&self) -> usize {
        self.0.nodes.len() + 1 - self.majority_size()
    }

    /// Returns the state to report for a defeated claim.
    fn defeated_state(&self, name: &LockName, round: &Round) -> State {
        if round.spent {
            return State::Spent;
        }
        if round.closed.len() >= self.blocking_minority()
            && let Some(cooldown) = round.closed.iter().max_by_key(|cooldown| cooldown.left)
        {
            return State::Closed(cooldown.clone());
        }
        // If no node may hold this claim, the lock is simply busy and there was no conflict.
        let conflict = !round.involved.is_empty();
        self.update_cache(name, |cache| {
            cache.conflicts = if conflict { cache.conflicts.saturating_add(1) } else { 0 }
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
        let seen = self.inspect_majority(&claim.name).await?;
        Ok(match seen.holders.iter().find(|holder| holder.id == claim.id) {
            Some(Entry { token: Some(token), left, .. }) => {
                let state = State::Granted(Grant { token: *token, tokens: 1, ttl: *left });
                Some(ClaimStatus { state, cursor: seen.cursor, server_time: None })
            }
            _ => None,
        })
    }

    /// Backs off randomly after a conflict, so that one contender reaches a majority first.
    async fn back_off_after_conflict(&self, claim: &Claim) {
        let conflicts = self.cache().get(&claim.name).map_or(0, |cache| cache.conflicts);
        if conflicts == 0 || claim.queue_policy == QueuePolicy::Now {
            return;
        }
        self.back_off(conflicts).await;
    }

    /// Sleeps for a random time, whose range doubles with each conflict.
    pub(super) async fn back_off(&self, conflicts: u32) {
        let spread = CONFLICT_BACKOFF.delay(conflicts);
        self.0.clock.sleep_until(self.0.clock.now().after(spread.mul_f64(fastrand::f64()))).await;
    }

    fn status(&self, state: State, cursors: Vec<(usize, Cursor)>) -> ClaimStatus {
        // No server time: each node has its own clock.
        ClaimStatus { state, cursor: inspect::pack(&cursors), server_time: None }
    }

    /// Returns the nodes' median time in microseconds, or a higher number if that does not exceed `above`.
    pub(super) fn proposal(&self, above: Option<Token>) -> Option<Token> {
        let mut clocks: Vec<ServerTime> = self.0.nodes.iter().filter_map(|node| node.time()).collect();
        let own = ServerTime::from_micros(self.0.clock.wall_micros());
        proposal(&mut clocks, own, above)
    }

    /// Proposes a token that exceeds `above` and the lock's cached counter. Returns `None` if there is none.
    fn send_proposal(&self, claim: &Claim, above: Option<Token>) -> Option<Ballot> {
        let highest = self.cache().get(&claim.name).and_then(|cache| cache.highest);
        let proposal = self.proposal(above.max(highest))?;
        let responses = self.request(Op::Claim, Some(&claim.name), self.timeout_for(claim.ttl), |node| {
            let claim = to_node(claim, proposal, node.time());
            let node = node.clone();
            Box::pin(async move { node.claim(&claim).await })
        });
        Some(Ballot { proposal, responses })
    }

    /// Reads the responses to a proposal until the vote is decided.
    async fn round(
        &self,
        Ballot { proposal, responses }: Ballot,
        first: bool,
        in_flight: Vec<usize>,
    ) -> Round {
        let mut tally = Tally::new(self.0.nodes.len(), proposal);
        let mut round = Round {
            first,
            in_flight,
            answered: Vec::new(),
            verdict: Verdict::Open,
            spent: false,
            cursors: Vec::new(),
            closed: Vec::new(),
            report: Report::default(),
            silent: 0,
            involved: Vec::new(),
            rest: responses,
        };
        while round.verdict == Verdict::Open {
            let Some(response) = round.rest.next().await else { break };
            tally.count(round.record(response));
            round.verdict = tally.verdict();
            round.spent = tally.is_spent();
        }
        round
    }

    /// Releases the claim on every node that may hold it, including nodes that have not responded. Returns
    /// once each node in `involved` has responded or timed out. Failed releases are retried in the
    /// background.
    async fn withdraw(&self, claim: &Claim, round: Round) -> Vec<(usize, Cursor)> {
        let Round { first, in_flight, involved, mut rest, cursors, .. } = round;
        if fault!("quorum_keeps_minority_grants") {
            return cursors;
        }
        self.0.spent.open(claim.id, self.0.clock.now(), id_lifetime(claim.ttl));
        let quorum = self.clone();
        let late = claim.clone();
        let cleanup = self.0.cleanup.subscribe();
        tokio::spawn(async move {
            // Skip nodes that hold nothing, because a release would mark the ID as spent there.
            while let Some(response) = rest.next().await {
                if !has_nothing(&response.result, first, in_flight.contains(&response.index)) {
                    quorum.mark_spent(&late);
                    drop(quorum.release_on(
                        &[response.index],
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
            self.mark_spent(claim);
        }
        let mut responses = self.release_on(&involved, &claim.name, claim.id, &ReleaseMode::Open, claim.ttl);
        while responses.recv().await.is_some() {}
        cursors
    }

    /// Marks the claim's ID as spent, so that it is not reused while releases are in flight.
    pub(super) fn mark_spent(&self, claim: &Claim) {
        self.0.spent.add(claim.id, self.0.clock.now(), id_lifetime(claim.ttl));
    }

    /// Like [`withdraw`](Self::withdraw), but on every node. Used when all proposals have failed.
    async fn withdraw_everywhere(&self, claim: &Claim) {
        self.mark_spent(claim);
        let mut responses = self.release_everywhere(&claim.name, claim.id, &ReleaseMode::Open, claim.ttl);
        while responses.recv().await.is_some() {}
    }
}

impl Round {
    fn record(&mut self, response: Response<ClaimStatus>) -> Vote {
        let Response { node, index, sent, result } = response;
        if !has_nothing(&result, self.first, self.in_flight.contains(&index)) {
            self.involved.push(index);
        }
        if result.as_ref().map_or_else(|error| !error.outcome_unknown(), |_| true) {
            self.answered.push(index);
        }
        let ClaimStatus { state, cursor, server_time } = match result {
            Ok(status) => status,
            Err(error) => {
                self.report.failed(&node, &error);
                self.silent += 1;
                return Vote::Silent;
            }
        };
        node.record_time(sent, server_time);
        self.cursors.push((index, cursor));
        if let Some(why) = node.excluded() {
            self.report.excluded(&node, why);
            return Vote::Mute;
        }
        self.report.ok(&node);
        match state {
            State::Granted(Grant { token, tokens: _, ttl }) => Vote::Accepted { token, left: ttl },
            State::Refused { counter } => Vote::Above(counter),
            State::Spent => Vote::Spent,
            State::Closed(cooldown) => {
                self.closed.push(cooldown);
                Vote::Taken
            }
            _ => Vote::Taken,
        }
    }
}

/// Returns how long to remember a granted or withdrawn ID. The nodes forget it no later than this.
pub(super) fn id_lifetime(ttl: Duration) -> Duration {
    ttl * 2 + TOMBSTONE_TTL
}

/// Returns whether a response proves that the node does not hold the claim.
///
/// A node that rejected the token, or failed a later proposal, may still hold an earlier one. If an earlier
/// proposal got no response (`in_flight`), it may still be in flight on an abandoned connection.
fn has_nothing(result: &Result<ClaimStatus>, first: bool, in_flight: bool) -> bool {
    match result {
        Ok(ClaimStatus { state: State::Waiting { .. } | State::Closed(_), .. }) => !in_flight,
        Ok(ClaimStatus { state, .. }) => *state == State::Spent,
        Err(error) => first && !error.outcome_unknown(),
    }
}

/// Builds the claim for one node: a single attempt with a proposed token that the node must accept or reject.
pub(super) fn to_node(claim: &Claim, proposal: Token, node_time: Option<ServerTime>) -> Claim {
    Claim {
        queue_policy: QueuePolicy::Now,
        tokens: 1,
        seen: None,
        proposed: Some(proposal),
        // The deadline is in that node's own clock.
        not_after: [claim.not_after, node_time.map(|time| time.after(MAX_IN_FLIGHT))]
            .into_iter()
            .flatten()
            .min(),
        anchored: false,
        ..claim.clone()
    }
}
