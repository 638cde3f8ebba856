//! Key names. Each lock has its own key range as a queue, in the layout that `etcdctl lock` uses.

use leasehold_core::{ClaimId, LockName, MarkerKind, fault};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode, utf8_percent_encode};

/// The characters to escape in a lock name. The most important is `/`, because other clients would treat the
/// keys of lock `a/b` as part of lock `a`.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b':');

/// The name of the cooldown key. It is not a claim, but lies in the queue's range so that third-party clients
/// wait for it too.
const SHUT: &str = "+shut";
/// The prefix of deferred cooldown keys, which take effect once the claim key that they name is gone.
const AFTER: &str = "+after:";
/// The prefixes of keys outside the queues. No escaped name starts with `~` and all queues sort before it, so
/// one watch covers exactly the queues.
const SPENT: &str = "~spent/";
const MARK: &str = "~mark/";
const RECORD: &str = "~record/";
const TIME: &str = "~time/";

/// The keys of one lock.
#[derive(Debug, Clone)]
pub(crate) struct Keys {
    prefix: String,
    name: String,
    /// The common prefix of the queue's keys.
    pub(crate) line: Vec<u8>,
    /// The exclusive end of the queue's key range.
    pub(crate) end: Vec<u8>,
    /// The key that exists during a cooldown.
    pub(crate) shut: Vec<u8>,
}

/// The keys and etcd lease ids of one claim.
#[derive(Debug, Clone)]
pub(crate) struct Own {
    /// The claim's key in the queue.
    pub(crate) key: Vec<u8>,
    /// The tombstone key, written when the claim is granted or ends, so that an id is granted at most once.
    pub(crate) spent: Vec<u8>,
    /// The etcd lease used while holding the lock. The claim's key is named after it.
    pub(crate) lease: i64,
    /// The short etcd lease used while waiting.
    pub(crate) place: i64,
    /// The etcd lease for the lock delay of a short grant. `after` is used once the grant has its full TTL,
    /// and `least` for `at_least`.
    pub(crate) after_place: i64,
    pub(crate) after: i64,
    pub(crate) least: i64,
}

impl Keys {
    pub(crate) fn of(prefix: &str, name: &LockName) -> Self {
        let name = escape(name.as_str());
        let slash = if fault!("etcd_lines_nest") { "" } else { "/" };
        let line = format!("{prefix}{name}{slash}").into_bytes();
        let end = end_of(&line);
        let shut = [&line[..], SHUT.as_bytes()].concat();
        Self { prefix: prefix.to_owned(), name, line, end, shut }
    }

    /// Returns the keys and lease ids of a claim. They are derived from the claim id, so they can be found
    /// after a lost response, and by any process that knows the id.
    pub(crate) fn own(&self, id: ClaimId) -> Own {
        let lease = lease(&self.line, id, 1);
        let key = [&self.line[..], format!("{lease:x}").as_bytes()].concat();
        let id_hex = hex(id);
        let spent = format!("{}{SPENT}{}/{id_hex}", self.prefix, self.name).into_bytes();
        let [place, after_place, after, least] =
            [2, 3, 4, 5].map(|purpose| self::lease(&self.line, id, purpose));
        Own { key, spent, lease, place, after_place, after, least }
    }

    /// Returns a claim's deferred cooldown key. `why` is `delay` or `least`.
    pub(crate) fn after(&self, own: &Own, why: &str) -> Vec<u8> {
        [&self.afters(own).0[..], why.as_bytes()].concat()
    }

    /// Returns the range of a claim's deferred cooldown keys.
    pub(crate) fn afters(&self, own: &Own) -> (Vec<u8>, Vec<u8>) {
        let lease = &own.key[self.line.len()..];
        let first = [&self.line[..], AFTER.as_bytes(), lease, b":"].concat();
        let end = end_of(&first);
        (first, end)
    }

    /// Returns the range of the lock's cooldown keys, both active and deferred.
    pub(crate) fn shutters(&self) -> (Vec<u8>, Vec<u8>) {
        let first = [&self.line[..], b"+"].concat();
        let end = end_of(&first);
        (first, end)
    }

    pub(crate) fn is_member(&self, key: &[u8]) -> bool {
        if fault!("etcd_lines_nest") {
            return key.starts_with(&self.line);
        }
        key.strip_prefix(&self.line[..]).is_some_and(is_lease)
    }
}

/// Returns the half-open key range of all queues under `prefix`.
pub(crate) fn all_lines(prefix: &str) -> (Vec<u8>, Vec<u8>) {
    (prefix.as_bytes().to_vec(), format!("{prefix}~").into_bytes())
}

/// Returns the key range of all queues whose lock names begin with `start`.
pub(crate) fn lines_from(prefix: &str, start: &str) -> (Vec<u8>, Vec<u8>) {
    if start.is_empty() {
        return all_lines(prefix);
    }
    let first = format!("{prefix}{}", escape(start)).into_bytes();
    let end = end_of(&first);
    (first, end)
}

/// Returns the lock name of a claim key or cooldown key.
pub(crate) fn name_of(prefix: &str, key: &[u8]) -> Option<LockName> {
    let line = line_of(prefix, key)?;
    if !is_lease(&key[line.len()..]) && shuts(line, key).is_none() {
        return None;
    }
    let name = line.strip_prefix(prefix.as_bytes())?.strip_suffix(b"/")?;
    LockName::parse(&percent_decode(name).decode_utf8().ok()?).ok()
}

/// Returns the prefix of the queue that contains `key`.
pub(crate) fn line_of<'a>(prefix: &str, key: &'a [u8]) -> Option<&'a [u8]> {
    let rest = key.strip_prefix(prefix.as_bytes())?;
    let slash = rest.iter().position(|byte| *byte == b'/')?;
    key.get(..prefix.len() + slash + 1)
}

/// Classifies a key: `None` if it is not a cooldown key, `Some(None)` for an active cooldown, and
/// `Some(Some(claim_key))` for one that is deferred until that key is gone.
pub(crate) fn shuts(line: &[u8], key: &[u8]) -> Option<Option<Vec<u8>>> {
    let stands = key.strip_prefix(line)?;
    if stands == SHUT.as_bytes() {
        return Some(None);
    }
    let of = stands.strip_prefix(AFTER.as_bytes())?.split(|byte| *byte == b':').next()?;
    Some(Some([line, of].concat()))
}

/// Returns the key of a marker. Without `key`, returns the prefix of all markers of this kind and lock.
pub(crate) fn mark(prefix: &str, kind: MarkerKind, name: &LockName, key: Option<&str>) -> Vec<u8> {
    let key = key.map(escape).unwrap_or_default();
    format!("{prefix}{MARK}{}/{}/{key}", kind.word(), escape(name.as_str())).into_bytes()
}

/// Returns the key prefix of one lock's records, or of all records.
pub(crate) fn records(prefix: &str, name: Option<&LockName>) -> Vec<u8> {
    match name {
        Some(name) => format!("{prefix}{RECORD}{}/", escape(name.as_str())).into_bytes(),
        None => format!("{prefix}{RECORD}").into_bytes(),
    }
}

/// Returns the timestamp key of a marker or record. The mapping preserves order, so a key range maps to a key
/// range.
pub(crate) fn timestamp(prefix: &str, key: &[u8]) -> Vec<u8> {
    [prefix.as_bytes(), TIME.as_bytes(), key.get(prefix.len() + "~".len()..).unwrap_or_default()].concat()
}

pub(crate) fn escape(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}

/// Returns the exclusive end of the range of keys with the prefix `start`.
pub(crate) fn end_of(start: &[u8]) -> Vec<u8> {
    let mut end = start.to_vec();
    while let Some(last) = end.last_mut() {
        if *last < u8::MAX {
            *last += 1;
            return end;
        }
        end.pop();
    }
    // No such key exists. In etcd, a range end of `\0` means unbounded.
    vec![0]
}

/// Returns whether `text` is a lease id as etcd clients write it: lower-case hexadecimal without padding.
fn is_lease(text: &[u8]) -> bool {
    let hex = |byte: &u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(byte);
    (1..=16).contains(&text.len()) && text.iter().all(hex)
}

pub(crate) fn hex(id: ClaimId) -> String {
    format!("{:032x}", u128::from_be_bytes(id.to_bytes()))
}

/// Derives a 63-bit etcd lease id from the lock, the claim id and `purpose`, so that different locks do not
/// share a lease.
fn lease(line: &[u8], id: ClaimId, purpose: u64) -> i64 {
    let id = u128::from_be_bytes(id.to_bytes());
    let mut mixed = line.iter().fold(0xcbf2_9ce4_8422_2325, |hash: u64, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
    });
    for part in [(id >> 64) as u64, id as u64, purpose] {
        mixed = mix(mixed ^ part);
    }
    i64::try_from(mixed >> 1).unwrap_or(1).max(1)
}

/// The splitmix64 finaliser, in which every output bit depends on every input bit.
fn mix(number: u64) -> u64 {
    let number = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let number = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ (number >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> LockName {
        LockName::parse(text).unwrap()
    }

    fn keys(text: &str) -> Keys {
        Keys::of("lock/", &name(text))
    }

    #[test]
    fn a_plain_name_is_its_own_key_and_nothing_nests() {
        assert_eq!(keys("order:10017").line, b"lock/order:10017/");
        assert_eq!(keys("order:10017").end, b"lock/order:100170");
        assert_eq!(keys("a/b").line, b"lock/a%2Fb/");
        let member = keys("a/b").own(ClaimId::from_bytes([7; 16])).key;
        assert!(keys("a/b").is_member(&member) && !keys("a").is_member(&member));
        assert!(!(keys("a").line..keys("a").end).contains(&member));
        // A nested lock created by another tool is not part of this queue.
        assert!(!keys("a").is_member(b"lock/a/b/694d7a"));
        assert!(keys("a").is_member(b"lock/a/694d7a"));
    }

    #[test]
    fn names_come_back_from_their_keys_and_no_two_are_one() {
        let mut seen = std::collections::HashSet::new();
        for text in ["a", "a/b", "a%2Fb", "+shut/a", "~", "~spent/a", "é", "A", "a:", " ", "%", "lh:x"] {
            let keys = keys(text);
            for key in [keys.own(ClaimId::from_bytes([1; 16])).key, keys.shut.clone()] {
                assert_eq!(name_of("lock/", &key), Some(name(text)), "{text}");
                let (first, end) = all_lines("lock/");
                assert!(first <= key && key < end, "{text} is not seen");
            }
            assert!(seen.insert(keys.line));
        }
        assert_eq!(name_of("lock/", &keys("a").own(ClaimId::from_bytes([1; 16])).spent), None);
    }

    #[test]
    fn leases_are_positive_and_belong_to_one_claim_of_one_name() {
        let mut seen = std::collections::HashSet::new();
        for text in ["a", "b"] {
            for id in 0..100_u128 {
                let own = keys(text).own(ClaimId::from_bytes(id.to_be_bytes()));
                assert!(own.lease > 0 && own.place > 0);
                assert!(seen.insert(own.lease) && seen.insert(own.place));
            }
        }
    }
}
