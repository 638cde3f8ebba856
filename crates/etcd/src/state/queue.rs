//! A lock's queue at one revision.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use leasehold_core::{
    ClaimId, Cooldown, Entry, LockMode, LockName, Note, Owner, Rejection, Snapshot, Token, WAITER_TTL, Watch,
    fault,
};

use crate::client::{Done, Left, between, created_at, only, reads};
use crate::fail::{Fail, Result};
use crate::keys::{Keys, Own, shuts};
use crate::proto::{Compare, KeyValue, RequestOp};
use crate::value::Value;

/// One claim key in the queue.
#[derive(Debug, Clone)]
pub(crate) struct Member {
    pub(crate) key: Vec<u8>,
    pub(crate) created: i64,
    pub(crate) modified: i64,
    pub(crate) lease: i64,
    /// The lock mode. Third-party keys are exclusive.
    pub(crate) share: LockMode,
    /// `None` for a third-party key.
    pub(crate) value: Option<Value>,
}

/// A cooldown key.
#[derive(Debug, Clone)]
pub(crate) struct Shut {
    pub(crate) key: Vec<u8>,
    /// For a deferred cooldown, the claim key whose removal activates it.
    pub(crate) after: Option<Vec<u8>>,
    pub(crate) lease: i64,
    pub(crate) modified: i64,
    lasting: Duration,
    pub(crate) by: Owner,
    note: Note,
}

/// The state of a lock at one revision. The default is the empty state before the first revision.
#[derive(Debug, Clone, Default)]
pub(crate) struct View {
    pub(crate) revision: i64,
    /// The claims, in order of creation.
    pub(crate) members: Vec<Member>,
    /// Whether the requested claim id has a tombstone.
    pub(crate) spent: bool,
    /// The active cooldowns.
    pub(crate) shut: Vec<Shut>,
    /// The deferred cooldowns, which take effect if their lease ends without a release.
    pub(crate) after: Vec<Shut>,
}

/// Returns the transaction operations that read a `View`.
pub(crate) fn looks(keys: &Keys, spent: &[u8]) -> Vec<RequestOp> {
    vec![reads(between(&keys.line, &keys.end)), reads(only(spent))]
}

impl View {
    /// Parses the results of the operations from [`looks`].
    pub(crate) fn parse(keys: &Keys, done: &mut Done) -> Result<Self> {
        let line = done.read()?;
        let spent = !done.read()?.is_empty();
        let shuts = line.iter().filter_map(|kv| Some(Shut::of(kv, shuts(&keys.line, &kv.key)?)));
        let stands = |key: &Vec<u8>| line.iter().any(|kv| kv.key == *key);
        let (after, shut) = shuts.partition(|shut| shut.after.as_ref().is_some_and(stands));
        let mut members: Vec<_> =
            line.into_iter().filter(|kv| keys.is_member(&kv.key)).map(Member::of).collect();
        if fault!("etcd_passes_strangers") {
            members.retain(|member| member.value.is_some());
        }
        Ok(Self { revision: done.revision, members, spent, shut, after })
    }

    /// Returns the claim's position, key and value, if it is in the queue.
    pub(crate) fn mine(&self, own: &Own, id: ClaimId) -> Result<Option<(usize, &Member, &Value)>> {
        let Some(index) = self.members.iter().position(|member| member.key == own.key) else {
            return Ok(None);
        };
        let member = &self.members[index];
        match &member.value {
            Some(value) if value.id == id => Ok(Some((index, member, value))),
            _ => Err(Fail::new(
                leasehold_core::StoreErrorKind::Protocol,
                "lease id collision: another client owns the key for this claim",
            )
            .help("acquire the lock again: a new claim uses a different id")),
        }
    }

    /// Returns whether no cooldown is active.
    pub(crate) fn is_open(&self) -> bool {
        self.shut.is_empty()
    }

    /// Returns conditions that every claim with a deferred cooldown still exists.
    pub(crate) fn lives(&self) -> impl Iterator<Item = Compare> {
        let after = self.after.iter().filter_map(|shut| shut.after.as_ref());
        let mut after: Vec<_> = after.collect();
        after.dedup();
        after.into_iter().filter_map(|key| {
            let member = self.members.iter().find(|member| member.key == *key)?;
            Some(created_at(key, member.created))
        })
    }

    /// Returns the lock modes of the first `ahead` claims.
    pub(crate) fn shares(&self, ahead: usize) -> Vec<LockMode> {
        self.members.iter().take(ahead).map(|member| member.share).collect()
    }

    pub(crate) fn disagrees(&self, ahead: usize, mine: LockMode) -> Option<Rejection> {
        let mut shares = self.members.iter().take(ahead).map(|member| member.share);
        shares.find(|share| mine.disagrees(*share)).map(|theirs| Rejection::Disagrees { theirs })
    }

    /// Returns each claim and whether it holds the lock. Leasehold's values state this. A third-party key
    /// holds the lock if it is first.
    pub(crate) fn holders(&self) -> impl Iterator<Item = (&Member, bool)> {
        self.members
            .iter()
            .enumerate()
            .map(|(index, member)| (member, member.value.as_ref().map_or(index == 0, Value::holds)))
    }

    /// Returns a hash of the state that observers wait on. Ordinary renewals do not change it.
    pub(crate) fn version(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        for (member, holds) in self.holders() {
            (&member.key, member.created, holds).hash(&mut hasher);
            member.value.as_ref().map(|value| (value.tenure, &value.note)).hash(&mut hasher);
        }
        self.shut.iter().for_each(|shut| (&shut.key, shut.lease).hash(&mut hasher));
        hasher.finish()
    }

    /// Returns the longest active cooldown.
    pub(crate) fn closure(&self, left: impl Fn(i64) -> Option<Left>) -> Option<Cooldown> {
        self.shut.iter().map(|shut| shut.closure(left(shut.lease))).max_by_key(|closure| closure.left)
    }

    /// Builds a snapshot. `left` supplies the remaining TTL of each etcd lease that was fetched.
    pub(crate) fn snapshot(&self, name: &LockName, left: impl Fn(i64) -> Option<Left>) -> Snapshot {
        let (mut holders, mut waiters) = (Vec::new(), Vec::new());
        for (member, holds) in self.holders() {
            let entry = member.entry(holds, left(member.lease));
            if holds { holders.push(entry) } else { waiters.push(entry) }
        }
        Snapshot {
            name: name.clone(),
            holders,
            waiters,
            closed: self.closure(left),
            cursor: Watch::Any(self.version()).cursor(),
            server_time: None,
        }
    }
}

impl Member {
    fn of(kv: KeyValue) -> Self {
        let KeyValue { key, create_revision: created, mod_revision: modified, version: _, value, lease } = kv;
        let value = Value::parse(&value);
        let share = value.as_ref().map_or(LockMode::EXCLUSIVE, |value| value.share);
        Self { key, created, modified, lease, share, value }
    }

    fn entry(&self, holds: bool, left: Option<Left>) -> Entry {
        let since = left.map_or(Duration::ZERO, Left::shown);
        // Round up to get an upper bound.
        let ends = left.map(|left| Duration::from_secs(left.left + 1));
        let token = holds.then(|| token(self.created)).flatten();
        let Some(value) = &self.value else { return self.stranger(left) };
        let Value { id, tenure, share, ttl, held, renewals, note, owner } = value.clone();
        let most = if holds { ttl } else { WAITER_TTL };
        Entry {
            id,
            owner,
            share,
            wanted: None,
            reshape: 0,
            note,
            token,
            tenure,
            age: held + since,
            renewed: since,
            renewals,
            left: ends.unwrap_or(most).min(most),
            ttl,
        }
    }

    /// Builds the entry for a third-party key, such as a mutex or an election candidate. It has no token,
    /// which is how readers recognise third-party entries.
    fn stranger(&self, left: Option<Left>) -> Entry {
        let since = left.map_or(Duration::ZERO, Left::shown);
        let note = if self.lease == 0 {
            "another client owns this key, and it never expires: check that its holder is alive"
        } else {
            "another client owns this key, such as a mutex or an election"
        };
        let mut id = [0; 16];
        id[..8].copy_from_slice(&self.created.to_be_bytes());
        id[8..].copy_from_slice(&self.lease.to_be_bytes());
        // A key without a lease stays until it is deleted.
        let (ends, ttl) = match left {
            Some(left) => (Duration::from_secs(left.left + 1), Duration::from_secs(left.granted)),
            None if self.lease == 0 => (Duration::MAX, Duration::MAX),
            None => (Duration::ZERO, Duration::MAX),
        };
        Entry {
            id: ClaimId::from_bytes(id),
            owner: Owner {
                host: "another client".to_owned(),
                user: "unknown".to_owned(),
                pid: 0,
                program: "foreign".to_owned(),
                tag: format!("lease {:x}", self.lease),
            },
            share: LockMode::EXCLUSIVE,
            wanted: None,
            reshape: 0,
            note: Note::parse(note).unwrap_or_default(),
            tenure: 0,
            token: None,
            age: since,
            renewed: since,
            renewals: 0,
            left: ends.min(ttl),
            ttl,
        }
    }
}

impl Shut {
    fn of(kv: &KeyValue, after: Option<Vec<u8>>) -> Self {
        let made = Cooldown::from_words(&kv.value);
        let Cooldown { left: lasting, by, note } =
            made.unwrap_or_else(|| Cooldown { left: Duration::ZERO, by: Owner::default(), note: Note::NONE });
        Self { key: kv.key.clone(), after, lease: kv.lease, modified: kv.mod_revision, lasting, by, note }
    }

    pub(crate) fn value(lasting: Duration, by: &Owner, note: &Note) -> Vec<u8> {
        Cooldown { left: lasting, by: by.clone(), note: note.clone() }.to_words()
    }

    /// Returns the remaining cooldown. It may last slightly longer than reported, because etcd leases are
    /// whole seconds and have a minimum TTL.
    pub(crate) fn closure(&self, left: Option<Left>) -> Cooldown {
        let most = left.map_or(self.lasting, |left| Duration::from_secs(left.left + 1));
        // The lease of a deferred cooldown started before the cooldown did, so its age does not count.
        let passed = left.filter(|_| self.after.is_none()).map_or(Duration::ZERO, Left::shown);
        Cooldown {
            left: self.lasting.saturating_sub(passed).min(most),
            by: self.by.clone(),
            note: self.note.clone(),
        }
    }
}

/// Converts a create revision to a token.
pub(crate) fn token(created: i64) -> Option<Token> {
    u64::try_from(created).ok().and_then(Token::new)
}
