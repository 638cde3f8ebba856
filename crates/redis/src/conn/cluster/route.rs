//! Redirects and retries for one request in a cluster.
//!
//! A rejected request was not executed, so it can be sent again to the same or another node. A request with
//! an unknown outcome is never retried here, because only the caller knows whether that is safe.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{Backoff, StoreErrorKind, fault};
use tokio::time::Sleep;

use crate::conn::router::Visit;
use crate::error::{Fail, Result};

use super::Cluster;
use super::slots::Address;

/// The delays after temporary rejections.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(200)).with_jitter(0.5);
/// How often to refresh the slot map while waiting to connect, in case the node has been replaced.
const LOOK_EVERY: Duration = Duration::from_millis(300);
/// The client backs off after this many consecutive redirects, because nodes that disagree can redirect in a
/// loop.
const MOST_SENT_ON: u32 = 4;

/// The action to take after a failure.
#[derive(Debug, PartialEq, Eq)]
enum Next {
    /// The slot has moved permanently to this address.
    Moved(u16, Address),
    /// The slot is migrating, and this request must go to the importing node.
    Ask(Address),
    /// The slot is migrating, and the request's keys are split between two nodes.
    Wait,
    /// The slot may have no owner or a new one, so the slot map needs a refresh.
    Look,
    /// The error is final.
    Over,
}

fn judge(fail: &Fail, asked: &Address) -> Next {
    if fail.outcome_unknown() {
        return if fault!("cluster_resends_unknown") { Next::Look } else { Next::Over };
    }
    if let Some((slot, to)) = fail.elsewhere() {
        return match Address::parse(to, asked) {
            Some(_) if fault!("cluster_ignores_moved") => Next::Over,
            Some(to) if fail.is("ASK") => Next::Ask(to),
            Some(to) => Next::Moved(slot, to),
            None => Next::Look,
        };
    }
    if fail.is("TRYAGAIN") || fail.is_half_moved() {
        return Next::Wait;
    }
    let passes = ["CLUSTERDOWN", "LOADING", "MASTERDOWN", "READONLY"].iter().any(|word| fail.is(word));
    if passes { Next::Look } else { Next::Over }
}

/// The redirect and retry state of one request.
#[derive(Debug)]
pub(crate) struct Hops<'a> {
    cluster: &'a Arc<Cluster>,
    slot: u16,
    /// The target of an `ASK` redirect, used for the next attempt instead of the slot's owner.
    asks: Option<Address>,
    sent_on: u32,
    pauses: u32,
    /// The retry deadline, which counts from the first backoff.
    end: Option<Pin<Box<Sleep>>>,
}

impl<'a> Hops<'a> {
    pub(crate) fn new(cluster: &'a Arc<Cluster>, slot: u16) -> Self {
        Self { cluster, slot, asks: None, sent_on: 0, pauses: 0, end: None }
    }

    /// Connects to the slot's owner or the `ASK` target, retrying while it is unavailable.
    pub(crate) async fn here(&mut self) -> Result<Visit> {
        loop {
            let asks = self.asks.take();
            let asking = asks.is_some() && !fault!("cluster_forgets_asking");
            let Some(address) = asks.or_else(|| self.cluster.owner(self.slot)) else {
                let learnt = self.cluster.learn(None).await;
                if self.cluster.owner(self.slot).is_none() {
                    let fail = learnt.err().unwrap_or_else(|| self.uncovered());
                    self.pause(fail, None).await?;
                }
                continue;
            };
            let node = self.cluster.node(&address)?;
            // A hung node accepts connections but never responds. It may be replaced before the attempt times
            // out.
            let live = tokio::select! {
                biased;
                live = node.link.live() => live,
                () = self.replaced(&address), if !asking => continue,
            };
            match live {
                Ok(live) => return Ok(Visit { node, live, asking }),
                Err(fail) if fail.is_away() => self.pause(fail.at(&address), Some(&address)).await?,
                Err(fail) => return Err(fail.at(&address)),
            }
        }
    }

    /// Polls the slot map until the slot no longer belongs to `address`.
    async fn replaced(&self, address: &Address) {
        while self.cluster.owner(self.slot).as_ref() == Some(address) {
            tokio::time::sleep(LOOK_EVERY).await;
            drop(self.cluster.learn(Some(address)).await);
        }
    }

    pub(crate) async fn turn(&mut self, visit: &Visit, fail: Fail) -> Result<()> {
        let Some(asked) = &visit.node.address else { return Err(fail) };
        let next = judge(&fail, asked);
        let fail = fail.at(asked);
        match next {
            Next::Moved(slot, to) => {
                self.cluster.moved(slot, to);
                self.sent_on(fail).await
            }
            Next::Ask(to) => {
                self.asks = Some(to);
                self.sent_on(fail).await
            }
            Next::Wait => {
                // The redirects so far led to the right node, so they are no sign of a loop.
                self.sent_on = 0;
                let fail = Fail::in_two_places(self.slot, self.cluster.limit()).at(asked);
                self.pause(fail, None).await
            }
            Next::Look => {
                let fail = if fail.is("CLUSTERDOWN") { self.uncovered().at(asked) } else { fail };
                self.pause(fail, Some(asked)).await
            }
            Next::Over => {
                if fail.outcome_unknown() {
                    // The node may be down and about to be replaced.
                    self.cluster.relearn(Some(asked.clone()));
                }
                Err(fail)
            }
        }
    }

    async fn sent_on(&mut self, fail: Fail) -> Result<()> {
        self.sent_on += 1;
        if self.sent_on.is_multiple_of(MOST_SENT_ON) {
            let message = "the cluster nodes disagree about which node owns this slot";
            let fail = Fail::new(StoreErrorKind::Unavailable, message)
                .help("compare their slot maps: `redis-cli --cluster check`")
                .after(fail);
            return self.pause(fail, None).await;
        }
        Ok(())
    }

    /// Backs off with jitter. If `avoid` is given, also refreshes the slot map, preferably from another node.
    /// Returns `fail` once the retry deadline has passed.
    async fn pause(&mut self, fail: Fail, avoid: Option<&Address>) -> Result<()> {
        let limit = self.cluster.limit();
        let end = self.end.get_or_insert_with(|| Box::pin(tokio::time::sleep(limit)));
        let delay = BACKOFF.delay(self.pauses);
        self.pauses += 1;
        let cluster = self.cluster;
        let wait = async {
            tokio::time::sleep(delay).await;
            if let Some(avoid) = avoid {
                drop(cluster.learn(Some(avoid)).await);
            }
        };
        tokio::select! {
            () = wait => Ok(()),
            () = end => Err(fail),
        }
    }

    /// Returns the error for a cluster that cannot serve this slot.
    fn uncovered(&self) -> Fail {
        let uncovered = self.cluster.uncovered();
        let message = if uncovered.is_empty() {
            format!("the cluster is down, including slot {}", self.slot)
        } else {
            format!("the cluster is down: no master serves slots {}", uncovered.join(", "))
        };
        Fail::new(StoreErrorKind::Unavailable, message)
            .help("run `redis-cli --cluster check`; `redis-cli --cluster fix` assigns uncovered slots")
    }
}
