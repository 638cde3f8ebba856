//! Renews leases on all nodes of a quorum, and restores them on nodes that have lost them.

use std::sync::Arc;

use leasehold_core::quorum::{RenewalVote, Upshot, upshot};
use leasehold_core::{ClaimStatus, Op, ReleaseMode, Renew, Renewal, Result, State, fault};

use super::Quorum;
use super::broadcast::{Answer, Heard, request};
use super::claim::{ROUNDS, to_node};

/// The renewal results for one lease, by node index.
#[derive(Debug, Clone, Default)]
struct Words(Vec<(usize, RenewalVote)>);

impl Words {
    fn upshot(&self, nodes: usize) -> Upshot {
        let words: Vec<RenewalVote> = self.0.iter().map(|(_, word)| *word).collect();
        upshot(nodes, &words)
    }

    /// Returns the nodes that reported the lease as lost if `lost` is true, and the other responding nodes
    /// otherwise.
    fn nodes(&self, lost: bool) -> Vec<usize> {
        self.0
            .iter()
            .filter(|(_, word)| (*word == RenewalVote::Lost) == lost)
            .map(|(index, _)| *index)
            .collect()
    }
}

impl Quorum {
    /// Renews a batch on all nodes, and returns as soon as the result for each lease is decided.
    pub(super) async fn prolong(&self, batch: &[Renew]) -> Vec<Result<Renewal>> {
        let shortest = batch.iter().map(|renew| renew.claim.ttl).min().unwrap_or_default();
        let all: Arc<[Renew]> = batch.into();
        let mut answers = self.ask(Op::Renew, None, self.limit(shortest), |node| {
            let all = all.clone();
            request(node, async move |store| Ok(store.renew(&all).await))
        });
        let nodes = self.0.nodes.len();
        let mut words = vec![Words::default(); batch.len()];
        let mut received = Vec::with_capacity(nodes);
        while words.iter().any(|words| words.upshot(nodes) == Upshot::Open) {
            let Some(answer) = answers.next().await else { break };
            for (words, word) in words.iter_mut().zip(words_of(&answer, batch.len())) {
                words.0.push((answer.index, word));
            }
            received.push(answer);
        }
        let kept: Vec<bool> =
            words.iter().map(|words| matches!(words.upshot(nodes), Upshot::Kept(_))).collect();
        for ((words, renew), kept) in words.iter().zip(batch).zip(&kept) {
            words.nodes(true).into_iter().filter(|_| *kept).for_each(|index| self.mend(renew, index));
        }
        let quorum = self.clone();
        tokio::spawn(async move {
            while let Some(answer) = answers.next().await {
                for ((word, renew), kept) in words_of(&answer, all.len()).into_iter().zip(&*all).zip(&kept) {
                    if *kept && word == RenewalVote::Lost {
                        quorum.mend(renew, answer.index);
                    }
                }
            }
        });
        let each = words.into_iter().zip(batch).enumerate().map(|(index, (words, renew))| {
            match words.upshot(nodes) {
                Upshot::Kept(ttl) => Ok(Renewal::Kept { ttl, server_time: None }),
                Upshot::Lost => {
                    // A minority may still hold the claim and would block other clients needlessly.
                    let claim = &renew.claim;
                    let involved = words.nodes(false);
                    drop(self.give_back_on(&involved, &claim.name, claim.id, &ReleaseMode::Open, claim.ttl));
                    Ok(Renewal::Lost)
                }
                Upshot::Open | Upshot::Unknown => {
                    Err(self.too_few(Op::Renew, Some(&renew.claim.name), &heard(&received, index)))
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
    fn mend(&self, renew: &Renew, index: usize) {
        let Some(node) = self.0.nodes.get(index).filter(|_| !fault!("quorum_mends_nothing")) else { return };
        let (node, claim, limit) = (node.clone(), renew.claim.clone(), self.limit(renew.claim.ttl));
        let mut proposal = renew.tenure.token;
        tokio::spawn(async move {
            for _ in 0..ROUNDS {
                let claim = to_node(&claim, proposal, &node);
                let ask = node.store.claim(&claim);
                let said = node.ask(Op::Claim, Some(&claim.name), limit, ask).await;
                let Ok(ClaimStatus { state: State::Refused { counter }, .. }) = said else { return };
                let Some(higher) = counter.max(proposal).after(1) else { return };
                proposal = higher;
            }
        });
    }
}

/// Summarizes each node's result for the lease at `index` in the batch, for an error message.
fn heard(answers: &[Answer<Vec<Result<Renewal>>>], index: usize) -> Heard {
    let mut heard = Heard::default();
    for Answer { node, said, .. } in answers {
        match said.as_ref().map(|renewals| renewals.get(index)) {
            Err(error) | Ok(Some(Err(error))) => heard.failed(node, error),
            Ok(Some(Ok(Renewal::Kept { .. }))) => match node.mute() {
                Some(why) => heard.mute(node, why),
                None => heard.ok(node),
            },
            Ok(Some(Ok(Renewal::Lost)) | None) => heard.mute(node, "it no longer has the lease"),
        }
    }
    heard
}

/// Converts a node's response into one vote for each of the `count` leases.
fn words_of(answer: &Answer<Vec<Result<Renewal>>>, count: usize) -> Vec<RenewalVote> {
    let mute = answer.node.mute().is_some();
    let said = answer.said.as_deref().unwrap_or_default();
    let word = |index: usize| match said.get(index) {
        Some(Ok(Renewal::Kept { ttl, server_time })) => {
            answer.node.tell_time(answer.sent, *server_time);
            if mute { RenewalVote::Silent } else { RenewalVote::Kept(*ttl) }
        }
        Some(Ok(Renewal::Lost)) => RenewalVote::Lost,
        Some(Err(_)) | None => RenewalVote::Silent,
    };
    (0..count).map(word).collect()
}
