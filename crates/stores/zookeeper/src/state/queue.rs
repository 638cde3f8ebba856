//! Reads a lock's queue and its cooldowns.

use std::hash::{DefaultHasher, Hash, Hasher};

use futures_util::future::{OptionFuture, join4};
use leasehold_core::{ClaimId, Cooldown, LockMode, LockName, Token, fault};

use crate::conn::Session;
use crate::conn::protocol::{Error, MultiReadResult, Stat};
use crate::error::{Failure, Result};
use crate::schema::node::{QueueEntry, claim_prefix};
use crate::schema::paths::parse_guid;
use crate::schema::value::ClaimValue;
use crate::state::Context;
use crate::state::cooldown::{CooldownEntry, server_time};
use crate::state::size::check_size;

/// The state of a lock, as read from one server.
#[derive(Debug, Clone)]
pub(crate) struct QueueView {
    /// The queue entries, ordered by sequence number.
    pub(crate) entries: Vec<QueueEntry>,
    /// The cooldown that a release started.
    pub(crate) cooldown: Option<CooldownEntry>,
    /// The deferred cooldowns of leases that ended without a release.
    pub(crate) deferred: Vec<CooldownEntry>,
}

impl QueueView {
    /// Builds a view from the results of [`list_children`](crate::conn::protocol::Client::list_children) and of
    /// reading the cooldown node.
    pub(crate) fn parse(
        queue: &str,
        children: Result<Vec<String>, Error>,
        cooldown: Result<(Vec<u8>, Stat), Error>,
    ) -> Result<Self> {
        let children = match children {
            Ok(children) => children,
            // The server removes empty container nodes.
            Err(Error::NoNode) => Vec::new(),
            Err(error) => return Err(error.into()),
        };
        let parsed = children.iter().map(|node| QueueEntry::parse(node)).collect::<Result<Vec<_>, _>>();
        let parsed = parsed.map_err(|_| Failure::sequence_exhausted(queue))?;
        let mut entries: Vec<QueueEntry> = parsed.into_iter().flatten().collect();
        if fault!("zookeeper_ignores_third_parties") {
            entries.retain(|entry| entry.node.starts_with("_c_"));
        }
        entries.sort_by(|one, other| (one.number, &one.node).cmp(&(other.number, &other.node)));
        let cooldown = match cooldown {
            Ok((data, stat)) => Some(CooldownEntry::parse(String::new(), &data, &stat)?),
            Err(Error::NoNode) => None,
            Err(error) => return Err(error.into()),
        };
        Ok(Self { entries, cooldown, deferred: Vec::new() })
    }

    /// Returns whether any cooldown node exists, even an expired one.
    pub(crate) fn has_cooldown_node(&self) -> bool {
        self.cooldown.is_some() || !self.deferred.is_empty()
    }

    /// Returns the longest cooldown that is active at server time `now`.
    pub(crate) fn longest_cooldown(&self, now: i64) -> Option<Cooldown> {
        let all = self.cooldown.iter().chain(&self.deferred);
        all.filter_map(|cooldown| cooldown.remaining(now)).max_by_key(|remaining| remaining.left)
    }

    pub(crate) fn position_of(&self, id: ClaimId) -> Option<usize> {
        self.positions_of(id).next()
    }

    /// Returns the positions of a claim's nodes. Retries after a lost response can leave more than one.
    pub(crate) fn positions_of(&self, id: ClaimId) -> impl Iterator<Item = usize> {
        let prefix = claim_prefix(id);
        (0..self.entries.len()).filter(move |position| self.entries[*position].node.starts_with(&prefix))
    }

    /// Returns the lock modes of the first `ahead` entries.
    pub(crate) fn modes(&self, ahead: usize) -> Vec<LockMode> {
        self.entries.iter().take(ahead).map(|entry| entry.mode).collect()
    }

    /// Returns a hash of the state that observers wait on.
    pub(crate) fn version(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        for entry in &self.entries {
            entry.node.hash(&mut hasher);
        }
        self.cooldown.as_ref().map(|cooldown| cooldown.mzxid).hash(&mut hasher);
        // Deferred cooldowns are unordered, so hash only their number.
        self.deferred.len().hash(&mut hasher);
        hasher.finish()
    }
}

/// Reads a lock's state from the session's server. The result may lag behind the leader, but never behind
/// earlier responses on this session.
pub(crate) async fn read_queue(cx: &Context, session: &Session, name: &LockName) -> Result<QueueView> {
    check_size(cx, session, name).await?;
    Ok(read_queue_and_tombstone(cx, session, name, None).await?.0)
}

/// Like `read_queue`, but without the size check. Also returns whether claim `id` has a tombstone.
pub(crate) async fn read_queue_and_tombstone(
    cx: &Context,
    session: &Session,
    name: &LockName,
    id: Option<ClaimId>,
) -> Result<(QueueView, bool)> {
    let reads = Reads {
        tombstone: id.map(|id| cx.paths.tombstone(id)),
        queue: cx.paths.queue(name),
        cooldown: cx.paths.cooldown(name),
        deferred: cx.paths.deferred_cooldowns(name),
    };
    let responses = session.call(reads.send(cx, session)).await?;
    let mut view = QueueView::parse(&reads.queue, responses.queue, responses.cooldown)?;
    if let Some(cooldown) = &mut view.cooldown {
        cooldown.path = reads.cooldown;
    }
    read_deferred_cooldowns(cx, session, name, responses.deferred, &mut view).await?;
    Ok((view, responses.has_tombstone))
}

/// The paths to read for one view. They are read in this order, so that a lock released into a cooldown is never
/// seen as free.
struct Reads {
    tombstone: Option<String>,
    queue: String,
    cooldown: String,
    deferred: String,
}

struct Responses {
    has_tombstone: bool,
    queue: Result<Vec<String>, Error>,
    cooldown: Result<(Vec<u8>, Stat), Error>,
    deferred: Result<Vec<String>, Error>,
}

impl Reads {
    async fn send(&self, cx: &Context, session: &Session) -> Result<Responses, Error> {
        if cx.multi_read.is_enabled() {
            match self.send_as_one(session).await.inspect_err(|error| cx.multi_read.disable(error)) {
                Err(Error::Unimplemented) => {}
                responses => return responses,
            }
        }
        let client = session.client();
        let (tombstone, queue, cooldown, deferred) = join4(
            OptionFuture::from(self.tombstone.as_ref().map(|path| client.check_stat(path))),
            client.list_children(&self.queue),
            client.get_data(&self.cooldown),
            client.list_children(&self.deferred),
        )
        .await;
        Ok(Responses { has_tombstone: tombstone.transpose()?.flatten().is_some(), queue, cooldown, deferred })
    }

    async fn send_as_one(&self, session: &Session) -> Result<Responses, Error> {
        let mut reader = session.client().new_multi_reader();
        if let Some(tombstone) = &self.tombstone {
            reader.add_get_data(tombstone);
        }
        reader.add_get_children(&self.queue);
        reader.add_get_data(&self.cooldown);
        reader.add_get_children(&self.deferred);
        let mut results = reader.commit().await?.into_iter();
        let has_tombstone = match self.tombstone.as_ref().map(|_| data_of(results.next())) {
            None | Some(Err(Error::NoNode)) => false,
            // Another login's tombstone cannot be read.
            Some(Ok(_) | Err(Error::NoAuth)) => true,
            Some(Err(error)) => return Err(error),
        };
        Ok(Responses {
            has_tombstone,
            queue: children_of(results.next()),
            cooldown: data_of(results.next()),
            deferred: children_of(results.next()),
        })
    }
}

pub(crate) fn data_of(result: Option<MultiReadResult>) -> Result<(Vec<u8>, Stat), Error> {
    match result {
        Some(MultiReadResult::Data { data, stat }) => Ok((data, stat)),
        other => Err(error_of(other)),
    }
}

pub(crate) fn children_of(result: Option<MultiReadResult>) -> Result<Vec<String>, Error> {
    match result {
        Some(MultiReadResult::Children { children }) => Ok(children),
        other => Err(error_of(other)),
    }
}

fn error_of(result: Option<MultiReadResult>) -> Error {
    match result {
        Some(MultiReadResult::Error { err }) => err,
        _ => Error::Malformed,
    }
}

/// Like `read_queue`, but calls `sync` first so that the server catches up with its leader.
pub(crate) async fn read_queue_synced(cx: &Context, session: &Session, name: &LockName) -> Result<QueueView> {
    let queue = cx.paths.queue(name);
    let (sync, view) = futures_util::future::join(session.sync(&queue), read_queue(cx, session, name)).await;
    sync?;
    view
}

/// Like `read_queue`, but guaranteed to see a node whose creation was not confirmed.
///
/// A server that lags or follows a deposed leader could omit that node, which would then stay until its
/// session ends. `sync` does not rule this out, so this sends a quorum write over the same connection
/// first.
pub(crate) async fn read_queue_after_write(
    cx: &Context,
    session: &Session,
    name: &LockName,
) -> Result<QueueView> {
    let written = session.quorum_exists(cx.paths.root());
    // Both can be sent at once, because a server processes the requests of one connection in order.
    let (written, view) = futures_util::future::join(written, read_queue(cx, session, name)).await;
    written?;
    view
}

/// Converts a czxid to a token.
pub(crate) fn token_from_zxid(czxid: i64) -> Result<Token> {
    let token = u64::try_from(czxid).ok().and_then(Token::new);
    token.ok_or_else(|| Failure::malformed("invalid zxid"))
}

/// Returns a node's token: the one in its data if there is one, as after a move, and otherwise its czxid.
pub(crate) fn token_of(value: Option<&ClaimValue>, stat: &Stat) -> Result<Token> {
    match value.and_then(|value| value.token) {
        Some(token) => Ok(token),
        None => token_from_zxid(stat.czxid),
    }
}

/// Adds to `view` the deferred cooldowns of leases that are no longer in the queue.
async fn read_deferred_cooldowns(
    cx: &Context,
    session: &Session,
    name: &LockName,
    deferred: Result<Vec<String>, Error>,
    view: &mut QueueView,
) -> Result<()> {
    let deferred = match deferred {
        Ok(deferred) => deferred,
        Err(Error::NoNode) => return Ok(()),
        Err(error) => return Err(error.into()),
    };
    let mut ids: Vec<ClaimId> = deferred.iter().filter_map(|node| parse_guid(node)).collect();
    ids.retain(|id| view.position_of(*id).is_none());
    if ids.is_empty() {
        return Ok(());
    }
    // A deferred cooldown is created after its lease's node, so read the queue again to see leases
    // granted since.
    let queue = cx.paths.queue(name);
    let current = QueueView::parse(&queue, Ok(session.children(&queue).await?), Err(Error::NoNode))?;
    for id in ids.into_iter().filter(|id| current.position_of(*id).is_none()) {
        let path = cx.paths.deferred_cooldown(name, id);
        if let Some((data, stat)) = session.read(&path).await? {
            view.deferred.push(CooldownEntry::parse(path, &data, &stat)?);
        }
    }
    Ok(())
}

/// Returns the longest active cooldown and its path. Deletes expired ones.
pub(crate) async fn active_cooldown(
    cx: &Context,
    session: &Session,
    view: &QueueView,
) -> Result<Option<(Cooldown, String)>> {
    let mut longest: Option<(Cooldown, String)> = None;
    for cooldown in view.cooldown.iter().chain(&view.deferred) {
        let now = server_time(cx, session).await?;
        let remaining = match cooldown.encode_ended_at(now) {
            // The first client to see that the lease is gone records the time, and the delay counts from
            // then.
            Some(data) => {
                let write = session.client().set_data(&cooldown.path, &data, Some(cooldown.version));
                match session.try_call(write).await? {
                    Ok(stat) => CooldownEntry::parse(cooldown.path.clone(), &data, &stat)?.remaining(now),
                    // Another client got there first.
                    Err(Error::BadVersion | Error::NoNode) => cooldown.remaining(now),
                    Err(error) => return Err(error.into()),
                }
            }
            None => cooldown.remaining(now),
        };
        match remaining {
            Some(remaining) if longest.as_ref().is_none_or(|(other, _)| other.left < remaining.left) => {
                longest = Some((remaining, cooldown.path.clone()));
            }
            Some(_) => {}
            None => {
                // Ignore a rejection, because another client may have deleted or restarted the cooldown.
                let _ = session.delete_reusable(&cooldown.path, Some(cooldown.version)).await?;
            }
        }
    }
    Ok(longest)
}
