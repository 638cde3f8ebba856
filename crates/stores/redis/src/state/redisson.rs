//! The state of a lock in Redisson's layout, as lock.lua describes it.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use leasehold_core::store_support::foreign_entry;
use leasehold_core::{
    ClaimId, Cooldown, Cursor, Entry, LockMode, LockName, Note, ServerTime, Snapshot, Token,
};
use redis::Value;

use crate::error::{Failure, Result};
use crate::schema::keys::parse_id;
use crate::schema::owner::parse_owner;
use crate::schema::reply::Reply;

/// The first byte of the cursor of a blocked claim.
pub(crate) const WAITER_CURSOR: u8 = b'w';
/// The first byte of the cursor of a snapshot.
pub(crate) const OBSERVER_CURSOR: u8 = b'o';

/// What a lock's key holds.
#[derive(Debug)]
pub(crate) enum HashLock {
    Free,
    /// A lease of Leasehold's, or a lock of Redisson's, which has no token.
    Held(Box<Entry>),
    Cooldown {
        cooldown: Cooldown,
        /// The first token of the lease that started it, which tells it from other cooldowns.
        token: u64,
    },
}

impl HashLock {
    /// Parses a description from server time `at`. Fails if the key holds data.
    pub(crate) fn parse(key: &str, at: ServerTime, value: Value) -> Result<Self> {
        let mut reply = Reply::new(value)?;
        let kind = reply.text()?;
        let left = Duration::from_millis(reply.unsigned()?);
        let text = reply.text()?;
        let lock = match kind.as_str() {
            "free" => Some(Self::Free),
            "lease" => parse_lease(&text, at, left).map(|entry| Self::Held(entry.into())),
            "cooldown" => parse_cooldown(&text, left),
            "redisson" => {
                let note = "a Redisson client holds this lock";
                Some(Self::Held(foreign_entry(ClaimId::from_bytes([0; 16]), text, note, left).into()))
            }
            _ => return Err(Failure::not_a_redisson_lock(key, &text)),
        };
        lock.ok_or_else(|| Failure::not_a_redisson_lock(key, "hash"))
    }

    /// Returns the time until this state ends, unless it is renewed.
    pub(crate) fn left(&self) -> Option<Duration> {
        match self {
            Self::Free => None,
            Self::Held(entry) => Some(entry.left),
            Self::Cooldown { cooldown, .. } => Some(cooldown.left),
        }
    }

    pub(crate) fn is_held_by(&self, id: ClaimId) -> bool {
        matches!(self, Self::Held(entry) if entry.id == id)
    }

    /// Returns a cursor that starts with `kind`, and changes with the holder or the cooldown.
    pub(crate) fn cursor(&self, kind: u8) -> Cursor {
        let mut hasher = DefaultHasher::new();
        match self {
            Self::Free => {}
            Self::Held(entry) => (entry.id, entry.token, &entry.owner.tag).hash(&mut hasher),
            Self::Cooldown { token, .. } => token.hash(&mut hasher),
        }
        Cursor::new([&[kind][..], &hasher.finish().to_be_bytes()].concat())
    }

    pub(crate) fn into_snapshot(self, name: &LockName, at: ServerTime) -> Snapshot {
        let cursor = self.cursor(OBSERVER_CURSOR);
        let (holders, closed) = match self {
            Self::Free => (Vec::new(), None),
            Self::Held(entry) => (vec![*entry], None),
            Self::Cooldown { cooldown, .. } => (Vec::new(), Some(cooldown)),
        };
        Snapshot { name: name.clone(), holders, waiters: Vec::new(), closed, cursor, server_time: Some(at) }
    }
}

fn parse_lease(text: &str, at: ServerTime, left: Duration) -> Option<Entry> {
    let parts: Vec<&str> = text.splitn(13, '|').collect();
    let [id, _first, _run, since, _delay, _at_least, ttl, _tail, renewals, token, tenure, owner, note] =
        parts[..]
    else {
        return None;
    };
    let age = Duration::from_micros(at.as_micros().saturating_sub(since.parse().ok()?));
    let ttl = Duration::from_millis(ttl.parse().ok()?);
    Some(Entry {
        id: parse_id(id)?,
        owner: parse_owner(owner),
        lock_mode: LockMode::EXCLUSIVE,
        upgrade_to: None,
        mode_sequence: 0,
        note: Note::parse(note).unwrap_or_default(),
        token: Some(Token::new(token.parse().ok()?)?),
        tenure: tenure.parse().ok()?,
        age,
        renewed: ttl.saturating_sub(left).min(age),
        renewals: renewals.parse().unwrap_or(u32::MAX),
        left,
        ttl,
    })
}

fn parse_cooldown(text: &str, left: Duration) -> Option<HashLock> {
    let (token, rest) = text.split_once('|')?;
    let (owner, note) = rest.split_once('|')?;
    let cooldown = Cooldown { left, by: parse_owner(owner), note: Note::parse(note).unwrap_or_default() };
    Some(HashLock::Cooldown { cooldown, token: token.parse().ok()? })
}
