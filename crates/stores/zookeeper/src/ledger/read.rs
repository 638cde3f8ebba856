//! Reads one lock's markers or records.
//!
//! A size must be checked before each read, so a directory takes a survey of three round trips, and then one to read it.
//! The survey serves later reads too, and can run ahead.

use std::collections::HashMap;
use std::sync::Arc;

use futures_util::future::{OptionFuture, join, join_all, join4, try_join_all};
use leasehold_core::{LockName, MarkerKind};

use super::{LARGE_BATCH, NodeData, read_all};
use crate::conn::Session;
use crate::conn::client::{MAX_CHILDREN, check_children, check_data};
use crate::error::Result;
use crate::state::Context;
use crate::state::cooldown::server_time;
use crate::state::surveys::{MAX_SURVEYED, SmallNodes};

/// How a server catches up before a read, so that the result has what was written through other servers.
#[derive(Clone, Copy)]
pub(super) enum Barrier {
    /// With its leader, which may have been deposed.
    Sync,
    /// By a write that passes through a quorum. The grant before the read may have come through another server.
    Quorum,
}

impl Barrier {
    pub(super) async fn pass(self, session: &Session, path: &str) -> Result<()> {
        match self {
            Self::Sync => session.sync(path).await,
            Self::Quorum => session.quorum_exists(path).await.map(drop),
        }
    }
}

/// Returns the last `max` nodes of a directory by name, and the server's time. Returns `None` if there are none.
pub(super) async fn read_directory(
    cx: &Context,
    session: &Session,
    directory: &str,
    max: usize,
    barrier: Barrier,
) -> Result<Option<(Vec<NodeData>, i64)>> {
    let cell = cx.surveys.of(directory, cx.clock.now());
    let mut is_empty = false;
    let check = async {
        let small = survey(session, directory, max, barrier).await?;
        is_empty = small.is_none();
        Result::<_>::Ok(small.unwrap_or_default())
    };
    let small = cell.get_or_try_init(|| check).await?;
    if is_empty {
        return Ok(None);
    }
    let expected: Vec<_> = small.with(|nodes| nodes.iter().rev().take(max).cloned().collect());
    let paths: Vec<_> = expected.iter().map(|node| format!("{directory}/{node}")).collect();
    let (now, synced, listed, read) = join4(
        OptionFuture::from((!expected.is_empty()).then(|| server_time(cx, session))),
        barrier.pass(session, directory),
        session.children(directory),
        join_all(paths.iter().map(|path| session.read_unchecked(path))),
    )
    .await;
    let listed = synced.and(listed)?;
    small.with(|nodes| nodes.retain(|node| !expected.contains(node)));
    if listed.is_empty() {
        return Ok(None);
    }
    let mut read: HashMap<_, _> = expected.into_iter().zip(read).collect();
    let mut found = Vec::new();
    let mut unexpected = Vec::new();
    for node in last(listed, max) {
        match read.remove(&node) {
            Some(result) => found.extend(result?.map(|(data, stat)| (node, data, stat))),
            None => unexpected.push(node),
        }
    }
    let now = async { if let Some(now) = now { now } else { server_time(cx, session).await } };
    let (now, others) = join(now, read_all(session, directory, unexpected, LARGE_BATCH)).await;
    found.extend(others?);
    let readable = found.iter().filter(|(node, _, stat)| check_data(node, stat).is_ok());
    small.with(|nodes| nodes.extend(readable.map(|(node, _, _)| node.clone())));
    Ok(Some((found, now?)))
}

/// Starts the surveys of a job's entry and history. A run reads them soon after its run-once markers.
pub(super) fn survey_ahead(cx: &Context, session: &Arc<Session>, name: &LockName) {
    for directory in [cx.paths.markers(MarkerKind::Job, name), cx.paths.records(name)] {
        let cell = cx.surveys.of(&directory, cx.clock.now());
        let session = session.clone();
        if !cell.initialized() {
            tokio::spawn(async move {
                let check = async {
                    survey(&session, &directory, MAX_SURVEYED, Barrier::Sync)
                        .await
                        .map(Option::unwrap_or_default)
                };
                // After a failure, the reader makes its own survey.
                drop(cell.get_or_try_init(|| check).await);
            });
        }
    }
}

/// Checks the sizes of a directory and of its last `max` nodes. Returns `None` if it has no nodes.
async fn survey(
    session: &Session,
    directory: &str,
    max: usize,
    barrier: Barrier,
) -> Result<Option<SmallNodes>> {
    let (passed, stat) = join(barrier.pass(session, directory), session.stat(directory)).await;
    let Some(stat) = passed.and(stat)? else { return Ok(None) };
    check_children(directory, &stat, MAX_CHILDREN)?;
    if stat.num_children == 0 {
        // As in `list_or_remove`, but nothing depends on the response.
        drop(session.client().delete(directory, None));
        return Ok(None);
    }
    let nodes = last(session.children(directory).await?, max.min(MAX_SURVEYED));
    let paths: Vec<_> = nodes.iter().map(|node| format!("{directory}/{node}")).collect();
    let stats = try_join_all(paths.iter().map(|path| session.stat(path))).await?;
    let readable = nodes
        .into_iter()
        .zip(stats)
        .filter_map(|(node, stat)| check_data(&node, &stat?).is_ok().then_some(node));
    let small = SmallNodes::default();
    small.with(|nodes| nodes.extend(readable));
    Ok(Some(small))
}

/// Returns the last `max` names, in order.
pub(super) fn last(mut nodes: Vec<String>, max: usize) -> Vec<String> {
    nodes.sort_unstable();
    nodes.split_off(nodes.len().saturating_sub(max))
}
