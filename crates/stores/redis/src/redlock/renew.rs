//! Renews leases on all nodes of a quorum, and restores them on nodes that have lost them.

use std::sync::Arc;

use leasehold_core::quorum::{RenewalOutcome, RenewalVote, renewal_outcome};
use leasehold_core::{ClaimStatus, Op, ReleaseMode, Renew, Renewal, Result, State, fault};

use super::Quorum;
use super::broadcast::{Report, Response, node_request};
use super::claim::{MAX_ROUNDS, to_node};

/// The renewal results for one lease, by node index.
#[derive(Debug, Clone, Default)]
struct Votes(Vec<(usize, RenewalVote)>);

impl Votes {
    fn outcome(&self, nodes: usize) -> RenewalOutcome {
        let votes: Vec<RenewalVote> = self.0.iter().map(|(_, vote)| *vote).collect();
        renewal_outcome(nodes, &votes)
    }

    /// Returns the nodes that reported the lease as lost if `lost` is true, and the other responding nodes
    /// otherwise.
    fn nodes(&self, lost: bool) -> Vec<usize> {
        self.0
            .iter()
            .filter(|(_, vote)| (*vote == RenewalVote::Lost) == lost)
            .map(|(index, _)| *index)
            .collect()
    }
}

impl Quorum {
    /// Renews a batch on all nodes, and returns as soon as the result for each lease is decided.
    pub(super) async fn renew_on_nodes(&self, batch: &[Renew]) -> Vec<Result<Renewal>> {
        let shortest = batch.iter().map(|renew| renew.claim.ttl).min().unwrap_or_default();
        let now = self.0.clock.now();
        batch.iter().for_each(|renew| self.0.unreleased.sending(&renew.claim, now));
        let all: Arc<[Renew]> = batch.into();
        let mut responses = self.request(Op::Renew, None, self.timeout_for(shortest), |node| {
            let all = all.clone();
            node_request(node, async move |store| Ok(store.renew(&all).await))
        });
        let nodes = self.0.nodes.len();
        let mut votes = vec![Votes::default(); batch.len()];
        let mut received = Vec::with_capacity(nodes);
        while votes.iter().any(|votes| votes.outcome(nodes) == RenewalOutcome::Open) {
            let Some(response) = responses.next().await else { break };
            for (votes, vote) in votes.iter_mut().zip(votes_of(&response, batch.len())) {
                votes.0.push((response.index, vote));
            }
            received.push(response);
        }
        let kept: Vec<bool> =
            votes.iter().map(|votes| matches!(votes.outcome(nodes), RenewalOutcome::Kept(_))).collect();
        for ((votes, renew), kept) in votes.iter().zip(batch).zip(&kept) {
            votes.nodes(true).into_iter().filter(|_| *kept).for_each(|index| self.restore(renew, index));
        }
        let quorum = self.clone();
        tokio::spawn(async move {
            while let Some(response) = responses.next().await {
                for ((vote, renew), kept) in votes_of(&response, all.len()).into_iter().zip(&*all).zip(&kept)
                {
                    if *kept && vote == RenewalVote::Lost {
                        quorum.restore(renew, response.index);
                    }
                }
            }
        });
        let each = votes.into_iter().zip(batch).enumerate().map(|(index, (votes, renew))| {
            match votes.outcome(nodes) {
                RenewalOutcome::Kept(ttl) => Ok(Renewal::Kept { ttl, server_time: None }),
                RenewalOutcome::Lost => {
                    // A minority may still hold the claim and would block other clients needlessly.
                    let claim = &renew.claim;
                    let involved = votes.nodes(false);
                    drop(self.release_on(&involved, &claim.name, claim.id, &ReleaseMode::Open, claim.ttl));
                    Ok(Renewal::Lost)
                }
                RenewalOutcome::Open | RenewalOutcome::Unknown => {
                    Err(self.no_majority(Op::Renew, Some(&renew.claim.name), &report(&received, index)))
                }
            }
        });
        each.collect()
    }

    /// Restores a held lease on a node that lost it, so that the lease survives restarts of two nodes at
    /// different times.
    ///
    /// The node stores it under a token above its own counter, and so above anything it has granted since.
    /// The holder's token does not change.
    fn restore(&self, renew: &Renew, index: usize) {
        let Some(node) = self.0.nodes.get(index).filter(|_| !fault!("quorum_skips_repair")) else { return };
        let node = node.clone();
        let claim = renew.claim.clone();
        let timeout = self.timeout_for(renew.claim.ttl);
        let mut proposal = renew.tenure.token;
        tokio::spawn(async move {
            for _ in 0..MAX_ROUNDS {
                let claim = to_node(&claim, proposal, node.time());
                let call = node.claim(&claim);
                let result = node.request(Op::Claim, Some(&claim.name), timeout, call).await;
                let Ok(ClaimStatus { state: State::Refused { counter }, .. }) = result else { return };
                let Some(higher) = counter.max(proposal).after(1) else { return };
                proposal = higher;
            }
        });
    }
}

/// Summarizes each node's result for the lease at `index` in the batch, for an error message.
fn report(responses: &[Response<Vec<Result<Renewal>>>], index: usize) -> Report {
    let mut report = Report::default();
    for Response { node, result, .. } in responses {
        match result.as_ref().map(|renewals| renewals.get(index)) {
            Err(error) | Ok(Some(Err(error))) => report.failed(node, error),
            Ok(Some(Ok(Renewal::Kept { .. }))) => match node.excluded() {
                Some(why) => report.excluded(node, why),
                None => report.ok(node),
            },
            Ok(Some(Ok(Renewal::Lost)) | None) => report.excluded(node, "it no longer has the lease"),
        }
    }
    report
}

/// Converts a node's response into one vote for each of the `count` leases.
fn votes_of(response: &Response<Vec<Result<Renewal>>>, count: usize) -> Vec<RenewalVote> {
    let excluded = response.node.excluded().is_some();
    let result = response.result.as_deref().unwrap_or_default();
    let vote = |index: usize| match result.get(index) {
        Some(Ok(Renewal::Kept { ttl, server_time })) => {
            response.node.record_time(response.sent, *server_time);
            if excluded { RenewalVote::Silent } else { RenewalVote::Kept(*ttl) }
        }
        Some(Ok(Renewal::Lost)) => RenewalVote::Lost,
        Some(Err(_)) | None => RenewalVote::Silent,
    };
    (0..count).map(vote).collect()
}
