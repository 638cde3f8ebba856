//! A lock's queue at one revision.

use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use leasehold_core::store_support::foreign_entry;
use leasehold_core::{
    ClaimId, Cooldown, Entry, LockMode, LockName, Note, Owner, Snapshot, Token, WAITER_TTL, Watch, fault,
};

use crate::conn::Connection;
use crate::conn::client::{LeaseTtl, TxnResult, lease_ttls};
use crate::conn::proto::{Compare, KeyValue, RangeRequest, RequestOp, TxnRequest};
use crate::conn::txn::{created_at, get, key_range, single_key};
use crate::error::{Failure, Result};
use crate::schema::keys::{ClaimKeys, LockKeys, classify_cooldown_key};
use crate::schema::value::ClaimValue;

/// The maximum number of keys under one lock's prefix.
const MAX_KEYS: u16 = 20_000;

/// One claim key in the queue.
#[derive(Debug, Clone)]
pub(crate) struct QueueEntry {
    pub(crate) key: Vec<u8>,
    pub(crate) created: i64,
    pub(crate) modified: i64,
    pub(crate) lease: i64,
    /// The lock mode. Third-party keys are exclusive.
    pub(crate) mode: LockMode,
    /// `None` for a third-party key.
    pub(crate) value: Option<ClaimValue>,
}

/// A cooldown key.
#[derive(Debug, Clone)]
pub(crate) struct CooldownEntry {
    pub(crate) key: Vec<u8>,
    /// For a deferred cooldown, the claim key whose removal activates it.
    pub(crate) deferred_until: Option<Vec<u8>>,
    pub(crate) lease: i64,
    pub(crate) modified: i64,
    lasting: Duration,
    pub(crate) by: Owner,
    note: Note,
}

/// The state of a lock at one revision. The default is the empty state before the first revision.
#[derive(Debug, Clone, Default)]
pub(crate) struct QueueView {
    pub(crate) revision: i64,
    /// The claims, in order of creation.
    pub(crate) entries: Vec<QueueEntry>,
    /// Whether the requested claim id has a tombstone.
    pub(crate) has_tombstone: bool,
    /// The active cooldowns.
    pub(crate) cooldowns: Vec<CooldownEntry>,
    /// The deferred cooldowns, which take effect if their lease ends without a release.
    pub(crate) deferred: Vec<CooldownEntry>,
}

/// Returns the transaction operations that read a `QueueView`.
pub(crate) fn read_queue_ops(keys: &LockKeys, tombstone: &[u8]) -> Vec<RequestOp> {
    let queue = RangeRequest { limit: i64::from(MAX_KEYS) + 1, ..key_range(&keys.queue, &keys.end) };
    vec![get(queue), get(single_key(tombstone))]
}

impl QueueView {
    /// Parses the results of the operations from [`read_queue_ops`].
    pub(crate) fn parse(keys: &LockKeys, result: &mut TxnResult) -> Result<Self> {
        let queue = result.read()?;
        if queue.len() > MAX_KEYS.into() {
            let prefix = String::from_utf8_lossy(&keys.queue);
            return Err(Failure::too_large(format!("{prefix} has more than the limit of {MAX_KEYS} keys")));
        }
        let has_tombstone = !result.read()?.is_empty();
        let all_cooldowns = queue
            .iter()
            .filter_map(|kv| Some(CooldownEntry::parse(kv, classify_cooldown_key(&keys.queue, &kv.key)?)));
        let existing: HashSet<&Vec<u8>> = queue.iter().map(|kv| &kv.key).collect();
        let exists = |key: &Vec<u8>| existing.contains(key);
        let (deferred, cooldowns) =
            all_cooldowns.partition(|cooldown| cooldown.deferred_until.as_ref().is_some_and(exists));
        let mut entries: Vec<_> =
            queue.into_iter().filter(|kv| keys.is_claim_key(&kv.key)).map(QueueEntry::parse).collect();
        if fault!("etcd_ignores_third_parties") {
            entries.retain(|entry| entry.value.is_some());
        }
        Ok(Self { revision: result.revision, entries, has_tombstone, cooldowns, deferred })
    }

    /// Returns the claim's position, key and value, if it is in the queue.
    pub(crate) fn find_claim(
        &self,
        own: &ClaimKeys,
        id: ClaimId,
    ) -> Result<Option<(usize, &QueueEntry, &ClaimValue)>> {
        let Some(index) = self.entries.iter().position(|entry| entry.key == own.key) else {
            return Ok(None);
        };
        let entry = &self.entries[index];
        match &entry.value {
            Some(value) if value.id == id => Ok(Some((index, entry, value))),
            _ => Err(Failure::new(
                leasehold_core::StoreErrorKind::Protocol,
                "lease id collision: another client owns the key for this claim",
            )
            .help("acquire the lock again: a new claim uses a different id")),
        }
    }

    /// Returns whether no cooldown is active.
    pub(crate) fn no_cooldown(&self) -> bool {
        self.cooldowns.is_empty()
    }

    /// Returns conditions that every claim with a deferred cooldown still exists.
    pub(crate) fn deferred_claims_exist(&self) -> impl Iterator<Item = Compare> {
        let claim_keys = self.deferred.iter().filter_map(|cooldown| cooldown.deferred_until.as_ref());
        let mut claim_keys: Vec<_> = claim_keys.collect();
        claim_keys.dedup();
        claim_keys.into_iter().filter_map(|key| {
            let entry = self.entries.iter().find(|entry| entry.key == *key)?;
            Some(created_at(key, entry.created))
        })
    }

    /// Returns the lock modes of the first `ahead` claims.
    pub(crate) fn modes(&self, ahead: usize) -> Vec<LockMode> {
        self.entries.iter().take(ahead).map(|entry| entry.mode).collect()
    }

    /// Returns each claim and whether it holds the lock. Leasehold's values state this. A third-party key
    /// holds the lock if it is first.
    pub(crate) fn holders(&self) -> impl Iterator<Item = (&QueueEntry, bool)> {
        self.entries
            .iter()
            .enumerate()
            .map(|(index, entry)| (entry, entry.value.as_ref().map_or(index == 0, ClaimValue::is_granted)))
    }

    /// Returns a hash of the state that observers wait on. Ordinary renewals do not change it.
    pub(crate) fn version(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        for (entry, holds) in self.holders() {
            (&entry.key, entry.created, holds).hash(&mut hasher);
            entry.value.as_ref().map(|value| (value.tenure, &value.note)).hash(&mut hasher);
        }
        self.cooldowns.iter().for_each(|cooldown| (&cooldown.key, cooldown.lease).hash(&mut hasher));
        hasher.finish()
    }

    /// Returns the longest active cooldown.
    pub(crate) fn longest_cooldown(&self, left: impl Fn(i64) -> Option<LeaseTtl>) -> Option<Cooldown> {
        self.cooldowns
            .iter()
            .map(|cooldown| cooldown.remaining(left(cooldown.lease)))
            .max_by_key(|cooldown| cooldown.left)
    }

    /// Builds a snapshot. `left` supplies the remaining TTL of each etcd lease that was fetched.
    pub(crate) fn snapshot(&self, name: &LockName, left: impl Fn(i64) -> Option<LeaseTtl>) -> Snapshot {
        let mut holders = Vec::new();
        let mut waiters = Vec::new();
        for (entry, holds) in self.holders() {
            let list = if holds { &mut holders } else { &mut waiters };
            list.push(entry.to_entry(holds, left(entry.lease)));
        }
        Snapshot {
            name: name.clone(),
            holders,
            waiters,
            closed: self.longest_cooldown(left),
            cursor: Watch::Any(self.version()).cursor(),
            server_time: None,
        }
    }
}

impl QueueEntry {
    fn parse(kv: KeyValue) -> Self {
        let KeyValue { key, create_revision: created, mod_revision: modified, version: _, value, lease } = kv;
        let value = ClaimValue::parse(&value);
        let mode = value.as_ref().map_or(LockMode::EXCLUSIVE, |value| value.mode);
        Self { key, created, modified, lease, mode, value }
    }

    fn to_entry(&self, holds: bool, left: Option<LeaseTtl>) -> Entry {
        let since = left.map_or(Duration::ZERO, LeaseTtl::min_elapsed);
        // Round up to get an upper bound.
        let expires_in = left.map(|left| Duration::from_secs(left.remaining + 1));
        let token = holds.then(|| token_from_revision(self.created)).flatten();
        let Some(value) = &self.value else { return self.to_foreign_entry(left) };
        let ClaimValue { id, tenure, mode, ttl, held, renewals, note, owner } = value.clone();
        let max = if holds { ttl } else { WAITER_TTL };
        Entry {
            id,
            owner,
            lock_mode: mode,
            upgrade_to: None,
            mode_sequence: 0,
            note,
            token,
            tenure,
            age: held + since,
            renewed: since,
            renewals,
            left: expires_in.unwrap_or(max).min(max),
            ttl,
        }
    }

    /// Builds the entry for a third-party key, such as a mutex or an election candidate.
    fn to_foreign_entry(&self, left: Option<LeaseTtl>) -> Entry {
        let since = left.map_or(Duration::ZERO, LeaseTtl::min_elapsed);
        let note = if self.lease == 0 {
            "another client owns this key, and it never expires: check that its holder is alive"
        } else {
            "another client owns this key, such as a mutex or an election"
        };
        let mut id = [0; 16];
        id[..8].copy_from_slice(&self.created.to_be_bytes());
        id[8..].copy_from_slice(&self.lease.to_be_bytes());
        // A key without a lease stays until it is deleted.
        let (expires_in, ttl) = match left {
            Some(left) => (Duration::from_secs(left.remaining + 1), Duration::from_secs(left.granted)),
            None if self.lease == 0 => (Duration::MAX, Duration::MAX),
            None => (Duration::ZERO, Duration::MAX),
        };
        let tag = format!("lease {:x}", self.lease);
        let entry = foreign_entry(ClaimId::from_bytes(id), tag, note, expires_in.min(ttl));
        Entry { age: since, renewed: since, ttl, ..entry }
    }
}

impl CooldownEntry {
    fn parse(kv: &KeyValue, deferred_until: Option<Vec<u8>>) -> Self {
        let stored = Cooldown::from_words(&kv.value);
        let Cooldown { left: lasting, by, note } = stored.unwrap_or_else(|| Cooldown {
            left: Duration::ZERO,
            by: Owner::default(),
            note: Note::NONE,
        });
        Self {
            key: kv.key.clone(),
            deferred_until,
            lease: kv.lease,
            modified: kv.mod_revision,
            lasting,
            by,
            note,
        }
    }

    /// Returns the remaining cooldown. It may last slightly longer than reported, because etcd leases are
    /// whole seconds and have a minimum TTL.
    pub(crate) fn remaining(&self, left: Option<LeaseTtl>) -> Cooldown {
        let max = left.map_or(self.lasting, |left| Duration::from_secs(left.remaining + 1));
        // The lease of a deferred cooldown started before the cooldown did, so its age does not count.
        let elapsed =
            left.filter(|_| self.deferred_until.is_none()).map_or(Duration::ZERO, LeaseTtl::min_elapsed);
        Cooldown {
            left: self.lasting.saturating_sub(elapsed).min(max),
            by: self.by.clone(),
            note: self.note.clone(),
        }
    }
}

/// Converts a create revision to a token.
pub(crate) fn token_from_revision(created: i64) -> Option<Token> {
    u64::try_from(created).ok().and_then(Token::new)
}

/// Reads a lock's queue and the claim's tombstone.
pub(crate) async fn read_queue_for_claim(
    conn: &Connection,
    keys: &LockKeys,
    own: &ClaimKeys,
) -> Result<QueueView> {
    let txn = TxnRequest { success: read_queue_ops(keys, &own.tombstone), ..TxnRequest::default() };
    QueueView::parse(keys, &mut conn.txn(txn).await?)
}

/// Reads a lock's queue without a claim.
pub(crate) async fn read_queue(conn: &Connection, keys: &LockKeys) -> Result<QueueView> {
    read_queue_for_claim(conn, keys, &keys.for_claim(ClaimId::from_bytes([0; 16]))).await
}

/// Returns the longest active cooldown.
pub(crate) async fn active_cooldown(conn: &Connection, view: &QueueView) -> Result<Option<Cooldown>> {
    let ttls = lease_ttls(conn, view.cooldowns.iter().map(|cooldown| cooldown.lease).collect()).await?;
    Ok(view.longest_cooldown(|lease| ttls.get(&lease).copied()))
}
