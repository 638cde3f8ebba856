//! Releases a claim on the nodes of a quorum. A release that fails on a node is retried in the background.

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{Backoff, BootTime, ClaimId, Clock, Error, LockName, Op, Release, ReleaseMode, Result};
use tokio::sync::{mpsc, watch};

use super::Quorum;
use super::broadcast::{Report, Response};
use super::node::Node;
use super::unreleased::Pending;

/// The delays between attempts to release a claim on a node. The claim's expiry ends them.
const RELEASE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::MAX);

/// The release of one claim on one node.
pub(super) struct NodeRelease {
    node: Arc<Node>,
    index: usize,
    name: LockName,
    id: ClaimId,
    mode: ReleaseMode,
    clock: Clock,
    timeout: Duration,
    /// When the claim has expired, so that no attempt is needed.
    ends: BootTime,
    /// Receives the first result.
    sender: Option<mpsc::UnboundedSender<Response<Release>>>,
    cleanup: Option<watch::Receiver<()>>,
    _pending: Pending,
}

impl NodeRelease {
    /// Records the result of an attempt, and returns whether it was the last.
    pub(super) fn record(&mut self, sent: BootTime, result: Result<Release>) -> bool {
        let is_done = result.is_ok();
        // `close` waits for a slow node, but not for one that rejects the request.
        if !result.as_ref().is_err_and(Error::outcome_unknown) {
            self.cleanup = None;
        }
        if let Some(sender) = self.sender.take() {
            // The caller may have stopped reading responses.
            drop(sender.send(Response { node: self.node.clone(), index: self.index, sent, result }));
        }
        is_done || self.clock.now() >= self.ends
    }

    async fn attempt(&mut self) -> bool {
        let sent = self.clock.now();
        let call = self.node.store.release(&self.name, self.id, self.mode.clone());
        let result = self.node.request(Op::Release, Some(&self.name), self.timeout, call).await;
        self.record(sent, result)
    }

    /// Continues after a failed attempt, until one succeeds or the claim expires.
    pub(super) async fn retry(mut self) {
        let mut backoff = RELEASE_BACKOFF;
        loop {
            self.clock.sleep_until(self.clock.now().after(backoff.next_delay()).min(self.ends)).await;
            if self.attempt().await {
                return;
            }
        }
    }
}

impl Quorum {
    /// Releases a claim on every node, including those that never responded and so may have granted it.
    /// Returns a channel with each node's first result. A failed release is retried until it succeeds or the
    /// claim expires.
    pub(super) fn release_everywhere(
        &self,
        name: &LockName,
        id: ClaimId,
        mode: &ReleaseMode,
        ttl: Duration,
    ) -> mpsc::UnboundedReceiver<Response<Release>> {
        let all: Vec<usize> = (0..self.0.nodes.len()).collect();
        self.release_on(&all, name, id, mode, ttl)
    }

    /// Like `release_everywhere`, but only on the nodes in `on`.
    pub(super) fn release_on(
        &self,
        on: &[usize],
        name: &LockName,
        id: ClaimId,
        mode: &ReleaseMode,
        ttl: Duration,
    ) -> mpsc::UnboundedReceiver<Response<Release>> {
        let (sender, receiver) = mpsc::unbounded_channel();
        let nodes = (0..self.0.nodes.len()).filter(|index| on.contains(index));
        for mut release in self.node_releases(nodes, name, id, mode, ttl, sender) {
            tokio::spawn(async move {
                if !release.attempt().await {
                    release.retry().await;
                }
            });
        }
        receiver
    }

    /// Prepares the releases of a claim on these nodes. Each sends its first result to `sender`.
    pub(super) fn node_releases(
        &self,
        nodes: impl Iterator<Item = usize>,
        name: &LockName,
        id: ClaimId,
        mode: &ReleaseMode,
        ttl: Duration,
        sender: mpsc::UnboundedSender<Response<Release>>,
    ) -> impl Iterator<Item = NodeRelease> {
        let now = self.0.clock.now();
        let timeout = self.timeout_for(ttl);
        let ends = now.after(ttl);
        let expires = self.0.unreleased.ttl(id).map_or(ends, |ttl| now.after(ttl));
        nodes.map(move |index| NodeRelease {
            node: self.0.nodes[index].clone(),
            index,
            name: name.clone(),
            id,
            mode: mode.clone(),
            clock: self.0.clock.clone(),
            timeout,
            ends,
            sender: Some(sender.clone()),
            cleanup: Some(self.0.cleanup.subscribe()),
            _pending: self.0.unreleased.track(name, id, index, expires),
        })
    }

    /// Returns the result of a release as soon as the nodes' responses decide it.
    pub(super) async fn count_releases(
        &self,
        name: &LockName,
        id: ClaimId,
        mut responses: mpsc::UnboundedReceiver<Response<Release>>,
    ) -> Result<Release> {
        let mut released = 0;
        let mut not_held = 0;
        let mut outcome = Release::NotHeld;
        let mut report = Report::default();
        while let Some(response) = responses.recv().await {
            match response.result {
                Ok(Release::NotHeld) => not_held += 1,
                Ok(result) => {
                    released += 1;
                    outcome = result;
                }
                Err(error) => {
                    report.failed(&response.node, &error);
                    continue;
                }
            }
            report.ok(&response.node);
            // Decide by majority: one node may still hold a lease that expired on the others, or may never
            // have held it.
            if released >= self.majority_size() {
                self.0.unreleased.forget(id);
                return Ok(outcome);
            }
            if not_held >= self.blocking_minority() {
                return Ok(Release::NotHeld);
            }
        }
        if released + not_held >= self.majority_size() {
            return Ok(outcome);
        }
        Err(self.no_majority(Op::Release, Some(name), &report))
    }
}
