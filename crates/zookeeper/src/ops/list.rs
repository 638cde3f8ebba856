//! Lists lock names.

use futures_util::future::try_join_all;
use leasehold_core::LockName;
use leasehold_core::store_support::PAGE_SIZE;
use tokio::sync::OnceCell;
use zookeeper_client::Error;

use crate::conn::Session;
use crate::error::Result;
use crate::state::Context;
use crate::state::cooldown::server_time;
use crate::state::listing::Candidates;
use crate::state::queue::{QueueView, read_queue};

/// The maximum number of locks that are examined concurrently.
const MAX_CONCURRENT: usize = 250;
/// A directory with more nodes than this counts as a queue without being read.
const MAX_NODES_READ: i32 = 64;

pub(crate) async fn list_names(
    cx: &Context,
    prefix: &str,
    after: Option<&LockName>,
) -> Result<Vec<LockName>> {
    let session = cx.sessions.any().await?;
    let resumed = cx.listings.resume(prefix, after, cx.clock.now());
    let continues = resumed.is_some();
    let mut rest = match resumed {
        Some(rest) => rest,
        None => Candidates::scan(&session, &cx.paths, prefix, after).await?,
    };
    let reader = Reader { cx, session: &session, scanned_at: rest.zxid, now: OnceCell::new() };
    let mut page = Vec::new();
    // A batch always fits, so a page may end a little short. That keeps the batches full.
    while page.len() + MAX_CONCURRENT <= PAGE_SIZE && rest.names.len() > 0 {
        let batch = rest.names.by_ref().take(MAX_CONCURRENT);
        let reads = batch.map(|(name, in_cooldown)| reader.in_use(name, in_cooldown));
        page.extend(try_join_all(reads.collect::<Vec<_>>()).await?.into_iter().flatten());
    }
    if continues || rest.names.len() > 0 {
        cx.listings.pause(prefix, &page, rest, cx.clock.now());
    }
    Ok(page)
}

struct Reader<'a> {
    cx: &'a Context,
    session: &'a Session,
    scanned_at: i64,
    /// The server's time. Reading it is a write, so a page does that at most once.
    now: OnceCell<i64>,
}

impl Reader<'_> {
    /// Returns the name if its lock has a holder, a waiter or a cooldown.
    async fn in_use(&self, name: LockName, in_cooldown: bool) -> Result<Option<LockName>> {
        let Self { cx, session, scanned_at, now } = self;
        let queue = cx.paths.queue(&name);
        match session.stat(&queue).await? {
            Some(stat) if stat.num_children > MAX_NODES_READ => return Ok(Some(name)),
            Some(stat) if stat.num_children > 0 => {
                let view = QueueView::parse(&queue, Ok(session.children(&queue).await?), Err(Error::NoNode))?;
                if !view.entries.is_empty() {
                    return Ok(Some(name));
                }
            }
            // Only a release after the scan could have started a cooldown.
            Some(stat) if !in_cooldown && stat.pzxid <= *scanned_at => return Ok(None),
            Some(_) | None => {}
        }
        let view = read_queue(cx, session, &name).await?;
        let cooldown = view.has_cooldown_node()
            && view.longest_cooldown(*now.get_or_try_init(|| server_time(cx, session)).await?).is_some();
        Ok((cooldown || !view.entries.is_empty()).then_some(name))
    }
}
