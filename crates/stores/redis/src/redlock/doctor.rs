//! Health checks for a quorum. Each check reports the worst result of any node.

use async_trait::async_trait;
use futures_util::future::join_all;
use leasehold_core::{Check, Code, Doctor, Error, LockName, Op, Result, ServerTime, StoreErrorKind};

use super::Quorum;
use super::broadcast::{Report, node_request};

#[async_trait]
impl Doctor for Quorum {
    async fn describe(&self) -> Result<String> {
        let mut responses = self.request(Op::Check, None, self.long_timeout(), |node| {
            node_request(node, async move |store| match store.doctor() {
                Some(doctor) => doctor.describe().await,
                None => Ok(store.to_string()),
            })
        });
        let mut greetings = Vec::new();
        let mut report = Report::default();
        while let Some((response, greeting)) = responses.next_ok(&mut report).await {
            greetings.push((response.index, greeting));
        }
        if greetings.len() < self.majority_size() {
            return Err(self.no_majority(Op::Check, None, &report));
        }
        greetings.sort_unstable();
        let each: Vec<String> = greetings.into_iter().map(|(_, greeting)| greeting).collect();
        Ok(format!("{} of {} nodes: {}", each.len(), self.0.nodes.len(), each.join("; ")))
    }

    async fn ping(&self) -> Result<Option<ServerTime>> {
        let mut responses = self.request(Op::Check, None, self.0.node_timeout, |node| {
            node_request(node, async move |store| match store.doctor() {
                Some(doctor) => doctor.ping().await,
                None => Ok(None),
            })
        });
        let mut count = 0;
        let mut report = Report::default();
        while let Some((response, time)) = responses.next_ok(&mut report).await {
            response.node.record_time(response.sent, time);
            count += 1;
            if count >= self.majority_size() {
                // No server time: each node has its own clock.
                return Ok(None);
            }
        }
        Err(self.no_majority(Op::Check, None, &report))
    }

    async fn checkup(&self) -> Vec<Check> {
        let of_nodes = self.0.nodes.iter().map(|node| async move {
            let own = async {
                let Some(doctor) = node.store.doctor() else { return Ok(Vec::new()) };
                Ok(match doctor.ping().await {
                    Err(Error::Store(error)) if error.kind == StoreErrorKind::Unavailable => {
                        let fix = "bring the node back: locks work only while a majority responds";
                        vec![Check::warning("nodes", Code::QUORUM, error.message, fix)]
                    }
                    _ => doctor.checkup().await,
                })
            };
            // A checkup makes many requests, each with its own timeout.
            let node_checks =
                node.request(Op::Check, None, self.0.node_timeout * CHECKUP_TIMEOUTS, own).await;
            (node, node_checks.unwrap_or_else(|error| vec![Check::failed_by("nodes", &error)]))
        });
        let mut checks: Vec<(String, Check)> = Vec::new();
        for (node, node_checks) in join_all(of_nodes).await {
            for check in node_checks {
                match checks.iter_mut().find(|(_, other)| other.name == check.name) {
                    Some((_, other)) if other.health >= check.health => {}
                    Some(worse) => *worse = (node.name.to_string(), check),
                    None => checks.push((node.name.to_string(), check)),
                }
            }
        }
        let of_node = |(node, check): (String, Check)| {
            let mut check = check;
            check.says = format!("{node}: {}", check.says);
            check
        };
        checks.into_iter().map(of_node).collect()
    }

    async fn baseline(&self, _: &LockName) -> Result<Option<&'static str>> {
        Ok(None)
    }
}

/// The time allowed for one node's checkup, in node timeouts.
const CHECKUP_TIMEOUTS: u32 = 60;
