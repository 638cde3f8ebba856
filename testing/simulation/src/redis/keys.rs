//! The Redis keyspace: strings, hashes and sorted sets, with millisecond expiry.

use std::collections::BTreeMap;

pub(super) const WRONG_TYPE: &str = "WRONGTYPE Operation against a key holding the wrong kind of value";

/// A field name and value.
pub(super) type Field = (Vec<u8>, Vec<u8>);
/// Fields in insertion order, as Redis keeps small hashes.
pub(super) type Hash = Vec<Field>;
/// Ordered by score, then by member.
pub(super) type Sorted = Vec<(f64, Vec<u8>)>;

#[derive(Debug, Clone)]
pub(super) enum Value {
    Bulk(Vec<u8>),
    Hash(Hash),
    Sorted(Sorted),
}

impl Value {
    pub(super) fn kind(&self) -> &'static str {
        match self {
            Self::Bulk(_) => "string",
            Self::Hash(_) => "hash",
            Self::Sorted(_) => "zset",
        }
    }

    fn is_empty(&self) -> bool {
        match self {
            Self::Bulk(_) => false,
            Self::Hash(fields) => fields.is_empty(),
            Self::Sorted(members) => members.is_empty(),
        }
    }
}

#[derive(Debug, Clone)]
struct Entry {
    value: Value,
    /// The expiry time, in milliseconds since 1970. The key still exists during that millisecond.
    until: Option<i64>,
}

/// A server's keys, as of the time last set with `set_time`.
#[derive(Debug, Default)]
pub(super) struct Keys {
    all: BTreeMap<Vec<u8>, Entry>,
    now: i64,
}

impl Keys {
    /// Sets the current time, in milliseconds since 1970.
    pub(super) fn set_time(&mut self, now: i64) {
        self.now = now;
    }

    /// Lists the live keys with their remaining TTLs.
    pub(super) fn list(&self) -> impl Iterator<Item = (&[u8], Option<i64>)> {
        let there = self.all.iter().filter(|(_, entry)| entry.until.is_none_or(|until| self.now <= until));
        there.map(|(key, entry)| (key.as_slice(), entry.until.map(|until| until - self.now)))
    }

    fn entry(&mut self, key: &[u8]) -> Option<&mut Entry> {
        if self.all.get(key).is_some_and(|entry| entry.until.is_some_and(|until| self.now > until)) {
            self.all.remove(key);
        }
        self.all.get_mut(key)
    }

    pub(super) fn get(&mut self, key: &[u8]) -> Option<&Value> {
        self.entry(key).map(|entry| &entry.value)
    }

    pub(super) fn text(&mut self, key: &[u8]) -> Result<Option<&[u8]>, String> {
        match self.get(key) {
            None => Ok(None),
            Some(Value::Bulk(text)) => Ok(Some(text)),
            Some(_) => Err(WRONG_TYPE.into()),
        }
    }

    pub(super) fn hash(&mut self, key: &[u8]) -> Result<&[Field], String> {
        match self.get(key) {
            None => Ok(&[]),
            Some(Value::Hash(fields)) => Ok(fields),
            Some(_) => Err(WRONG_TYPE.into()),
        }
    }

    pub(super) fn sorted(&mut self, key: &[u8]) -> Result<&[(f64, Vec<u8>)], String> {
        match self.get(key) {
            None => Ok(&[]),
            Some(Value::Sorted(members)) => Ok(members),
            Some(_) => Err(WRONG_TYPE.into()),
        }
    }

    /// Updates a hash, creating it if missing and deleting it if it ends up empty.
    pub(super) fn change_hash<T>(
        &mut self,
        key: &[u8],
        change: impl FnOnce(&mut Hash) -> T,
    ) -> Result<T, String> {
        self.change(key, Value::Hash(Vec::new()), |value| match value {
            Value::Hash(fields) => Some(change(fields)),
            _ => None,
        })
    }

    pub(super) fn change_sorted<T>(
        &mut self,
        key: &[u8],
        change: impl FnOnce(&mut Sorted) -> T,
    ) -> Result<T, String> {
        self.change(key, Value::Sorted(Vec::new()), |value| match value {
            Value::Sorted(members) => Some(change(members)),
            _ => None,
        })
    }

    fn change<T>(
        &mut self,
        key: &[u8],
        new: Value,
        change: impl FnOnce(&mut Value) -> Option<T>,
    ) -> Result<T, String> {
        if self.entry(key).is_none() {
            self.put(key, new, None);
        }
        let Some(Entry { value, .. }) = self.all.get_mut(key) else { return Err(WRONG_TYPE.into()) };
        let changed = change(value);
        if value.is_empty() {
            self.all.remove(key);
        }
        changed.ok_or_else(|| WRONG_TYPE.into())
    }

    /// Sets a key, replacing any existing value.
    pub(super) fn put(&mut self, key: &[u8], value: Value, until: Option<i64>) {
        self.all.insert(key.to_vec(), Entry { value, until });
    }

    pub(super) fn remove(&mut self, key: &[u8]) -> bool {
        self.entry(key).is_some() && self.all.remove(key).is_some()
    }

    /// Sets a key's expiry, and deletes the key if that time has passed. Returns whether it existed.
    pub(super) fn expire_at(&mut self, key: &[u8], until: i64) -> bool {
        let now = self.now;
        let Some(entry) = self.entry(key) else { return false };
        entry.until = Some(until);
        if until <= now {
            self.all.remove(key);
        }
        true
    }

    /// Returns the remaining milliseconds, as `PTTL` does.
    pub(super) fn ttl(&mut self, key: &[u8]) -> i64 {
        let now = self.now;
        self.entry(key).map_or(-2, |entry| entry.until.map_or(-1, |until| until - now))
    }

    pub(super) fn now(&self) -> i64 {
        self.now
    }

    pub(super) fn clear(&mut self) {
        self.all.clear();
    }
}
