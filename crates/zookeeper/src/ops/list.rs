//! Lists lock names and builds snapshots.

use std::collections::BTreeSet;
use std::time::Duration;

use leasehold_core::{ClaimId, Entry, LockMode, LockName, Note, Owner, Snapshot, Verdict, Watch, admit};
use zookeeper_client::{Error, Stat};

use crate::fail::Result;
use crate::line::{View, token_of};
use crate::node::{Member, name_of};
use crate::session::Session;
use crate::store::ZooKeeperStore;
use crate::value::Value;

/// The maximum number of names per page. `AT_ONCE` locks are read concurrently.
const PAGE: usize = 1000;
const AT_ONCE: usize = 64;
/// How many times a snapshot is retried when the queue changes while it is being read.
const ROUNDS: usize = 8;
/// A snapshot reads the data of at most this many queue entries.
const SHOWN: usize = 64;

impl ZooKeeperStore {
    pub(crate) async fn names(&self, prefix: &str, after: Option<&LockName>) -> Result<Vec<LockName>> {
        let session = self.0.sessions.any().await?;
        let paths = &self.0.paths;
        let lines = self.children(&session, paths.root()).await?;
        let mut shuts = self.children(&session, &paths.shuts()).await?;
        shuts.extend(self.children(&session, &paths.all_afters()).await?);
        // Children are unordered and escaping changes the sort order, so read them all before paginating.
        let named = |node: &String| name_of(node);
        let wanted =
            |name: &LockName| name.as_str().starts_with(prefix) && after.is_none_or(|after| name > after);
        let lines: BTreeSet<LockName> = lines.iter().filter_map(named).filter(wanted).collect();
        let shuts: BTreeSet<LockName> = shuts.iter().filter_map(named).filter(wanted).collect();
        let mut all = lines.union(&shuts);
        let mut names = Vec::new();
        while names.len() < PAGE {
            let some: Vec<&LockName> = all.by_ref().take(AT_ONCE).collect();
            if some.is_empty() {
                break;
            }
            let views = some.iter().map(|name| self.look(&session, name));
            for (name, view) in some.iter().zip(futures_util::future::join_all(views).await) {
                let view = view?;
                let shut = view.is_shut() && view.closure(self.server_time(&session).await?).is_some();
                if shut || !view.members.is_empty() {
                    names.push((*name).clone());
                }
            }
        }
        names.truncate(PAGE);
        Ok(names)
    }

    /// Returns the position of a third-party node, given the id that a [snapshot](Self::snapshot) reported
    /// for it.
    pub(crate) async fn place_of_stranger(
        &self,
        session: &Session,
        name: &LockName,
        view: &View,
        id: ClaimId,
    ) -> Result<Option<usize>> {
        let line = self.0.paths.line(name);
        for (place, member) in view.members.iter().enumerate() {
            if stranger_id(0, member.number).to_bytes()[8..] != id.to_bytes()[8..] {
                continue;
            }
            let path = format!("{line}/{}", member.node);
            let stat = session.ask(session.client().check_stat(&path)).await?;
            if stat.is_some_and(|stat| stranger_id(stat.ephemeral_owner, member.number) == id) {
                return Ok(Some(place));
            }
        }
        Ok(None)
    }

    /// Lists a node's children. Returns an empty list if the node does not exist.
    pub(crate) async fn children(&self, session: &Session, path: &str) -> Result<Vec<String>> {
        match session.try_ask(session.client().list_children(path)).await? {
            Ok(children) => Ok(children),
            Err(Error::NoNode) => Ok(Vec::new()),
            Err(error) => Err(error.into()),
        }
    }

    pub(crate) async fn snapshot(&self, name: &LockName) -> Result<Snapshot> {
        let session = self.0.sessions.any().await?;
        let mut view = self.look_anew(&session, name).await?;
        let mut read = self.read_members(&session, name, &view).await?;
        for _ in 0..ROUNDS {
            if read.iter().all(Option::is_some) {
                break;
            }
            // A node was deleted or moved, and this view lacks its replacement or its deferred cooldown.
            view = self.look(&session, name).await?;
            read = self.read_members(&session, name, &view).await?;
        }
        // Reading the server time needs a write. If that fails, the snapshot has no ages.
        let now = if view.members.is_empty() && !view.is_shut() {
            None
        } else {
            self.server_time(&session).await.ok()
        };
        let (mut holders, mut waiters) = (Vec::new(), Vec::new());
        for (place, member) in view.members.iter().enumerate() {
            let (data, stat) = match read.get(place) {
                Some(Some((data, stat))) => (Some(data), Some(stat)),
                Some(None) => continue,
                None => (None, None),
            };
            let holds = holds(&view, place, stat);
            let entry = entry(member, holds, data.and_then(|data| Value::parse(data)), stat, now)?;
            if holds { holders.push(entry) } else { waiters.push(entry) }
        }
        let closed = now.and_then(|now| view.closure(now));
        let cursor = Watch::Any(view.version()).cursor();
        Ok(Snapshot { name: name.clone(), holders, waiters, closed, cursor, server_time: None })
    }

    /// Reads the first `SHOWN` queue entries, with `None` for each one that is gone.
    async fn read_members(
        &self,
        session: &Session,
        name: &LockName,
        view: &View,
    ) -> Result<Vec<Option<(Vec<u8>, Stat)>>> {
        let line = self.0.paths.line(name);
        let paths: Vec<String> =
            view.members.iter().take(SHOWN).map(|member| format!("{line}/{}", member.node)).collect();
        futures_util::future::try_join_all(paths.iter().map(|path| session.read(path))).await
    }
}

/// Builds an id for a third-party node, with which it can be released.
fn stranger_id(session: i64, number: i32) -> ClaimId {
    let mut id = [0; 16];
    id[..8].copy_from_slice(&session.to_be_bytes());
    id[8..12].copy_from_slice(&number.to_be_bytes());
    ClaimId::from_bytes(id)
}

/// Returns whether the entry at `place` holds the lock, or will on its next request.
fn holds(view: &View, place: usize, stat: Option<&Stat>) -> bool {
    let share = view.members[place].share;
    // Only a holder can start a cooldown, so any remaining holder is shared and older than the cooldown.
    let before = |shut: &crate::line::Shut| {
        share != LockMode::EXCLUSIVE && stat.is_some_and(|stat| stat.czxid < shut.changed)
    };
    let open =
        view.shut.as_ref().is_none_or(before) && (view.left.is_empty() || share != LockMode::EXCLUSIVE);
    open && admit(&view.shares(place), share) == Verdict::Admit
}

fn entry(
    member: &Member,
    holds: bool,
    value: Option<Value>,
    stat: Option<&Stat>,
    now: Option<i64>,
) -> Result<Entry> {
    let since = |then: i64| now.map_or(0, |now| u64::try_from(now.saturating_sub(then)).unwrap_or(0));
    let age = Duration::from_millis(stat.map_or(0, |stat| since(stat.ctime)));
    let ours = value.is_some();
    let token = match stat {
        // Third-party entries have no token, which is how readers recognise them.
        Some(stat) if holds && ours => Some(token_of(value.as_ref(), stat)?),
        _ => None,
    };
    let session = stat.map_or(0, |stat| stat.ephemeral_owner);
    let stranger = Value {
        tenure: 0,
        token: None,
        // A persistent node stays until it is deleted.
        ttl: if stat.is_some_and(|stat| stat.ephemeral_owner == 0) { Duration::MAX } else { Duration::ZERO },
        note: Note::NONE,
        owner: Owner {
            host: "another client".to_owned(),
            user: "unknown".to_owned(),
            pid: 0,
            program: "foreign".to_owned(),
            tag: format!("session {session:#x}"),
        },
    };
    let Value { tenure, token: _, ttl, note, owner } = value.unwrap_or(stranger);
    Ok(Entry {
        id: member.id().filter(|_| ours).unwrap_or(stranger_id(session, member.number)),
        owner,
        share: member.share,
        wanted: None,
        reshape: 0,
        note,
        token,
        tenure: if holds { tenure } else { 0 },
        age,
        // Heartbeats are not recorded, so the time of the last renewal is unknown.
        renewed: age,
        renewals: 0,
        left: ttl,
        ttl: if ours { ttl } else { Duration::MAX },
    })
}
