//! Key names. All keys of a lock map to the same cluster slot, even if its name contains braces.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::io::Write as _;
use std::ops::Range;
use std::sync::OnceLock;

use crc::{CRC_16_XMODEM, Crc};
use leasehold_core::{ClaimId, Code, ConfigError, LockName, Result};
use redis::{Cmd, RedisWrite as _};

/// The key of the server-wide token counter.
pub(crate) const TOKEN_COUNTER: &str = "leasehold:tokens";
/// The key of the last record id. Ids increase across all names and prefixes, so all record keys share its
/// cluster slot.
pub(crate) const LAST_RECORD_ID: &str = "leasehold:{records}:last";
/// The placeholder value of a plain key whose holders are stored in the queue.
pub(crate) const OCCUPIED: &str = "leasehold:occupied";
/// The number of hash slots in a cluster.
pub(crate) const SLOT_COUNT: usize = 16_384;

/// The checksum that Redis Cluster maps keys to slots with.
static CRC16: Crc<u16> = Crc::<u16>::new(&CRC_16_XMODEM);

/// Which keys one script may use. Only the token counter depends on it: a lock has the same keys under every rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyRule {
    /// Any keys, on a single server.
    Any,
    /// Any keys that it declares, on a single server.
    Declared,
    /// Keys with the same hash tag, behind one endpoint for several shards. Its hash function may not be a cluster's.
    SameTag,
    /// Keys in the same slot of a cluster.
    SameSlot,
}

/// A set of keys that one script may use together.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum KeyGroup {
    All,
    Tag(String),
    Slot(u16),
}

impl KeyRule {
    pub(crate) fn is_sharded(self) -> bool {
        matches!(self, Self::SameTag | Self::SameSlot)
    }

    /// Returns the suffixes of the queue keys, other than the index, that a claim or release declares. Each argument costs
    /// the server about as much as a command, so they are left out where that is allowed.
    pub(crate) fn queue_suffixes(self) -> &'static [char] {
        if self == Self::Any { &[] } else { &['p', 'h', 'u'] }
    }

    pub(crate) fn group_of(self, key: &str) -> KeyGroup {
        match self {
            Self::Any | Self::Declared => KeyGroup::All,
            Self::SameTag => KeyGroup::Tag(tag(key).unwrap_or(key).to_owned()),
            Self::SameSlot => KeyGroup::Slot(slot(key)),
        }
    }

    /// Splits items into groups whose keys one script may use.
    pub(crate) fn split<T>(
        self,
        items: impl IntoIterator<Item = T>,
        key: impl Fn(&T) -> String,
    ) -> Vec<Vec<T>> {
        let mut groups: BTreeMap<KeyGroup, Vec<T>> = BTreeMap::new();
        for item in items {
            let group = if self.is_sharded() { self.group_of(&key(&item)) } else { KeyGroup::All };
            groups.entry(group).or_default().push(item);
        }
        groups.into_values().collect()
    }
}

/// The keys of one lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Keys {
    /// The common prefix of all keys except the plain key.
    pub(crate) base: String,
    /// The position of the plain key within `base`.
    plain_range: Range<usize>,
}

impl Keys {
    /// Builds the keys of a lock.
    ///
    /// # Errors
    ///
    /// Returns an error if the plain key would collide with Leasehold's internal keys.
    pub(crate) fn of(prefix: &str, name: &LockName) -> Result<Self> {
        Self::reusing(String::new(), prefix, name)
    }

    /// Like [`of`](Self::of), but reuses the allocation of a previous [`base`](Self::base).
    pub(crate) fn reusing(mut base: String, prefix: &str, name: &LockName) -> Result<Self> {
        let parts = ["lh:{", prefix, name.as_str(), "}"];
        base.clear();
        base.reserve(parts.iter().map(|part| part.len()).sum());
        base.extend(parts);
        let plain_range = "lh:{".len()..base.len() - 1;
        let plain = &base[plain_range.clone()];
        if plain.starts_with("lh:{") || plain.starts_with("leasehold:") {
            let message = format!("{name} with the prefix {prefix:?} would use a key reserved by Leasehold");
            return Err(ConfigError::new(message)
                .code(Code::NAME)
                .help("choose another name or prefix")
                .into());
        }
        if !plain.bytes().any(|byte| matches!(byte, b'{' | b'}')) {
            return Ok(Self { base, plain_range });
        }
        let base = match tag(plain) {
            Some(tag) => format!("lh:{{{tag}}}{plain}"),
            // The key has no usable hash tag, so prepend one that maps to the same slot.
            None => format!("lh:{{{}}}{plain}", tag_for(slot(plain))),
        };
        Ok(Self { plain_range: base.len() - plain.len()..base.len(), base })
    }

    /// Returns the plain key, `<prefix><name>`, which third-party clients also use.
    pub(crate) fn plain(&self) -> &str {
        &self.base[self.plain_range.clone()]
    }

    /// Appends the two keys by which scripts identify a lock: the plain key and the index key.
    pub(crate) fn append_to(&self, call: &mut Cmd) {
        call.write_arg(self.plain().as_bytes());
        self.append_index(call);
    }

    pub(crate) fn append_index(&self, call: &mut Cmd) {
        append_joined(&[self.base.as_bytes(), b":i"], call);
    }

    /// Returns the index key, a hash that exists whenever the lock has a queue.
    pub(crate) fn index(&self) -> String {
        format!("{}:i", self.base)
    }

    /// Appends the tombstone key of a claim.
    pub(crate) fn append_tombstone(&self, id: ClaimId, call: &mut Cmd) {
        append_joined(&[self.base.as_bytes(), b":x:", &hex_digits(id)], call);
    }

    /// Appends the queue keys that the rule requires a script to declare.
    pub(crate) fn append_queue(&self, rule: KeyRule, call: &mut Cmd) {
        for suffix in rule.queue_suffixes() {
            call.write_arg_fmt(format_args!("{}:{suffix}", self.base));
        }
    }

    /// Returns the other keys that a script may touch for these claims. Scripts derive these names themselves, but
    /// must declare them.
    pub(crate) fn extra_keys(&self, ids: &[ClaimId]) -> Vec<String> {
        let [_, waiters, holders, deadlines, _] = self.queue_keys();
        let tombstones = ids.iter().map(|id| self.tombstone(*id));
        [waiters, holders, deadlines].into_iter().chain(tombstones).collect()
    }

    /// Returns the plain key and the queue's keys: waiters, holders, deadlines and index.
    pub(crate) fn queue_keys(&self) -> [String; 5] {
        let base = &self.base;
        [
            self.plain().to_owned(),
            format!("{base}:p"),
            format!("{base}:h"),
            format!("{base}:u"),
            format!("{base}:i"),
        ]
    }

    /// Returns the tombstone key, which records that the claim was granted or has ended.
    pub(crate) fn tombstone(&self, id: ClaimId) -> String {
        format!("{}:x:{}", self.base, hex(id))
    }

    /// Returns the key by which waiters detect lost data.
    pub(crate) fn witness(&self) -> String {
        format!("{}:w", self.base)
    }

    /// Returns the tombstone key of the batch that starts with this claim.
    pub(crate) fn batch_tombstone(&self, id: ClaimId) -> String {
        format!("{}:b:{}", self.base, Hex(id))
    }

    /// Returns the key of the token counter: one per server, or one per slot if there are shards.
    pub(crate) fn token_counter(&self, rule: KeyRule) -> Cow<'static, str> {
        if rule.is_sharded() {
            format!("leasehold:{{{}}}:tokens", tag_for(slot(self.plain()))).into()
        } else {
            TOKEN_COUNTER.into()
        }
    }

    /// Returns the key of the counter that proposed tokens are checked against.
    pub(crate) fn proposal_counter(&self) -> String {
        format!("{}:t", self.base)
    }

    pub(crate) fn append_proposal_counter(&self, call: &mut Cmd) {
        append_joined(&[self.base.as_bytes(), b":t"], call);
    }

    /// Returns the key that holds markers of this kind.
    pub(crate) fn markers(&self, kind: &str) -> String {
        format!("{}:m:{kind}", self.base)
    }
}

/// Extracts the plain key from an index key.
pub(crate) fn plain_key_of(index: &str) -> Option<&str> {
    let (tag, rest) = index.strip_prefix("lh:{")?.split_once('}')?;
    let plain = rest.strip_suffix(":i")?;
    Some(if plain.is_empty() { tag } else { plain })
}

/// Appends one argument that consists of these parts.
pub(crate) fn append_joined(parts: &[&[u8]], call: &mut Cmd) {
    let mut arg = call.writer_for_next_arg();
    // Writing to a command cannot fail.
    for part in parts {
        drop(arg.write_all(part));
    }
}

/// Formats a claim id as hexadecimal.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Hex(pub(crate) ClaimId);

impl fmt::Display for Hex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_hex(&self.0.to_bytes(), f)
    }
}

/// Writes two hex digits per byte. Avoids `write!`, which is slow because it pads one zero at a time.
pub(crate) fn write_hex<const N: usize>(bytes: &[u8; N], f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let mut pairs = [[0; 2]; N];
    let digits = pairs.as_flattened_mut();
    hex::encode_to_slice(bytes, digits).map_err(|_| fmt::Error)?;
    f.write_str(std::str::from_utf8(digits).map_err(|_| fmt::Error)?)
}

pub(crate) fn hex_digits(id: ClaimId) -> [u8; 32] {
    let mut digits = [0; 32];
    // It fails only if the lengths do not match.
    _ = hex::encode_to_slice(id.to_bytes(), &mut digits);
    digits
}

pub(crate) fn hex(id: ClaimId) -> String {
    Hex(id).to_string()
}

/// Parses a hexadecimal claim id.
pub(crate) fn parse_id(hex: &str) -> Option<ClaimId> {
    let number = (hex.len() == 32).then(|| u128::from_str_radix(hex, 16).ok()).flatten()?;
    Some(ClaimId::from_bytes(number.to_be_bytes()))
}

/// Returns the hash tag of a key, if it has one.
fn tag(key: &str) -> Option<&str> {
    let (_, rest) = key.split_once('{')?;
    let (tag, _) = rest.split_once('}')?;
    (!tag.is_empty()).then_some(tag)
}

/// Returns the cluster slot of a key.
pub(crate) fn slot(key: &str) -> u16 {
    checksum(tag(key).unwrap_or(key)) % SLOT_COUNT as u16
}

pub(crate) fn checksum(text: &str) -> u16 {
    CRC16.checksum(text.as_bytes())
}

/// Returns a short hash tag that maps to `slot`. The lookup table is built on first use.
pub(crate) fn tag_for(slot: u16) -> u32 {
    static TAGS: OnceLock<Vec<u32>> = OnceLock::new();
    let tags = TAGS.get_or_init(|| {
        let mut tags = vec![0; SLOT_COUNT];
        let mut left = SLOT_COUNT;
        for number in 1.. {
            let slot = usize::from(CRC16.checksum(number.to_string().as_bytes())) % SLOT_COUNT;
            if tags[slot] == 0 {
                tags[slot] = number;
                left -= 1;
            }
            if left == 0 {
                break;
            }
        }
        tags
    });
    tags[usize::from(slot)]
}

/// Escapes glob metacharacters, so that a pattern matches the text literally.
pub(crate) fn escape_glob(text: &str) -> String {
    let mut escape_glob = String::with_capacity(text.len());
    for c in text.chars() {
        if matches!(c, '*' | '?' | '[' | ']' | '\\' | '^') {
            escape_glob.push('\\');
        }
        escape_glob.push(c);
    }
    escape_glob
}

/// Returns whether a value that starts with these 33 characters was written by Leasehold.
pub(crate) fn is_own_value(start: &str) -> bool {
    start == OCCUPIED || start.get(..32).and_then(parse_id).is_some() && start.ends_with('|')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(prefix: &str, name: &str) -> Keys {
        Keys::of(prefix, &LockName::parse(name).unwrap()).unwrap()
    }

    #[test]
    fn slots_match_the_specification() {
        assert_eq!(CRC16.checksum(b"123456789"), 0x31c3);
        assert_eq!(slot("foo{bar}zap"), slot("bar"));
        assert_eq!(slot("foo{}{bar}"), CRC16.checksum(b"foo{}{bar}") % 16_384);
        assert_eq!(slot("foo{{bar}}zap"), slot("{bar"));
    }

    #[test]
    fn keys_of_a_lock_share_a_slot() {
        for (prefix, name) in [
            ("lock:", "report:daily"),
            ("lock:", "a}b"),
            ("lock:", "a{b"),
            ("lock:", "{}x"),
            ("lock:", "a}b{c}d"),
            ("app:{shop}:", "order"),
            ("", "ü{ü}ü"),
            ("{", "x"),
            ("}", "{{"),
        ] {
            let keys = keys(prefix, name);
            let id = ClaimId::from_bytes([7; 16]);
            let all = keys.queue_keys().into_iter().chain([keys.tombstone(id), keys.markers("once")]);
            let slots: Vec<u16> = all.map(|key| slot(&key)).collect();
            assert!(slots.iter().all(|one| *one == slots[0]), "{keys:?}: {slots:?}");
            assert_eq!(plain_key_of(&keys.queue_keys()[4]), Some(keys.plain()));
        }
    }

    #[test]
    fn names_never_share_a_key() {
        assert_ne!(keys("", "a{x}").base, keys("", "b{x}").base);
        assert_eq!(keys("lock:", "x").base, "lh:{lock:x}");
    }

    #[test]
    fn rejects_reserved_keys() {
        for (prefix, name) in [("", "leasehold:tokens"), ("", "lh:{a}:i"), ("lh:", "{a}:p")] {
            let name = LockName::parse(name).unwrap();
            assert_eq!(Keys::of(prefix, &name).unwrap_err().code(), Code::NAME);
        }
    }

    #[test]
    fn claim_id_round_trips() {
        let id = ClaimId::random().unwrap();
        assert_eq!(parse_id(&hex(id)), Some(id));
        assert_eq!(parse_id("12"), None);
        assert_eq!(parse_id(&"+".repeat(32)), None);
    }

    #[test]
    fn recognises_own_values() {
        assert!(is_own_value("0123456789abcdef0123456789abcdef|") && is_own_value(OCCUPIED));
        for other in ["", "0123456789abcdef0123456789abcdef0", "a-secret", "leasehold"] {
            assert!(!is_own_value(other), "{other}");
        }
    }

    #[test]
    fn claim_id_is_32_digits_in_lower_case() {
        let id = ClaimId::from_bytes(0x0001_0a0f_10a0_ff00_0123_4567_89ab_cdef_u128.to_be_bytes());
        assert_eq!(hex(id), "00010a0f10a0ff000123456789abcdef");
        assert_eq!(hex_digits(id), hex(id).as_bytes());
    }
}
