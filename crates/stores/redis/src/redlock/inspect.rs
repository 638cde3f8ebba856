//! Read operations on a quorum: inspect and list by majority, and wait for changes.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use leasehold_core::{Cooldown, Cursor, Entry, LockName, Op, Result, Snapshot, Token};

use super::Quorum;
use super::broadcast::{Report, node_request};

/// Poll interval when no node can report changes.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The limit for listing one page on one node. A node may scan millions of keys for it, with a timeout on each request.
const LIST_TIMEOUT: Duration = Duration::from_secs(10 * 60);
/// The page size of a store's `list`.
const PAGE: usize = 1000;

/// Encodes the cursors of several nodes as one cursor.
pub(super) fn pack(cursors: &[(usize, Cursor)]) -> Cursor {
    let mut bytes = Vec::new();
    for (index, cursor) in cursors {
        let cursor = cursor.as_bytes();
        // Skip a node whose index or cursor does not fit. Without any cursor, the waiter polls.
        let (Ok(index), Ok(length)) = (u8::try_from(*index), u16::try_from(cursor.len())) else { continue };
        bytes.push(index);
        bytes.extend(length.to_be_bytes());
        bytes.extend_from_slice(cursor);
    }
    Cursor::new(bytes)
}

fn unpack(cursor: &Cursor) -> Vec<(usize, Cursor)> {
    let mut bytes = cursor.as_bytes();
    let mut cursors = Vec::new();
    while let [index, high, low, rest @ ..] = bytes {
        let length = usize::from(u16::from_be_bytes([*high, *low]));
        let Some((cursor, rest)) = rest.split_at_checked(length) else { break };
        cursors.push((usize::from(*index), Cursor::new(cursor)));
        bytes = rest;
    }
    cursors
}

impl Quorum {
    /// Waits until any node reports a change.
    pub(super) async fn wait(&self, name: &LockName, since: &Cursor) -> Result<()> {
        let cursors = unpack(since);
        let mut waits: FuturesUnordered<_> = cursors
            .iter()
            .filter_map(|(index, cursor)| Some((self.0.nodes.get(*index)?, cursor)))
            .map(|(node, cursor)| node.store.changed(name, cursor))
            .collect();
        while let Some(report) = waits.next().await {
            if report.is_ok() {
                return Ok(());
            }
        }
        self.0.clock.sleep_until(self.0.clock.now().after(POLL_INTERVAL)).await;
        Ok(())
    }

    /// Returns the state of a lock according to a majority of the nodes.
    pub(super) async fn inspect_majority(&self, name: &LockName) -> Result<Snapshot> {
        let snapshots = self.snapshots(name, self.0.nodes.len()).await?;
        let cursors: Vec<_> =
            snapshots.iter().map(|(index, snapshots)| (*index, snapshots.cursor.clone())).collect();
        Ok(Snapshot {
            name: name.clone(),
            holders: self.agreed(&snapshots),
            waiters: Vec::new(),
            closed: self.cooldown(&snapshots),
            cursor: pack(&cursors),
            server_time: None,
        })
    }

    /// Inspects a lock on a majority of the nodes. Reads more responses, up to `enough`, while they can
    /// change the result.
    pub(super) async fn snapshots(&self, name: &LockName, enough: usize) -> Result<Vec<(usize, Snapshot)>> {
        let mut responses = self.request(Op::Inspect, Some(name), self.0.node_timeout, |node| {
            let name = name.clone();
            node_request(node, async move |store| store.inspect(&name).await)
        });
        let mut snapshots = Vec::new();
        let mut report = Report::default();
        while let Some((response, snapshot)) = responses.next_ok(&mut report).await {
            snapshots.push((response.index, snapshot));
            if snapshots.len() >= self.majority_size()
                && (snapshots.len() >= enough || self.is_decided(&snapshots))
            {
                break;
            }
        }
        if snapshots.len() < self.majority_size() {
            return Err(self.no_majority(Op::Inspect, Some(name), &report));
        }
        Ok(snapshots)
    }

    /// Returns whether the remaining responses can no longer change the result.
    fn is_decided(&self, snapshots: &[(usize, Snapshot)]) -> bool {
        let open = self.0.nodes.len() - snapshots.len();
        let needed = self.majority_size();
        let undecided = |count: usize| count < needed && count + open >= needed;
        let holders = holders(snapshots);
        let cooldowns = snapshots.iter().filter(|(_, snapshot)| snapshot.closed.is_some()).count();
        let is_holder_open = |entries: &Vec<&Entry>| {
            undecided(entries.len()) || (entries.len() >= needed && token_on(needed, entries).is_none())
        };
        open == 0 || !(holders.values().any(is_holder_open) || undecided(cooldowns))
    }

    /// Returns the holders present on a majority, each with the time until it loses that majority.
    fn agreed(&self, snapshots: &[(usize, Snapshot)]) -> Vec<Entry> {
        let needed = self.majority_size();
        let agreed = holders(snapshots).into_values().filter_map(|mut entries| {
            entries.sort_unstable_by_key(|entry| std::cmp::Reverse(entry.left));
            let mut entry = (*entries.get(needed - 1)?).clone();
            // A node that missed or lost the lease may get it back under a higher token, which its holder never has.
            let lowest = entries.iter().filter_map(|entry| entry.token).min();
            entry.token = token_on(needed, &entries).or(lowest);
            Some(entry)
        });
        agreed.collect()
    }

    fn cooldown(&self, snapshots: &[(usize, Snapshot)]) -> Option<Cooldown> {
        let mut cooldowns: Vec<&Cooldown> =
            snapshots.iter().filter_map(|(_, snapshot)| snapshot.closed.as_ref()).collect();
        cooldowns.sort_unstable_by_key(|cooldown| std::cmp::Reverse(cooldown.left));
        cooldowns.get(self.majority_size() - 1).map(|cooldown| (*cooldown).clone())
    }

    /// Returns the next page of names that are present on a majority.
    pub(super) async fn names(&self, prefix: &str, after: Option<&LockName>) -> Result<Vec<LockName>> {
        let mut after = after.cloned();
        loop {
            let (names, horizon) = self.page(prefix, after.as_ref()).await?;
            // Do not return an empty page early: the caller takes it as the end of the list.
            if !names.is_empty() || horizon.is_none() {
                return Ok(names);
            }
            after = horizon;
        }
    }

    /// Returns one page of names. If a node has more pages, also returns the last name up to which all
    /// responses are complete.
    async fn page(
        &self,
        prefix: &str,
        after: Option<&LockName>,
    ) -> Result<(Vec<LockName>, Option<LockName>)> {
        let started = self.0.clock.now();
        let responses = self.request(Op::List, None, LIST_TIMEOUT, |node| {
            let prefix = prefix.to_owned();
            let after = after.cloned();
            node_request(node, async move |store| store.list(&prefix, after.as_ref()).await)
        });
        // The remaining nodes probably have as many keys to scan as the majority had.
        let grace = || self.0.clock.now().since(started).saturating_add(self.0.node_timeout);
        let mut counts = BTreeMap::<LockName, usize>::new();
        let mut horizon: Option<LockName> = None;
        for names in self.gather(Op::List, None, responses, grace).await? {
            if let Some(last) = names.last().filter(|_| names.len() >= PAGE) {
                horizon = Some(horizon.map_or_else(|| last.clone(), |cache| cache.min(last.clone())));
            }
            for name in names {
                *counts.entry(name).or_default() += 1;
            }
        }
        let needed = self.majority_size();
        let within = |name: &LockName| horizon.as_ref().is_none_or(|horizon| name <= horizon);
        let names = counts.into_iter().filter(|(name, count)| *count >= needed && within(name));
        Ok((names.map(|(name, _)| name).collect(), horizon))
    }
}

/// Returns the token that at least `needed` of one holder's entries have.
fn token_on(needed: usize, entries: &[&Entry]) -> Option<Token> {
    let count = |token: Token| entries.iter().filter(|entry| entry.token == Some(token)).count();
    entries.iter().filter_map(|entry| entry.token).find(|token| count(*token) >= needed)
}

pub(super) fn holders(snapshots: &[(usize, Snapshot)]) -> BTreeMap<leasehold_core::ClaimId, Vec<&Entry>> {
    let mut by_id = BTreeMap::<_, Vec<&Entry>>::new();
    for entry in snapshots.iter().flat_map(|(_, snapshot)| &snapshot.holders) {
        by_id.entry(entry.id).or_default().push(entry);
    }
    by_id
}
