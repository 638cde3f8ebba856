//! Lists lock names.

use futures_util::future::{try_join, try_join_all};
use leasehold_core::store_support::{PAGE_SIZE, cursor_at, name_at};
use leasehold_core::{Cursor, LockName};
use tokio::sync::OnceCell;

use crate::conn::Session;
use crate::conn::protocol::Error;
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
        page.extend(reader.filter(rest.names.by_ref().take(MAX_CONCURRENT).collect()).await?);
    }
    if continues || rest.names.len() > 0 {
        cx.listings.pause(prefix, &page, rest, cx.clock.now());
    }
    Ok(page)
}

/// Examines one batch of names. Unlike a page, it takes bounded time however many free locks have a directory.
pub(crate) async fn scan_names(
    cx: &Context,
    prefix: &str,
    from: Option<&Cursor>,
) -> Result<(Vec<LockName>, Option<Cursor>)> {
    let session = cx.sessions.any().await?;
    let after = from.and_then(name_at);
    let mut rest = match cx.listings.resume(prefix, after.as_ref(), cx.clock.now()) {
        Some(rest) => rest,
        None => Candidates::scan(&session, &cx.paths, prefix, after.as_ref()).await?,
    };
    let batch: Vec<_> = rest.names.by_ref().take(MAX_CONCURRENT).collect();
    let last = batch.last().filter(|_| rest.names.len() > 0).map(|(name, _)| name.clone());
    let reader = Reader { cx, session: &session, scanned_at: rest.zxid, now: OnceCell::new() };
    let names = reader.filter(batch).await?;
    cx.listings.pause(prefix, last.as_slice(), rest, cx.clock.now());
    Ok((names, last.as_ref().map(cursor_at)))
}

struct Reader<'a> {
    cx: &'a Context,
    session: &'a Session,
    scanned_at: i64,
    /// The server's time. Reading it is a write, so a page does that at most once.
    now: OnceCell<i64>,
}

impl Reader<'_> {
    /// Returns the candidates that are in use.
    async fn filter(&self, batch: Vec<(LockName, bool)>) -> Result<Vec<LockName>> {
        let reads: Vec<_> =
            batch.into_iter().map(|(name, in_cooldown)| self.in_use(name, in_cooldown)).collect();
        Ok(try_join_all(reads).await?.into_iter().flatten().collect())
    }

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
        if !in_cooldown {
            let cooldown = cx.paths.cooldown(&name);
            let deferred = cx.paths.deferred_cooldowns(&name);
            if let (None, None) = try_join(session.stat(&cooldown), session.stat(&deferred)).await? {
                return Ok(None);
            }
        }
        let view = read_queue(cx, session, &name).await?;
        let cooldown = view.has_cooldown_node()
            && view.longest_cooldown(*now.get_or_try_init(|| server_time(cx, session)).await?).is_some();
        Ok((cooldown || !view.entries.is_empty()).then_some(name))
    }
}
