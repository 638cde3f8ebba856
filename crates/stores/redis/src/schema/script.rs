//! The Lua scripts. Each is a concatenation of files in `lua/`.
//!
//! They must run in Lua 5.1, which Redis has, and in 5.4, which Dragonfly has. There, `math.max` does not convert strings,
//! `%d` refuses a fraction, a float in a reply becomes text, and `TIME` and scores may be numbers instead of strings.

use std::borrow::Cow;
use std::sync::{LazyLock, OnceLock};

use leasehold_core::fault;
use redis::{Arg, Cmd, Value};

/// A Lua script. Once the server has cached it, it is called by its hash.
#[derive(Debug)]
pub(crate) struct Script {
    source: Cow<'static, str>,
    hash: String,
    wrapper: Option<&'static Wrapper>,
    protected: OnceLock<Box<Script>>,
}

/// The Lua code around a script on a server that evicts keys with a TTL. It calls the script as `run`.
#[derive(Debug)]
struct Wrapper {
    before: &'static str,
    after: &'static str,
}

macro_rules! lua {
    ($($part:literal),+) => { concat!($(include_str!(concat!("lua/", $part, ".lua"))),+) };
}

/// Restores what has been evicted, and keeps what the script writes.
const WRITES: Wrapper = Wrapper {
    before: lua!(
        "constants",
        "eviction/common",
        "eviction/keep",
        "eviction/sweep",
        "eviction/restore",
        "eviction/commands"
    ),
    after: lua!("eviction/save"),
};
const READS_LOCK: Wrapper = Wrapper { before: lua!("eviction/common"), after: lua!("eviction/inspect") };
const READS_MARKERS: Wrapper =
    Wrapper { before: lua!("eviction/common", "eviction/keep"), after: lua!("eviction/read_markers") };

macro_rules! scripts {
    ($($(#[$doc:meta])+ $name:ident = $($wrapper:ident)? [$($part:literal),+];)+) => {
        $($(#[$doc])+ pub(crate) static $name: LazyLock<Script> =
            LazyLock::new(|| Script::new(apply_mutant(lua!($($part),+)), None$(.or(Some(&$wrapper)))?));)+

        #[cfg(test)]
        const ALL: &[(&str, &LazyLock<Script>)] = &[$((stringify!($name), &$name)),+];
    };
}

scripts! {
    /// Submits a claim.
    CLAIM = WRITES [
        "witness", "claim_after_loss", "claim_free", "constants", "claim_busy", "claim_fast_queue", "claim_header",
        "declared", "counter", "quiet_lock", "claim_fast_shared", "lock", "waiters", "holders", "queue",
        "admission", "claim"
    ];
    /// Grants a free lock, and does nothing in any other case.
    CLAIM_FREE = WRITES ["claim_free"];
    /// Grants many free locks.
    CLAIM_BATCH = WRITES ["claim_batch"];
    /// Grants many free locks on a quorum node.
    CLAIM_PROPOSED = WRITES ["claim_proposed"];
    /// Submits several claims atomically.
    CLAIM_ALL = WRITES [
        "constants", "claim_all_header", "declared", "counter", "lock", "waiters", "holders", "queue",
        "admission", "claim_all"
    ];
    /// Releases a lease or withdraws a waiter.
    RELEASE = WRITES [
        "constants", "release_fast", "quiet_lock", "release_fast_shared", "declared", "lock", "waiters",
        "holders", "queue", "release"
    ];
    /// Releases a plain lease without waiters, and does nothing in any other case.
    RELEASE_FREE = WRITES ["release_free"];
    /// Releases many plain leases without waiters.
    RELEASE_BATCH = WRITES ["release_batch"];
    /// Gives a fresh claim its tombstone.
    PERSIST = WRITES ["persist", "tombstone"];
    /// Writes the tombstone of a batch.
    TOMBSTONE = ["tombstone"];
    /// Renews plain leases.
    RENEW = WRITES ["constants", "renew_plain", "renew"];
    /// Renews one plain lease without its tombstone, which may be on another node during a slot migration.
    RENEW_SINGLE = ["constants", "renew_plain", "renew_single"];
    /// Renews leases that are stored in the queue.
    RENEW_QUEUED = WRITES ["constants", "declared", "lock", "waiters", "holders", "queue", "renew_queued"];
    /// Renews one key of such a lease during a slot migration.
    RENEW_MIGRATING = ["constants", "renew_migrating"];
    /// Renews the backups of a lease during a slot migration.
    RENEW_BACKUPS = ["constants", "eviction/renew_migrating"];
    /// Returns the keys that have a backup.
    LIST_BACKUPS = ["eviction/list"];
    /// Ends a cooldown early.
    END_COOLDOWN = WRITES ["constants", "declared", "lock", "waiters", "holders", "queue", "end_cooldown"];
    /// Reads the state of a lock.
    INSPECT = READS_LOCK ["bounded", "inspect"];
    /// Scans for keys that may be locks.
    SCAN = ["scan"];
    /// Sets a marker.
    SET_MARKER = WRITES ["bounded", "marker_format", "set_marker", "marker_reply"];
    /// Sets a marker, and releases a plain lease without waiters.
    MARK_AND_RELEASE = WRITES ["bounded", "marker_format", "set_marker", "release_marked"];
    /// Returns a marker, or else grants a free lock.
    CLAIM_UNLESS_MARKED = WRITES ["bounded", "marker_format", "unless_marked", "claim_free"];
    /// Reads the markers of one name and kind.
    READ_MARKERS = READS_MARKERS ["bounded", "read_markers"];
    /// Reads one marker.
    READ_MARKER = READS_MARKERS ["bounded", "read_marker"];
    /// Removes a marker.
    REMOVE_MARKER = ["marker_format", "remove_marker"];
    /// Appends a history record.
    RECORD = ["bounded", "declared", "counter", "record"];
    /// Reads one page of history records.
    READ_RECORDS = ["bounded", "read_records"];
    /// Finds the names that have old history records.
    OLDEST_RECORDS = ["oldest_records"];
    /// Removes the old history records of one name.
    REMOVE_RECORDS = ["remove_records"];
    /// Does nothing. Used to test access to keys.
    NOOP = ["noop"];
    /// Records the client's list of quorum nodes.
    QUORUM_MEMBERS = ["bounded", "quorum_members"];
    /// Returns the start of the value, the type and the TTL of each key.
    PROBE_KEYS = ["probe_keys"];
    /// Submits one or more claims in Redisson's layout.
    REDISSON_CLAIM = ["redisson/channel", "redisson/lock", "counter", "witness", "redisson/claim"];
    /// Grants free locks in Redisson's layout.
    REDISSON_CLAIM_BATCH = ["redisson/claim_batch"];
    /// Releases leases without a lock delay in Redisson's layout.
    REDISSON_RELEASE_BATCH = ["redisson/channel", "redisson/release_batch"];
    /// Renews leases in Redisson's layout.
    REDISSON_RENEW = ["redisson/channel", "redisson/lock", "redisson/renew"];
    /// Releases a lease in Redisson's layout.
    REDISSON_RELEASE = ["redisson/channel", "redisson/lock", "redisson/release"];
    /// Ends a cooldown in Redisson's layout.
    REDISSON_END_COOLDOWN = ["redisson/channel", "redisson/lock", "redisson/end_cooldown"];
    /// Reads the state of a lock in Redisson's layout.
    REDISSON_INSPECT = ["redisson/channel", "redisson/lock", "redisson/inspect"];
    /// Tells locks in Redisson's layout from other keys.
    REDISSON_CLASSIFY = ["redisson/channel", "redisson/lock", "redisson/classify"];
}

impl Script {
    fn new(source: Cow<'static, str>, wrapper: Option<&'static Wrapper>) -> Self {
        let hash = redis::Script::new(&source).get_hash().to_owned();
        Self { source, hash, wrapper, protected: OnceLock::new() }
    }

    /// Returns the form of this script for a server that evicts keys with a TTL, if it needs one.
    pub(crate) fn protected(&self) -> Option<&Self> {
        let Wrapper { before, after } = self.wrapper?;
        let source = || format!("{before}local function run()\n{}end\n{after}", self.source);
        Some(self.protected.get_or_init(|| Box::new(Self::new(source().into(), None))))
    }

    /// Starts an `EVALSHA` command. The caller appends `keys` keys and then the arguments. `bytes` is an
    /// estimate of their total size.
    pub(crate) fn call(&self, keys: usize, bytes: usize) -> Cmd {
        let mut call = Cmd::with_capacity(keys + 12, bytes + 64);
        call.arg("EVALSHA").arg(&self.hash).arg(keys);
        call
    }

    /// Builds a complete `EVALSHA` command.
    pub(crate) fn call_with(&self, keys: &[String], args: &[Vec<u8>]) -> Cmd {
        let mut call = self.call(keys.len(), 0);
        call.arg(keys).arg(args);
        call
    }

    /// Converts an `EVALSHA` command to an `EVAL` command that includes the source.
    pub(crate) fn with_source(&self, call: &Cmd) -> Cmd {
        let mut with_source = redis::cmd("EVAL");
        with_source.arg(&*self.source);
        for arg in words(call).skip(2) {
            with_source.arg(arg);
        }
        with_source
    }
}

pub(super) fn words(call: &Cmd) -> impl Iterator<Item = &[u8]> {
    call.args_iter().filter_map(|arg| if let Arg::Simple(word) = arg { Some(word) } else { None })
}

/// Returns the first key of a script call.
pub(crate) fn first_key(call: &Cmd) -> Cow<'_, str> {
    String::from_utf8_lossy(words(call).nth(3).unwrap_or_default())
}

/// If a script replied that it needs more keys (see declared.lua), returns the same call with them.
pub(crate) fn with_requested_keys(call: &Cmd, reply: &Value) -> Option<Cmd> {
    let Value::Array(parts) = reply else { return None };
    let mut requested = parts.iter().map_while(|part| match part {
        Value::BulkString(bytes) => Some(bytes.as_slice()),
        _ => None,
    });
    requested.next().filter(|tag| *tag == b"undeclared")?;
    let requested: Vec<_> = requested.collect();
    let words: Vec<_> = words(call).collect();
    let [name, script, count, rest @ ..] = &words[..] else { return None };
    let (keys, args) = rest.split_at_checked(std::str::from_utf8(count).ok()?.parse().ok()?)?;
    let mut call = Cmd::new();
    call.arg(name).arg(script).arg(keys.len() + requested.len()).arg(keys).arg(requested).arg(args);
    Some(call)
}

/// Returns the source unchanged, unless a [mutant](mod@leasehold_core::fault) that modifies it is enabled.
fn apply_mutant(source: &'static str) -> Cow<'static, str> {
    if fault!("redis_renews_by_set") {
        // `SET` needs memory, so it fails on a full server.
        let set = "call('SET', key, current, 'PX', ttl_left)";
        return source.replace("call('PEXPIRE', key, ttl_left)", set).into();
    }
    if fault!("redis_readers_skip_plain_key") {
        return source.replace("redis.call('SET', PLAIN_KEY, OCCUPIED, 'PX', ms(ttl_left))", "").into();
    }
    if fault!("redis_overwrites_third_party_key") {
        return source.replace("foreign = not plain and current ~= OCCUPIED", "foreign = false").into();
    }
    if fault!("redis_grants_extra_permit") {
        let all = "> math.min(limit, claim.of) then";
        let more = "> math.min(limit, claim.of) + 1 then";
        return source.replace(all, more).into();
    }
    if fault!("redis_batch_grants_twice") {
        return source.replace(".. lease, 'NX', 'PX'", ".. lease, 'PX'").into();
    }
    if fault!("redis_batch_release_ignores_id") {
        return source.replace("if owns and (no_queue", "if (no_queue").into();
    }
    if fault!("cluster_skips_unconfirmed_waiter") {
        return source.replace(" and string.sub(channel, 9, 9) ~= '~'", "").into();
    }
    Cow::Borrowed(source)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_are_distinct() {
        let mut hashes: Vec<_> = ALL.iter().map(|(_, script)| script.hash.clone()).collect();
        hashes.sort();
        hashes.dedup();
        assert_eq!(hashes.len(), ALL.len());
    }
}
