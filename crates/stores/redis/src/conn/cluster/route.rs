//! Redirects and retries for one request in a cluster.
//!
//! A rejected request was not executed, so it can be sent again to the same or another node. A request with
//! an unknown outcome is never retried here, because only the caller knows whether that is safe.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{Backoff, StoreErrorKind, fault};
use tokio::time::Sleep;

use crate::conn::router::Attempt;
use crate::error::{Failure, Result};

use super::Cluster;
use super::slots::Address;

/// The delays after temporary rejections.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(200)).with_jitter(0.5);
/// How often to refresh the slot map while waiting to connect, in case the node has been replaced.
const REFRESH_INTERVAL: Duration = Duration::from_millis(300);
/// The client backs off after this many consecutive redirects, because nodes that disagree can redirect in a
/// loop.
const MAX_REDIRECTS: u32 = 4;

/// The action to take after a failure.
#[derive(Debug, PartialEq, Eq)]
enum Action {
    /// The slot has moved permanently to this address.
    Moved(u16, Address),
    /// The slot is migrating, and this request must go to the importing node.
    Ask(Address),
    /// The slot is migrating, and the request's keys are split between two nodes.
    Wait,
    /// The slot may have no owner or a new one, so the slot map needs a refresh.
    Refresh,
    /// The error is final.
    GiveUp,
}

fn classify(failure: &Failure, source: &Address) -> Action {
    if failure.is_unknown() {
        return if fault!("cluster_resends_unknown_outcome") { Action::Refresh } else { Action::GiveUp };
    }
    if let Some((slot, to)) = failure.redirect() {
        return match Address::parse(to, source) {
            Some(_) if fault!("cluster_ignores_moved") => Action::GiveUp,
            Some(to) if failure.is("ASK") => Action::Ask(to),
            Some(to) => Action::Moved(slot, to),
            None => Action::Refresh,
        };
    }
    if failure.is("TRYAGAIN") || failure.is_key_migrated() {
        return Action::Wait;
    }
    let is_temporary =
        ["CLUSTERDOWN", "LOADING", "MASTERDOWN", "READONLY"].iter().any(|code| failure.is(code));
    if is_temporary { Action::Refresh } else { Action::GiveUp }
}

/// The redirect and retry state of one request.
#[derive(Debug)]
pub(crate) struct ClusterRoute<'a> {
    cluster: &'a Arc<Cluster>,
    slot: u16,
    /// The target of an `ASK` redirect, used for the next attempt instead of the slot's owner.
    ask_target: Option<Address>,
    redirects: u32,
    retries: u32,
    /// The retry deadline, which counts from the first backoff.
    deadline: Option<Pin<Box<Sleep>>>,
}

impl<'a> ClusterRoute<'a> {
    pub(crate) fn new(cluster: &'a Arc<Cluster>, slot: u16) -> Self {
        Self { cluster, slot, ask_target: None, redirects: 0, retries: 0, deadline: None }
    }

    /// Connects to the slot's owner or the `ASK` target, retrying while it is unavailable.
    pub(crate) async fn next_attempt(&mut self) -> Result<Attempt> {
        loop {
            let ask_target = self.ask_target.take();
            let asking = ask_target.is_some() && !fault!("cluster_omits_asking");
            let Some(address) = ask_target.or_else(|| self.cluster.owner(self.slot)) else {
                let refreshed = self.cluster.refresh(None).await;
                if self.cluster.owner(self.slot).is_none() {
                    let failure = refreshed.err().unwrap_or_else(|| self.cluster_down());
                    self.back_off(failure, None).await?;
                }
                continue;
            };
            let node = self.cluster.node(&address)?;
            // A hung node accepts connections but never responds. It may be replaced before the attempt times
            // out.
            let conn = tokio::select! {
                biased;
                conn = node.link.connection() => conn,
                () = self.wait_until_replaced(&address), if !asking => continue,
            };
            match conn {
                Ok(conn) => return Ok(Attempt { node, conn, asking }),
                Err(failure) if failure.is_unavailable() => {
                    self.back_off(failure.at(&address), Some(&address)).await?
                }
                Err(failure) => return Err(failure.at(&address)),
            }
        }
    }

    /// Polls the slot map until the slot no longer belongs to `address`.
    async fn wait_until_replaced(&self, address: &Address) {
        while self.cluster.owner(self.slot).as_ref() == Some(address) {
            tokio::time::sleep(REFRESH_INTERVAL).await;
            drop(self.cluster.refresh(Some(address)).await);
        }
    }

    pub(crate) async fn on_failure(&mut self, attempt: &Attempt, failure: Failure) -> Result<()> {
        let Some(source) = &attempt.node.address else { return Err(failure) };
        let action = classify(&failure, source);
        let failure = failure.at(source);
        match action {
            Action::Moved(slot, to) => {
                self.cluster.moved(slot, to);
                self.count_redirect(failure).await
            }
            Action::Ask(to) => {
                self.ask_target = Some(to);
                self.count_redirect(failure).await
            }
            Action::Wait => {
                // The redirects so far led to the right node, so they are no sign of a loop.
                self.redirects = 0;
                let failure =
                    Failure::migration_timeout(self.slot, self.cluster.request_timeout()).at(source);
                self.back_off(failure, None).await
            }
            Action::Refresh => {
                let failure =
                    if failure.is("CLUSTERDOWN") { self.cluster_down().at(source) } else { failure };
                self.back_off(failure, Some(source)).await
            }
            Action::GiveUp => {
                if failure.is_unknown() {
                    // The node may be down and about to be replaced.
                    self.cluster.refresh_in_background(Some(source.clone()));
                }
                Err(failure)
            }
        }
    }

    async fn count_redirect(&mut self, failure: Failure) -> Result<()> {
        self.redirects += 1;
        if self.redirects.is_multiple_of(MAX_REDIRECTS) {
            let message = "the cluster nodes disagree about which node owns this slot";
            let failure = Failure::new(StoreErrorKind::Unavailable, message)
                .help("compare their slot maps: `redis-cli --cluster check`")
                .after(failure);
            return self.back_off(failure, None).await;
        }
        Ok(())
    }

    /// Backs off with jitter. If `avoid` is given, also refreshes the slot map, preferably from another node.
    /// Returns `failure` once the retry deadline has passed.
    async fn back_off(&mut self, failure: Failure, avoid: Option<&Address>) -> Result<()> {
        let request_timeout = self.cluster.request_timeout() + self.cluster.extra_time();
        let deadline = self.deadline.get_or_insert_with(|| Box::pin(tokio::time::sleep(request_timeout)));
        let delay = BACKOFF.delay(self.retries);
        self.retries += 1;
        let cluster = self.cluster;
        let wait = async {
            tokio::time::sleep(delay).await;
            if let Some(avoid) = avoid {
                drop(cluster.refresh(Some(avoid)).await);
            }
        };
        tokio::select! {
            () = wait => Ok(()),
            () = deadline => Err(failure),
        }
    }

    /// Returns the error for a cluster that cannot serve this slot.
    fn cluster_down(&self) -> Failure {
        let uncovered = self.cluster.uncovered_slots();
        let message = if uncovered.is_empty() {
            format!("the cluster is down, including slot {}", self.slot)
        } else {
            format!("the cluster is down: no master serves slots {}", uncovered.join(", "))
        };
        Failure::new(StoreErrorKind::Unavailable, message)
            .help("run `redis-cli --cluster check`; `redis-cli --cluster fix` assigns uncovered slots")
    }
}
