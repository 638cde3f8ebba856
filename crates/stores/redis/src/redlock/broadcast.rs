//! Sends a request to all nodes concurrently. Each node has its own timeout, the caller reads responses as
//! they arrive, and slow requests continue in the background.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use leasehold_core::store_support::{minutes_and_seconds, never_connected};
use leasehold_core::{
    BootTime, Code, Effect, Error, ErrorDetail, LockName, Op, Result, Store, StoreError, StoreErrorKind,
};
use tokio::sync::mpsc;
use tokio::task::AbortHandle;

use super::Quorum;
use super::node::Node;

/// One node's response.
pub(super) struct Response<T> {
    pub(super) node: Arc<Node>,
    pub(super) index: usize,
    pub(super) sent: BootTime,
    pub(super) result: Result<T>,
}

/// A stream of responses.
pub(super) struct Responses<T> {
    receiver: mpsc::UnboundedReceiver<Response<T>>,
    _claims: Arc<ClaimRequests>,
}

/// The requests that carry a claim, or a batch of claims, to each node.
pub(super) struct ClaimRequests(pub(super) Vec<(Arc<Node>, AbortHandle)>);

impl Drop for ClaimRequests {
    /// Stops claims that have reached no node, because their caller will not withdraw them.
    fn drop(&mut self) {
        if self.0.iter().all(|(node, _)| node.unsent(Op::Claim, None).is_some()) {
            self.0.iter().for_each(|(_, request)| request.abort());
        }
    }
}

impl<T> Responses<T> {
    pub(super) fn new(receiver: mpsc::UnboundedReceiver<Response<T>>, claims: Arc<ClaimRequests>) -> Self {
        Self { receiver, _claims: claims }
    }

    /// Returns the next successful response and records failures in `report`. Returns `None` after the last
    /// node.
    pub(super) async fn next_ok(&mut self, report: &mut Report) -> Option<(Response<()>, T)> {
        while let Some(Response { node, index, sent, result }) = self.next().await {
            match result {
                Ok(result) => {
                    report.ok(&node);
                    return Some((Response { node, index, sent, result: Ok(()) }, result));
                }
                Err(error) => report.failed(&node, &error),
            }
        }
        None
    }

    /// Returns the next response, or `None` after the last node.
    pub(super) async fn next(&mut self) -> Option<Response<T>> {
        self.receiver.recv().await
    }
}

impl Quorum {
    /// Sends a request to every node immediately, whether or not the caller reads the responses.
    pub(super) fn request<T: Send + 'static>(
        &self,
        op: Op,
        name: Option<&LockName>,
        timeout: Duration,
        call: impl Fn(&Arc<Node>) -> BoxFuture<'static, Result<T>>,
    ) -> Responses<T> {
        let (sender, receiver) = mpsc::unbounded_channel();
        let mut claims = Vec::new();
        for (index, node) in self.0.nodes.iter().enumerate() {
            let call = call(node);
            let node = node.clone();
            let sender = sender.clone();
            let name = name.cloned();
            let sent = self.0.clock.now();
            let request = tokio::spawn(async move {
                let result = node.request(op, name.as_ref(), timeout, call).await;
                // The caller may have stopped reading responses.
                drop(sender.send(Response { node, index, sent, result }));
            });
            claims.extend((op == Op::Claim).then(|| (self.0.nodes[index].clone(), request.abort_handle())));
        }
        Responses::new(receiver, Arc::new(ClaimRequests(claims)))
    }

    /// Returns the successful responses if they are a majority. Once it has a majority, it waits for the other nodes
    /// for as long as `grace` returns, except for those that are known to be down.
    pub(super) async fn gather<T>(
        &self,
        op: Op,
        name: Option<&LockName>,
        mut responses: Responses<T>,
        grace: impl Fn() -> Duration,
    ) -> Result<Vec<T>> {
        let mut results = Vec::new();
        let mut report = Report::default();
        let mut deadline = None;
        let mut pending: Vec<&Arc<Node>> = self.0.nodes.iter().collect();
        let clock = &self.0.clock;
        loop {
            let response = if results.len() < self.majority_size() {
                responses.next().await
            } else if pending.iter().all(|node| node.is_down()) {
                None
            } else {
                let deadline = deadline.get_or_insert_with(|| clock.now().after(grace()));
                clock.within(deadline.since(clock.now()), responses.next()).await.flatten()
            };
            let Some(Response { node, result, .. }) = response else { break };
            pending.retain(|other| !Arc::ptr_eq(other, &node));
            match result {
                Ok(result) => {
                    report.ok(&node);
                    results.push(result);
                }
                Err(error) => report.failed(&node, &error),
            }
        }
        if results.len() < self.majority_size() {
            return Err(self.no_majority(op, name, &report));
        }
        Ok(results)
    }

    /// Builds the error for a request that the caller gave up on while nodes were still connecting. Returns `None`
    /// unless enough nodes are known to be unresponsive to block a majority, or a claim has reached none.
    pub(super) fn silent_majority(&self, op: Op, name: Option<&LockName>) -> Option<Error> {
        // The abandoned request may still take effect, unless it is a claim that has reached no node.
        let mut report = Report { unknown: true, ..Report::default() };
        for node in &self.0.nodes {
            match node.failure() {
                Some(error) => report.failed(node, &error),
                None => report.ok(node),
            }
        }
        let is_unsent = op == Op::Claim && self.0.nodes.iter().all(|node| node.unsent(op, name).is_some());
        if report.ok >= self.majority_size() {
            return is_unsent.then(|| never_connected(op, name, &self.to_string()));
        }
        let mut error = self.no_majority(op, name, &report);
        if let (Error::Store(error), true) = (&mut error, is_unsent) {
            error.effect = Effect::None;
        }
        Some(error)
    }

    /// Builds the error for a request that did not reach a majority.
    pub(super) fn no_majority(&self, op: Op, name: Option<&LockName>, report: &Report) -> Error {
        let Report { result, ok, failures, helps, unknown, restart_delays: _ } = report;
        let nodes = self.0.nodes.len();
        let needed = self.majority_size();
        if let Some(error) = self.started_recently(op, report) {
            return name.map_or(error.clone(), |name| error.about(name)).into();
        }
        let summary = format!("{ok} of {nodes} nodes answered, {needed} are needed");
        let result: Vec<String> = result.iter().map(|(node, text)| format!("{node} {text}")).collect();
        let message = format!("{summary}: {}", result.join("; "));
        let is_read = matches!(op, Op::Inspect | Op::List | Op::Check);
        // If all nodes fail in the same way, such as a wrong password or a late request, keep that error's
        // kind and code. Mixed results are a quorum error.
        let refusals = failures.iter().filter(|(kind, _)| *kind != StoreErrorKind::Unavailable);
        let refusal = refusals.min_by_key(|(kind, _)| *kind != StoreErrorKind::Denied);
        let (kind, code) = match failures.as_slice() {
            [(kind, code), rest @ ..]
                if rest.iter().all(|other| other == &(*kind, *code))
                    && failures.len() == nodes
                    && !unknown =>
            {
                (*kind, *code)
            }
            // A node that denies access is misconfigured, not down, so the error must not trigger fail-open.
            _ => match refusal {
                Some((StoreErrorKind::Denied, code)) => (StoreErrorKind::Denied, *code),
                Some((kind, Code::UNRECOGNIZED)) => (*kind, Code::UNRECOGNIZED),
                Some((kind, _)) => (*kind, Code::QUORUM),
                None => (StoreErrorKind::Unavailable, Code::QUORUM),
            },
        };
        let error = StoreError::new(kind, op, self).with_message(message).code(code);
        let help = match helps.as_slice() {
            [help, rest @ ..] if rest.iter().all(|other| other == help) => help,
            _ => "run leasehold doctor to see what is wrong with each node",
        };
        let error = error.help(help).detail(ErrorDetail::NoMajority { summary, nodes: result });
        let error = if *unknown && !is_read { error.unknown() } else { error };
        name.map_or(error.clone(), |name| error.about(name)).into()
    }

    /// Builds the error for a vote that the nodes in their restart delay would have completed. Returns `None` if it
    /// failed for another reason too.
    fn started_recently(&self, op: Op, report: &Report) -> Option<StoreError> {
        // A node that refuses the client must be reported: that error is not an outage.
        if report.failures.iter().any(|(kind, _)| *kind != StoreErrorKind::Unavailable) {
            return None;
        }
        let mut delays = report.restart_delays.clone();
        delays.sort_unstable();
        let left = *delays.get(self.majority_size().checked_sub(report.ok + 1)?)?;
        let message = format!(
            "{} of {} nodes started recently and may have lost held locks, so nothing is granted for another {}",
            delays.len(),
            self.0.nodes.len(),
            minutes_and_seconds(left),
        );
        let help = "restart_delay=0s in the URL skips this wait, which is safe only if every node syncs each write \
                    to disk (appendfsync always), or for a first trial on a quorum that has never granted a lock";
        let error =
            StoreError::new(StoreErrorKind::Unavailable, op, self).with_message(message).code(Code::QUORUM);
        let error = error.help(help).detail(ErrorDetail::RestartDelay { left });
        Some(if report.unknown { error.unknown() } else { error })
    }
}

/// The result from each node, collected for an error message.
#[derive(Debug, Default)]
pub(super) struct Report {
    /// Each node's name and result. They are joined only if there is an error.
    result: Vec<(Arc<str>, Cow<'static, str>)>,
    ok: usize,
    failures: Vec<(StoreErrorKind, Code)>,
    /// The help texts of the failures.
    helps: Vec<String>,
    /// Whether a failed request may still have taken effect.
    unknown: bool,
    /// The time left for each node that is in its restart delay.
    restart_delays: Vec<Duration>,
}

impl Report {
    pub(super) fn ok(&mut self, node: &Node) {
        self.result.push((node.name.clone(), "ok".into()));
        self.ok += 1;
    }

    pub(super) fn excluded(&mut self, node: &Node, why: &str) {
        self.result.push((node.name.clone(), format!("cannot vote because {why}").into()));
        self.failures.push((StoreErrorKind::Unavailable, Code::QUORUM));
    }

    pub(super) fn failed(&mut self, node: &Node, error: &Error) {
        self.unknown |= error.outcome_unknown();
        self.helps.extend(error.help());
        if let Some(ErrorDetail::RestartDelay { left }) = error.detail() {
            self.restart_delays.push(*left);
        }
        let (kind, text) = match error {
            Error::Store(error) if !error.message.is_empty() => (error.kind, error.message.clone()),
            Error::Store(error) => (error.kind, error.to_string()),
            other => (StoreErrorKind::Unexpected, other.to_string()),
        };
        self.result.push((node.name.clone(), text.into()));
        self.failures.push((kind, error.code()));
    }
}

/// Returns an owned future for a request to a node's store.
pub(super) fn node_request<T, F>(
    node: &Arc<Node>,
    call: impl FnOnce(Arc<dyn Store>) -> F,
) -> BoxFuture<'static, Result<T>>
where
    F: Future<Output = Result<T>> + Send + 'static,
{
    Box::pin(call(node.store.clone()))
}
