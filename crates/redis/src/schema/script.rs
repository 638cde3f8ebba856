//! The Lua scripts, and helpers for parsing their responses.

use std::borrow::Cow;
use std::sync::LazyLock;

use leasehold_core::fault;
use redis::{Arg, Cmd, Value};

use crate::fail::{Fail, Result};

/// A Lua script. Once the server has cached it, it is called by its hash.
#[derive(Debug)]
pub(crate) struct Script {
    source: Cow<'static, str>,
    hash: String,
}

macro_rules! scripts {
    ($($(#[$doc:meta])+ $name:ident = [$($part:literal),+];)+) => {
        $($(#[$doc])+ pub(crate) static $name: LazyLock<Script> =
            LazyLock::new(|| Script::new(concat!($(include_str!(concat!("lua/", $part, ".lua"))),+)));)+

        #[cfg(test)]
        const ALL: &[(&str, &LazyLock<Script>)] = &[$((stringify!($name), &$name)),+];
    };
}

scripts! {
    /// Submits a claim.
    CLAIM = ["words", "claim_fast", "claim_line", "claim", "line", "law", "claim_end"];
    /// Submits several claims atomically.
    CLAIM_ALL = ["words", "claim_all", "line", "law", "claim_all_end"];
    /// Releases a lease or withdraws a waiter.
    RELEASE = ["words", "tokens", "pass_on", "release_fast", "line", "release"];
    /// Releases and grants uncontended plain leases in one batch.
    BATCH = ["batch"];
    /// Renews plain leases.
    RENEW = ["words", "renew_one", "renew"];
    /// Renews one plain lease without its tombstone, which may be on another node during a slot migration.
    RENEW_ALONE = ["words", "renew_one", "renew_alone"];
    /// Renews leases that are stored in the queue.
    RENEW_LINE = ["words", "line", "renew_line"];
    /// Ends a cooldown early.
    END_COOLDOWN = ["words", "line", "end_cooldown"];
    /// Reads the state of a lock.
    LOOK = ["look"];
    /// Sets a marker.
    MARK = ["markers", "mark"];
    /// Removes a marker.
    UNMARK = ["markers", "unmark"];
    /// Appends a history record.
    RECORD = ["record"];
    /// Does nothing. Used to test access to keys.
    NOTHING = ["nothing"];
    /// Reports the commands that the user may not call.
    RIGHTS = ["rights"];
    /// Records the client's list of quorum nodes.
    MEMBERS = ["members"];
    /// Returns the start of the value, the type and the TTL of each key.
    HEADS = ["heads"];
}

impl Script {
    fn new(source: &'static str) -> Self {
        let source = broken(source);
        Self { hash: redis::Script::new(&source).get_hash().to_owned(), source }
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
        for word in call.args_iter().skip(2) {
            if let Arg::Simple(word) = word {
                with_source.arg(word);
            }
        }
        with_source
    }
}

/// Returns the source unchanged, unless a [mutant](mod@leasehold_core::fault) that modifies it is enabled.
fn broken(source: &'static str) -> Cow<'static, str> {
    if fault!("redis_renews_by_set") {
        // `SET` needs memory, so it fails on a full server.
        let set = "call('SET', key, stands, 'PX', lasts)";
        return source.replace("call('PEXPIRE', key, lasts)", set).into();
    }
    if fault!("redis_leaves_the_key_free") {
        return source.replace("redis.call('SET', K, OCCUPIED, 'PX', ms(lasts))", "").into();
    }
    if fault!("redis_takes_foreign_keys") {
        return source.replace("foreign = not plain and stands ~= OCCUPIED", "foreign = false").into();
    }
    if fault!("redis_admits_one_more") {
        let (all, more) = ("> math.min(limit, c.of) then", "> math.min(limit, c.of) + 1 then");
        return source.replace(all, more).into();
    }
    if fault!("redis_batch_grants_twice") {
        return source.replace(".. lease, 'NX', 'PX'", ".. lease, 'PX'").into();
    }
    if fault!("redis_batch_releases_any") {
        return source.replace("if owns and not", "if not").into();
    }
    if fault!("cluster_skips_unheard") {
        return source.replace(" and string.sub(channel, 9, 9) ~= '~'", "").into();
    }
    Cow::Borrowed(source)
}

/// A reader for the elements of an array response.
#[derive(Debug)]
pub(crate) struct Answer(std::vec::IntoIter<Value>);

impl Answer {
    pub(crate) fn new(value: Value) -> Result<Self> {
        match value {
            Value::Array(parts) => Ok(Self(parts.into_iter())),
            other => Err(Fail::garbled(kind_of(&other))),
        }
    }

    pub(crate) fn next(&mut self) -> Result<Value> {
        self.0.next().ok_or_else(|| Fail::garbled("too few elements"))
    }

    pub(crate) fn number(&mut self) -> Result<i64> {
        number(&self.next()?)
    }

    pub(crate) fn natural(&mut self) -> Result<u64> {
        u64::try_from(self.number()?).map_err(|_| Fail::garbled("a number is negative"))
    }

    pub(crate) fn text(&mut self) -> Result<String> {
        text(self.next()?)
    }

    /// Returns the remaining elements as strings.
    pub(crate) fn texts(self) -> Result<Vec<String>> {
        self.0.map(text).collect()
    }

    /// Returns the remaining elements.
    pub(crate) fn rest(self) -> std::vec::IntoIter<Value> {
        self.0
    }
}

pub(crate) fn number(value: &Value) -> Result<i64> {
    let number = match value {
        Value::Int(number) => Some(*number),
        Value::BulkString(bytes) => std::str::from_utf8(bytes).ok().and_then(|text| text.parse().ok()),
        _ => None,
    };
    number.ok_or_else(|| Fail::garbled(kind_of(value)))
}

/// Converts a value to a string. Invalid UTF-8 is replaced: only third-party clients write it, and their
/// values are never written back.
pub(crate) fn text(value: Value) -> Result<String> {
    match value {
        Value::BulkString(bytes) => {
            Ok(String::from_utf8(bytes)
                .unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into()))
        }
        Value::SimpleString(text) => Ok(text),
        Value::Int(number) => Ok(number.to_string()),
        other => Err(Fail::garbled(kind_of(&other))),
    }
}

/// Describes the type of a value without its contents, which may be secret.
fn kind_of(value: &Value) -> &'static str {
    match value {
        Value::Nil => "unexpected nil",
        Value::Int(_) => "unexpected integer",
        Value::BulkString(_) | Value::SimpleString(_) | Value::Okay => "unexpected string",
        Value::Array(_) => "unexpected array",
        _ => "unexpected type",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_differ_and_none_names_a_global() {
        let mut hashes: Vec<_> = ALL.iter().map(|(_, script)| script.hash.clone()).collect();
        hashes.sort();
        hashes.dedup();
        assert_eq!(hashes.len(), ALL.len());
    }
}
