//! Removes expired persistent nodes and old history, a few locks at a time.

use std::collections::VecDeque;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use leasehold_core::store_support::stages::{MARKER_KINDS, Position};
use leasehold_core::{LockName, MarkerKind, StoreErrorKind, Swept};

use super::{SMALL_BATCH, age_of, is_expired_marker, list_or_remove, read_all};
use crate::conn::Session;
use crate::conn::protocol::Stat;
use crate::error::Result;
use crate::schema::paths::lock_name;
use crate::state::Context;
use crate::state::cooldown::{CooldownEntry, server_time};
use crate::state::queue::read_queue;

/// The nodes that one step examines. A server answers in order, so the client's claims wait behind their requests.
const PAGE_SIZE: usize = 12;
/// How long a tombstone is kept.
const TOMBSTONE_RETENTION: Duration = Duration::from_secs(3600);

#[derive(Debug, Clone, Copy)]
enum Stage {
    Markers(MarkerKind),
    Cooldowns,
    DeferredCooldowns,
    Tombstones,
}

pub(crate) async fn sweep(cx: &Context, from: &str, dry_run: bool) -> Result<Swept> {
    let others = [Stage::Cooldowns, Stage::DeferredCooldowns, Stage::Tombstones];
    let stages = [&MARKER_KINDS.map(Stage::Markers)[..], &others].concat();
    let position = Position::parse(&stages, from);
    let session = cx.sessions.any().await?;
    let directory = match position.stage() {
        Stage::Markers(kind) => cx.paths.all_markers(kind),
        Stage::Cooldowns => cx.paths.cooldowns(),
        Stage::DeferredCooldowns => cx.paths.all_deferred_cooldowns(),
        Stage::Tombstones => cx.paths.tombstones(),
    };
    let (page, next) = or_skip(read_page(cx, &session, &directory, position.after).await)?;
    if page.is_empty() {
        return Ok(position.advance(Swept::default()));
    }
    let step = Step { cx, session: &session, now: server_time(cx, &session).await?, dry_run };
    let names: Vec<_> = page.iter().filter_map(|node| lock_name(node)).collect();
    let removed = match position.stage() {
        Stage::Markers(kind) => join_all(names.iter().map(|name| step.markers(kind, name))).await,
        Stage::Cooldowns => vec![step.cooldowns(&directory, page.clone()).await],
        Stage::DeferredCooldowns => join_all(names.iter().map(|name| step.deferred_cooldowns(name))).await,
        Stage::Tombstones => vec![step.remove_aged(&directory, &page, TOMBSTONE_RETENTION).await],
    };
    Ok(position.advance(Swept::new(page.len() as u64, sum(removed)?, next)))
}

pub(crate) async fn old_records(
    cx: &Context,
    age: Duration,
    from: &str,
) -> Result<(Vec<LockName>, Option<String>)> {
    let session = cx.sessions.any().await?;
    let (page, next) = read_page(cx, &session, &cx.paths.all_records(), from).await?;
    let now = server_time(cx, &session).await?;
    let session = &*session;
    let old = page.iter().filter_map(|node| lock_name(node)).map(|name| async move {
        let directory = cx.paths.records(&name);
        let Some(oldest) = list_or_remove(session, &directory).await?.into_iter().min() else {
            return Ok(None);
        };
        let stat = session.stat(&format!("{directory}/{oldest}")).await?;
        Ok(stat.is_some_and(|stat| age_of(&stat, now) >= age).then_some(name))
    });
    let old = join_all(old).await.into_iter().map(or_skip).collect::<Result<Vec<_>>>()?;
    Ok((old.into_iter().flatten().collect(), next))
}

pub(crate) async fn remove_records(
    cx: &Context,
    locks: &[(LockName, Duration)],
    dry_run: bool,
) -> Result<u64> {
    let session = cx.sessions.any().await?;
    let step = Step { cx, session: &session, now: server_time(cx, &session).await?, dry_run };
    sum(join_all(locks.iter().map(|(name, age)| step.records(name, *age))).await)
}

/// Returns the children that follow `after`, and the last of them if there are more. The server can only list all
/// children, so the rest is kept for the next step.
async fn read_page(
    cx: &Context,
    session: &Session,
    directory: &str,
    after: &str,
) -> Result<(Vec<String>, Option<String>)> {
    let resumed = cx.sweeps.resume(directory, lock_name(after).as_ref(), cx.clock.now());
    let mut rest: VecDeque<String> = if let Some(rest) = resumed {
        rest
    } else {
        let mut nodes = session.children(directory).await?;
        nodes.retain(|node| node.as_str() > after);
        nodes.sort_unstable();
        nodes.into()
    };
    let page: Vec<_> = rest.drain(..rest.len().min(PAGE_SIZE)).collect();
    let next = page.last().filter(|_| !rest.is_empty()).cloned();
    cx.sweeps.pause(directory, next.as_deref().and_then(lock_name).as_slice(), rest, cx.clock.now());
    Ok((page, next))
}

struct Step<'a> {
    cx: &'a Context,
    session: &'a Session,
    /// The server's time, in milliseconds.
    now: i64,
    dry_run: bool,
}

impl Step<'_> {
    async fn markers(&self, kind: MarkerKind, name: &LockName) -> Result<u64> {
        let directory = self.cx.paths.markers(kind, name);
        let nodes = list_or_remove(self.session, &directory).await?;
        let is_expired = |data: &[u8], stat: &Stat| is_expired_marker(kind, name, data, stat, self.now);
        let all = nodes.len() as u64;
        let removed = self.remove_expired(&directory, nodes, is_expired).await?;
        self.remove_if_empty(&directory, removed, all).await
    }

    async fn cooldowns(&self, directory: &str, nodes: Vec<String>) -> Result<u64> {
        let is_expired = |data: &[u8], stat: &Stat| {
            CooldownEntry::parse(String::new(), data, stat)
                .is_ok_and(|entry| entry.remaining(self.now).is_none())
        };
        self.remove_expired(directory, nodes, is_expired).await
    }

    async fn remove_expired(
        &self,
        directory: &str,
        nodes: Vec<String>,
        is_expired: impl Fn(&[u8], &Stat) -> bool + Sync,
    ) -> Result<u64> {
        let found = read_all(self.session, directory, nodes, SMALL_BATCH).await?.into_iter();
        let expired: Vec<_> =
            found.filter(|(_, data, stat)| is_expired(data, stat)).map(|(node, ..)| node).collect();
        if self.dry_run {
            return Ok(expired.len() as u64);
        }
        self.session.delete_if(directory, &expired, is_expired).await
    }

    /// The view has only those whose lease has ended. Their names are claim ids, which are never used again.
    async fn deferred_cooldowns(&self, name: &LockName) -> Result<u64> {
        let mut expired = read_queue(self.cx, self.session, name).await?.deferred;
        expired.retain(|cooldown| cooldown.remaining(self.now).is_none());
        for cooldown in expired.iter().filter(|_| !self.dry_run) {
            let delete = self.session.client().delete(&cooldown.path, Some(cooldown.version));
            // Another client may have deleted it, or have noted when the lease ended.
            let _ = self.session.try_call(delete).await?;
        }
        Ok(expired.len() as u64)
    }

    async fn records(&self, name: &LockName, age: Duration) -> Result<u64> {
        let directory = self.cx.paths.records(name);
        let mut nodes = self.session.directory(&directory).await?;
        let mut removed = 0;
        nodes.sort_unstable();
        for batch in nodes.chunks(SMALL_BATCH) {
            let count = self.remove_aged(&directory, batch, age).await?;
            removed += count;
            if count < batch.len() as u64 {
                break;
            }
        }
        self.remove_if_empty(&directory, removed, nodes.len() as u64).await
    }

    /// Removes those of the nodes that have this age.
    async fn remove_aged(&self, directory: &str, nodes: &[String], age: Duration) -> Result<u64> {
        let removals = nodes.iter().map(async |node| {
            let path = format!("{directory}/{node}");
            let is_old = self.session.stat(&path).await?.is_some_and(|stat| age_of(&stat, self.now) >= age);
            Result::<_>::Ok(u64::from(is_old && (self.dry_run || self.session.delete(&path).await?)))
        });
        Ok(try_join_all(removals).await?.into_iter().sum())
    }

    /// The servers remove empty containers too, but only 10,000 a minute.
    async fn remove_if_empty(&self, directory: &str, removed: u64, of: u64) -> Result<u64> {
        if !self.dry_run && removed > 0 && removed == of {
            // The server refuses if a child has been added since.
            let _ = self.session.try_call(self.session.client().delete(directory, None)).await?;
        }
        Ok(removed)
    }
}

/// Skips the nodes of another login, and those that cannot be read, so that they do not stop the pass.
fn or_skip<T: Default>(result: Result<T>) -> Result<T> {
    match result {
        Err(failure) if failure.kind() != StoreErrorKind::Unavailable => Ok(T::default()),
        result => result,
    }
}

fn sum(counts: Vec<Result<u64>>) -> Result<u64> {
    counts.into_iter().map(or_skip).sum()
}
