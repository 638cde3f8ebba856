//! Sends the first proposals of many claims, or many releases, to each node in one call. Each claim is still decided by
//! its own votes, and whatever follows its first proposal is sent alone.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::future::{join, join_all};
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::store_support::{claim_each, release_each};
use leasehold_core::{
    BootTime, Claim, ClaimId, ClaimKind, ClaimStatus, LockName, OnResult, Op, Release, ReleaseMode, Result,
    Store as _, Token,
};
use tokio::sync::mpsc::{self, UnboundedSender};

use super::Quorum;
use super::broadcast::{ClaimRequests, Response, Responses};
use super::claim::{Ballot, to_node};
use super::node::Node;
use super::release::NodeRelease;

impl Quorum {
    pub(super) async fn claim_batch(&self, claims: &[Claim], on_result: OnResult<'_, ClaimStatus>) {
        let lowest = self.proposal(None);
        let now = self.0.clock.now();
        let mut by_timeout = BTreeMap::<Duration, Vec<_>>::new();
        let mut alone = Vec::new();
        for (at, claim) in claims.iter().enumerate() {
            match self.first_proposal(claim, lowest) {
                Some(proposal) => {
                    self.0.unreleased.sending(claim, now);
                    by_timeout.entry(self.timeout_for(claim.ttl)).or_default().push((at, proposal));
                }
                None => {
                    alone.push(async move { on_result(at, self.claim(claim, ClaimKind::Ordinary).await) })
                }
            }
        }
        let mut votes = Vec::with_capacity(claims.len());
        for (timeout, batch) in by_timeout {
            let responses = self.send_proposals(claims, &batch, timeout);
            votes.extend(batch.into_iter().zip(responses).map(|((at, proposal), responses)| async move {
                on_result(at, self.vote(&claims[at], Some(Ballot { proposal, responses })).await);
            }));
        }
        join(join_all(votes), join_all(alone)).await;
    }

    /// Returns the token to propose for a claim that can be sent at once. Most claims get `lowest`, so that a node
    /// receives their parameters once.
    fn first_proposal(&self, claim: &Claim, lowest: Option<Token>) -> Option<Token> {
        let cache = self.cache().get(&claim.name).copied().unwrap_or_default();
        if cache.conflicts > 0 || self.0.capabilities.check(claim).is_err() {
            return None;
        }
        let above = claim.seen.max(cache.highest);
        if lowest > above { lowest } else { self.proposal(above) }
    }

    /// Sends the claims at these indices to every node, and returns the responses to each.
    fn send_proposals(
        &self,
        claims: &[Claim],
        batch: &[(usize, Token)],
        timeout: Duration,
    ) -> Vec<Responses<ClaimStatus>> {
        let (senders, receivers): (Vec<_>, Vec<_>) = batch.iter().map(|_| mpsc::unbounded_channel()).unzip();
        let requests = self.0.nodes.iter().enumerate().map(|(index, node)| {
            let time = node.time();
            let claims = batch.iter().map(|(at, proposal)| to_node(&claims[*at], *proposal, time)).collect();
            let request = claim_on(node.clone(), index, claims, senders.clone(), self.0.clock.now(), timeout);
            (node.clone(), tokio::spawn(request).abort_handle())
        });
        let requests = Arc::new(ClaimRequests(requests.collect()));
        receivers.into_iter().map(|receiver| Responses::new(receiver, requests.clone())).collect()
    }

    pub(super) async fn release_batch(
        &self,
        leases: &[(LockName, ClaimId)],
        on_result: OnResult<'_, Release>,
    ) {
        let (senders, receivers): (Vec<_>, Vec<_>) = leases.iter().map(|_| mpsc::unbounded_channel()).unzip();
        let all = Arc::<[_]>::from(leases);
        let ttl = *self.0.capabilities.ttl.end();
        let mut by_node: Vec<Vec<NodeRelease>> =
            self.0.nodes.iter().map(|_| Vec::with_capacity(leases.len())).collect();
        for ((name, id), sender) in leases.iter().zip(senders) {
            let releases =
                self.node_releases(0..self.0.nodes.len(), name, *id, &ReleaseMode::Open, ttl, sender);
            by_node.iter_mut().zip(releases).for_each(|(batch, release)| batch.push(release));
        }
        for (node, releases) in self.0.nodes.iter().zip(by_node) {
            tokio::spawn(release_on(
                node.clone(),
                all.clone(),
                releases,
                self.0.clock.now(),
                self.timeout_for(ttl),
            ));
        }
        join_all(leases.iter().zip(receivers).enumerate().map(|(at, ((name, id), responses))| async move {
            on_result(at, self.count_releases(name, *id, responses).await);
        }))
        .await;
    }
}

async fn claim_on(
    node: Arc<Node>,
    index: usize,
    claims: Vec<Claim>,
    senders: Vec<UnboundedSender<Response<ClaimStatus>>>,
    sent: BootTime,
    timeout: Duration,
) {
    let batch = Outstanding::new(senders, |sender: UnboundedSender<_>, result| {
        // The caller may have stopped reading responses.
        drop(sender.send(Response { node: node.clone(), index, sent, result }));
    });
    let on_result = |at, result| batch.finish(at, result);
    let call = async {
        if node.keeps_tombstones {
            node.store.claim_fresh(&claims, &on_result).await;
        } else {
            claim_each(&*node.store, &claims, &on_result).await;
        }
        batch.outcome()
    };
    batch.finish_rest(node.request(Op::Claim, None, timeout, call).await);
}

async fn release_on(
    node: Arc<Node>,
    leases: Arc<[(LockName, ClaimId)]>,
    releases: Vec<NodeRelease>,
    sent: BootTime,
    timeout: Duration,
) {
    let batch = Outstanding::new(releases, |mut release: NodeRelease, result| {
        if !release.record(sent, result) {
            tokio::spawn(release.retry());
        }
    });
    let on_result = |at, result| batch.finish(at, result);
    let call = async {
        if node.keeps_tombstones {
            node.store.release_settled(&leases, &on_result).await;
        } else {
            release_each(&*node.store, &leases, &on_result).await;
        }
        batch.outcome()
    };
    batch.finish_rest(node.request(Op::Release, None, timeout, call).await);
}

/// The requests of one node's batch. Each is passed to `deliver` once, with its result.
struct Outstanding<R, F> {
    state: Mutex<Progress<R>>,
    deliver: F,
}

struct Progress<R> {
    requests: Vec<Option<R>>,
    /// Whether the last result was a success, which tells the state of the node.
    outcome: Result<()>,
}

impl<R, F> Outstanding<R, F> {
    fn new(requests: Vec<R>, deliver: F) -> Self {
        let requests = requests.into_iter().map(Some).collect();
        Self { state: Mutex::new(Progress { requests, outcome: Ok(()) }), deliver }
    }

    fn finish<T>(&self, at: usize, result: Result<T>)
    where
        F: Fn(R, Result<T>),
    {
        let mut state = self.state();
        state.outcome = result.as_ref().map(drop).map_err(Clone::clone);
        if let Some(request) = state.requests.get_mut(at).and_then(Option::take) {
            (self.deliver)(request, result);
        }
    }

    fn outcome(&self) -> Result<()> {
        self.state().outcome.clone()
    }

    /// Gives the error of a call that timed out to the requests without a result.
    fn finish_rest<T>(&self, call: Result<()>)
    where
        F: Fn(R, Result<T>),
    {
        if let Err(error) = call {
            self.state()
                .requests
                .drain(..)
                .flatten()
                .for_each(|request| (self.deliver)(request, Err(error.clone())));
        }
    }

    fn state(&self) -> MutexGuard<'_, Progress<R>> {
        self.state.lock().ignore_poison()
    }
}
