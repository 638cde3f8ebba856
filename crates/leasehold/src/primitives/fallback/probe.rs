//! Finds out whether a store that keeps an acquire waiting still answers for other names.

use std::convert::Infallible;
use std::sync::Arc;

use futures_util::FutureExt as _;
use futures_util::future::select_ok;
use leasehold_core::{LockName, Op, Store};

use super::is_unreachable;
use crate::client::Client;
use crate::engine::shared::breaker::{Breaker, Probe};

/// Enough names that some are on a shard that works.
const NAMES: usize = 16;

/// Probes the store after a delay, if `breaker` wants that. `unanswered` is set until one of the names has had an answer.
pub(super) async fn beside(
    name: &LockName,
    client: &Client,
    breaker: &Breaker,
    unanswered: &mut Option<Probe>,
) -> Infallible {
    if client.sleep(breaker.probe_delay()).await.is_ok()
        && let Some(probe) = breaker.start_probe(client.clock().now())
        && let Some(names) = neighbours(name)
    {
        *unanswered = Some(probe);
        if reaches_any(client, names).await {
            *unanswered = None;
            breaker.narrow();
        }
    }
    std::future::pending().await
}

/// Returns names with the prefix of `name`, to which a user may be limited, but without a Redis Cluster hash tag.
fn neighbours(name: &LockName) -> Option<Arc<[LockName]>> {
    let untagged = name.as_str().split('{').next()?;
    let prefix = untagged.rfind(':').map_or("", |colon| &untagged[..=colon]);
    (0..NAMES).map(|index| LockName::parse(&format!("{prefix}leasehold-probe-{index}")).ok()).collect()
}

/// Reads all names at once, until the first has an answer. A refusal is an answer too.
async fn reaches_any(client: &Client, names: Arc<[LockName]>) -> bool {
    let request = move |store: Arc<dyn Store>| {
        let read = |name: &LockName| {
            let store = store.clone();
            let name = name.clone();
            async move { store.inspect(&name).await.err().filter(is_unreachable).map_or(Ok(()), Err) }.boxed()
        };
        select_ok(names.iter().map(read)).map(|first| first.map(drop)).boxed()
    };
    !client.request_with_retry(Op::Inspect, None, request).await.is_err_and(|error| is_unreachable(&error))
}
