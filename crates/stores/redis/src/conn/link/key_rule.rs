//! Finds out which keys a script may use together, and why a server refuses scripts.
//!
//! The rule follows from how the server treats keys, never from the URL or from stored data, so all clients of an
//! endpoint find the same one. Proxies word their refusals differently, so each probe differs from the next in one
//! respect, and no error text is compared.

use futures_util::future::try_join_all;
use leasehold_core::{ClaimId, StoreErrorKind};
use redis::{Cmd, Value};

use super::Link;
use super::connection::Connection;
use crate::error::{Failure, Result};
use crate::schema::keys::{KeyRule, hex};

/// The number of keys in a probe. Their hash tags, from `0`, are spread over all quarters of a cluster's slots. With more
/// than ten arguments in all, a server that wants a password would hang up instead of saying so.
const PROBE_KEYS: usize = 7;

const READ_KEYS: &str = "for _, key in ipairs(KEYS) do redis.call('EXISTS', key) end return 1";
const READ_UNDECLARED_KEY: &str = "return redis.call('EXISTS', KEYS[1] .. ':undeclared')";
const WRITE_KEYS: &str =
    "for _, key in ipairs(KEYS) do redis.call('SET', key, '1', 'PX', '60000') end return 1";

/// A script that needs one more ability than those before it, and what to say if it is the first that is refused.
struct Ability {
    source: &'static str,
    message: &'static str,
    help: &'static str,
}

const ABILITIES: [Ability; 3] = [
    Ability {
        source: "return redis.call('EXISTS', KEYS[1])",
        message: "the server does not run Lua scripts",
        help: "enable EVAL and EVALSHA on the server, or use another store",
    },
    Ability {
        source: "local call, key = redis.call, KEYS[1] return redis.call('EXISTS', key) + call('EXISTS', unpack(KEYS))",
        message: "the server checks the text of scripts and refuses keys in variables, as Tair does with \
                  script_check_enable",
        help: "set the instance's parameter script_check_enable to 0; all keys of a script are in one slot",
    },
    Ability {
        source: "return redis.call('TIME')",
        message: "the server does not allow TIME in scripts",
        help: "leases and tokens need the server's clock: allow TIME in scripts, or use another server",
    },
];

impl Link {
    /// Returns the server's rule. It is asked once per connection, or again if it could not answer.
    pub(crate) async fn key_rule(&self, conn: &Connection) -> Result<KeyRule> {
        let detect = || Box::pin(async { self.deduce_key_rule(conn, self.probe_keys(conn).await).await });
        conn.key_rule.get_or_try_init(detect).await.copied().map_err(Failure::not_executed)
    }

    /// Returns whether a script without keys sees all the keys that `SCAN` does. A proxy would run it on only one shard.
    pub(crate) fn is_one_shard(&self, conn: &Connection) -> bool {
        if self.is_cluster_node { conn.answers_role } else { !conn.safe_key_rule().is_sharded() }
    }

    /// Returns whether a script may read keys of several slots, and whether it may read an undeclared key.
    pub(super) async fn probe_keys(&self, conn: &Connection) -> Result<(bool, bool)> {
        let keys = spread_keys();
        tokio::try_join!(
            self.accepts(conn, READ_KEYS, &keys),
            self.accepts(conn, READ_UNDECLARED_KEY, &keys[..1])
        )
    }

    /// Continues from the result of [`probe_keys`](Self::probe_keys). The server's role must have been checked.
    pub(super) async fn deduce_key_rule(
        &self,
        conn: &Connection,
        accepted: Result<(bool, bool)>,
    ) -> Result<KeyRule> {
        let rule = match accepted {
            Ok((true, true)) => KeyRule::Any,
            Ok((true, false)) => KeyRule::Declared,
            Ok((false, _)) => {
                // Each key must work alone. It does not if scripts are refused, or if another node has its slot.
                try_join_all(spread_keys().chunks(1).map(|key| self.run_probe(conn, READ_KEYS, key))).await?;
                return Ok(KeyRule::SameTag);
            }
            // An ACL may allow only the token counter, which is enough for locks on a single server.
            Err(failure) if failure.is("NOPERM") => return Ok(KeyRule::Any),
            Err(failure) => return Err(failure),
        };
        // Only a single server has a single role. Anything else may be a proxy that sends a script to the shard of its
        // first key without checking the others, where it would grant a lock that the right shard has granted too.
        if conn.answers_role || self.keeps_together(conn, |at| at).await? {
            return Ok(rule);
        }
        if self.keeps_together(conn, |_| 0).await? {
            return Ok(KeyRule::SameTag);
        }
        let message = "this endpoint is a proxy that spreads keys with the same hash tag over several shards";
        Err(Failure::new(StoreErrorKind::Denied, message).help("enable hash tags in braces on the proxy"))
    }

    /// Returns whether keys that one script writes are all found by single commands. `tag` gives each key's hash tag.
    async fn keeps_together(&self, conn: &Connection, tag: fn(usize) -> usize) -> Result<bool> {
        let id = hex(ClaimId::random().map_err(|_| Failure::malformed("cannot generate a probe name"))?);
        let keys: Vec<String> =
            (0..PROBE_KEYS).map(|at| format!("leasehold:{{{}}}:probe:{id}:{at}", tag(at))).collect();
        self.run_probe(conn, WRITE_KEYS, &keys).await?;
        let deletes: Vec<Cmd> = keys.iter().map(|key| redis::cmd("DEL").arg(key).clone()).collect();
        let deleted = try_join_all(deletes.iter().map(|delete| self.call_on(conn, delete))).await?;
        Ok(deleted.iter().all(|count| *count == Value::Int(1)))
    }

    /// Returns whether the server runs a script, and an error if its answer says nothing about the script.
    async fn accepts(&self, conn: &Connection, source: &str, keys: &[String]) -> Result<bool> {
        let script = eval(source, keys);
        let mut reply = self.call_on(conn, &script).await;
        // A proxy whose server is down refuses everything, so a refusal counts only if it recurs after a success.
        if reply.as_ref().is_err_and(Failure::is_unrecognized) {
            self.check_is_serving(conn, &keys[0]).await?;
            reply = self.call_on(conn, &script).await;
        }
        match reply {
            Ok(_) => Ok(true),
            Err(failure) if failure.is_unexplained() || failure.is("CROSSSLOT") => Ok(false),
            Err(failure) => Err(failure),
        }
    }

    /// Fails if even the simplest command gets an unrecognized reply. A proxy would answer `PING` by itself.
    async fn check_is_serving(&self, conn: &Connection, key: &str) -> Result<()> {
        match self.call_on(conn, redis::cmd("EXISTS").arg(key)).await {
            Err(failure) if failure.is_unrecognized() || failure.is_unavailable() => {
                Err(failure.interrupting())
            }
            Ok(_) | Err(_) => Ok(()),
        }
    }

    async fn run_probe(&self, conn: &Connection, source: &str, keys: &[String]) -> Result<()> {
        match self.call_on(conn, &eval(source, keys)).await {
            Ok(_) => Ok(()),
            Err(failure) => Err(self.explain(conn, &keys[0], failure).await),
        }
    }

    /// Names the cause of a script's failure, if it is an ability that the server lacks. `key` is one that it used.
    pub(super) async fn explain(&self, conn: &Connection, key: &str, failure: Failure) -> Failure {
        let is_unexplained = failure.is_unrecognized() || failure.is("ERR") && failure.is_unexplained();
        if !is_unexplained || failure.is_key_migrated() {
            return failure;
        }
        for Ability { source, message, help } in ABILITIES {
            match self.accepts(conn, source, &[key.to_owned()]).await {
                Ok(true) => {}
                Ok(false) => return Failure::new(StoreErrorKind::Denied, message).help(help).after(failure),
                Err(probe) if probe.is_interrupting() => return failure.interrupting(),
                Err(_) => break,
            }
        }
        failure
    }
}

fn spread_keys() -> Vec<String> {
    (0..PROBE_KEYS).map(|tag| format!("leasehold:{{{tag}}}:probe")).collect()
}

fn eval(source: &str, keys: &[String]) -> Cmd {
    let mut eval = redis::cmd("EVAL");
    eval.arg(source).arg(keys.len()).arg(keys);
    eval
}
