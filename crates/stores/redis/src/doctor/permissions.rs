//! Finds the ACL permissions that the user lacks, and builds the command that adds them.
//!
//! The user is often shared with an application, so the advice never removes anything. It also adds only what a probe
//! was denied: the server rejects the whole command if it adds a pattern to a user who has `~*` or `&*`.

use futures_util::future::join_all;
use leasehold_core::{Check, ClaimId, Code, LockName, Op};
use redis::Cmd;

use crate::config::Layout;
use crate::error::{Failure, Result};
use crate::ops::Context;
use crate::schema::keys::{Keys, LAST_RECORD_ID, escape_glob, hex, tag_for};
use crate::schema::redisson;
use crate::schema::script::NOOP;
use crate::watch::pubsub;

const NAME: &str = "rights";
const CHANNELS: &str = "&lh:wake:*";
/// A channel that no waiter uses.
const PROBE_CHANNEL: &str = "lh:wake:doctor";
/// Commands without which locks still work.
const OPTIONAL: [&str; 2] = ["INFO", "ROLE"];
/// Commands that servers before Redis 7 lack. The client then uses a broadcast channel.
const SHARDED: [&str; 3] = ["SPUBLISH", "SSUBSCRIBE", "SUNSUBSCRIBE"];
/// Calls of the key commands, without the key. None of them writes to an unused key: `HSET` lacks a value.
const KEY_PROBES: [&str; 22] = [
    "GET",
    "MGET",
    "SET 1 XX",
    "DEL",
    "EXISTS",
    "PTTL",
    "PEXPIRE 1",
    "PEXPIREAT 1",
    "TYPE",
    "HGET a",
    "HSET a 1 b",
    "HDEL a",
    "HGETALL",
    "HMGET a",
    "ZADD XX 1 a",
    "ZREM a",
    "ZCARD",
    "ZSCORE a",
    "ZRANGE 0 0",
    "ZREVRANGE 0 0",
    "ZRANGEBYSCORE 0 0",
    "ZREVRANGEBYSCORE 0 0",
];

/// The key commands that only Redisson's layout uses, and those that it does not use.
const REDISSON_PROBES: [&str; 2] = ["HLEN", "HKEYS"];
const UNUSED_BY_REDISSON: [&str; 4] = ["MGET", "ZSCORE a", "ZREVRANGE 0 0", "ZRANGEBYSCORE 0 0"];

/// What the probes were refused.
#[derive(Debug, Default)]
struct Missing {
    /// Key and channel patterns, as ACL rules.
    patterns: Vec<String>,
    /// Commands that the ACL denies.
    denied: Vec<&'static str>,
    /// Commands that the server does not have, which no ACL rule can bring back.
    disabled: Vec<&'static str>,
}

impl Missing {
    /// Records the outcome of a probe, and returns whether its key or channel was denied. Any other error reply shows
    /// that the command passed the ACL.
    fn record<T>(&mut self, command: &'static str, outcome: Result<T>) -> Result<bool> {
        let Err(failure) = outcome else { return Ok(false) };
        if failure.is("NOPERM") {
            if failure.is_pattern_denied() {
                return Ok(true);
            }
            self.denied.push(command);
        } else if failure.is_unknown_command() {
            self.disabled.extend(Some(command).filter(|command| !SHARDED.contains(command)));
        } else if !failure.is_reply() {
            return Err(failure);
        }
        Ok(false)
    }

    fn record_channel<T>(&mut self, rule: &str, command: &'static str, outcome: Result<T>) -> Result<()> {
        if self.record(command, outcome)? {
            self.add_pattern(rule.to_owned());
        }
        Ok(())
    }

    fn add_pattern(&mut self, rule: String) {
        // `~*` covers all keys, and no key pattern may follow it.
        let is_covered = |known: &String| *known == rule || (known == "~*" && rule.starts_with('~'));
        if !self.patterns.iter().any(is_covered) {
            self.patterns.push(rule);
        }
    }

    fn lacks(&self, command: &str) -> bool {
        self.denied.iter().chain(&self.disabled).any(|missing| *missing == command)
    }

    fn lacks_scripts(&self) -> bool {
        self.lacks("EVAL") || self.lacks("EVALSHA")
    }

    /// Returns whether a denied command kept another probe from running.
    fn is_partial(&self) -> bool {
        self.lacks_scripts() || self.lacks("DEL") || (self.lacks("PUBLISH") && self.lacks("SUBSCRIBE"))
    }

    /// Returns the `ACL SETUSER` command that adds the missing permissions.
    fn acl_command(&self, user: &str) -> String {
        let commands = self.denied.iter().map(|name| format!("+{}", name.to_lowercase().replace(' ', "|")));
        let rules: Vec<String> = self.patterns.iter().cloned().chain(commands).collect();
        format!("ACL SETUSER {user} {}", rules.join(" "))
    }
}

impl Context {
    /// Checks the user's permissions by running the required commands in ways that have no effect.
    pub(crate) async fn check_permissions(&self) -> Check {
        let missing = match self.missing_permissions().await {
            Ok(missing) => missing,
            Err(failure) => return Check::inconclusive(NAME, &self.error_for(Op::Check, None)(failure)),
        };
        let is_required = |command: &&str| !OPTIONAL.contains(command);
        if !missing.patterns.is_empty() || missing.denied.iter().any(is_required) {
            let names: Vec<&str> =
                missing.patterns.iter().map(String::as_str).chain(missing.denied.iter().copied()).collect();
            let again =
                if missing.is_partial() { "; add them and run doctor again to check the rest" } else { "" };
            let says = format!("missing permissions: {}{again}", names.join(", "));
            let user = self.settings.user.as_deref().unwrap_or("default");
            return Check::failed(NAME, Code::RIGHTS, says, missing.acl_command(user));
        }
        if missing.disabled.iter().any(is_required) {
            let says = format!("the server does not have these commands: {}", missing.disabled.join(", "));
            let fix =
                "enable them on the server: look for rename-command, or the provider's disabled commands";
            return Check::failed(NAME, Code::RIGHTS, says, fix);
        }
        let prefix = self.prefix();
        let caveat = optional_caveat(&missing);
        Check::ok(NAME, format!("the user has all required permissions for locks under {prefix}*{caveat}"))
    }

    async fn missing_permissions(&self) -> Result<Missing> {
        let mut missing = Missing::default();
        let keys = self.probe_keys()?;
        self.probe_server_commands(keys.plain(), &mut missing).await?;
        self.probe_key_patterns(&keys, &mut missing).await?;
        self.probe_key_commands(keys.plain(), &mut missing).await?;
        self.probe_channels(keys.plain(), &mut missing).await?;
        Ok(missing)
    }

    async fn probe_server_commands(&self, key: &str, missing: &mut Missing) -> Result<()> {
        let node = self.router.node_for(key).await?;
        let mut probes = vec![
            ("EVAL", "return 0"),
            ("EVALSHA", "0000000000000000000000000000000000000000 0"),
            ("TIME", ""),
            ("PING", ""),
            ("INFO", "server"),
            ("ROLE", ""),
            ("SCAN", "0 MATCH lh:doctor COUNT 1"),
            ("UNSUBSCRIBE", PROBE_CHANNEL),
        ];
        if self.router.is_cluster() {
            probes.extend([("ASKING", ""), ("CLUSTER SLOTS", ""), ("SUNSUBSCRIBE", PROBE_CHANNEL)]);
        }
        if self.settings.min_replicas > 0 {
            probes.push(("WAIT", "0 1"));
        }
        for (name, args) in probes {
            let probe = command(name.split(' ').chain(args.split_whitespace()));
            // Use a separate connection for each probe, so that probes cannot affect other requests.
            missing.record(name, node.link.call_dedicated(&probe).await)?;
        }
        Ok(())
    }

    async fn probe_key_patterns(&self, keys: &Keys, missing: &mut Missing) -> Result<()> {
        let prefix = escape_glob(self.prefix());
        // If the prefix or the name contains braces, a queue's keys start with a hash tag and the plain key follows.
        let queue = if prefix.contains(['{', '}']) {
            vec!["~lh:{*".to_owned()]
        } else {
            vec![format!("~lh:{{{prefix}*"), format!("~lh:{{*}}{prefix}*")]
        };
        let (counter, counter_rule) = if self.settings.layout == Layout::RedissonFenced {
            (redisson::fenced_counter(keys.plain()), format!("~{}:*", redisson::COUNTER_PREFIX))
        } else {
            (keys.token_counter(self.router.safe_key_rule().await?).into_owned(), "~leasehold:*".to_owned())
        };
        for (key, rules) in [
            (keys.plain().to_owned(), vec![format!("~{prefix}*")]),
            (keys.index(), queue),
            (counter, vec![counter_rule]),
            (LAST_RECORD_ID.to_owned(), vec!["~leasehold:*".to_owned()]),
        ] {
            // The server checks a script's declared keys before running it, so an empty script tests read and write
            // access without side effects.
            let outcome = if missing.lacks_scripts() {
                self.router.call(&key, &command(["EXISTS", &key])).await
            } else {
                self.router.run(&NOOP, std::slice::from_ref(&key), &[]).await
            };
            match outcome {
                Err(failure) if failure.is_pattern_denied() => {
                    rules.into_iter().for_each(|rule| missing.add_pattern(rule));
                }
                Err(failure) if !failure.is("NOPERM") => return Err(failure),
                Ok(_) | Err(_) => {}
            }
        }
        Ok(())
    }

    /// The server checks the command before its key, so this also works for a key that the user may not access.
    async fn probe_key_commands(&self, key: &str, missing: &mut Missing) -> Result<()> {
        let mut probes = KEY_PROBES.to_vec();
        if self.is_redisson() {
            probes.retain(|probe| !UNUSED_BY_REDISSON.contains(probe));
            probes.extend(REDISSON_PROBES);
        }
        let probes = probes.into_iter().map(|probe| {
            let (name, args) = probe.split_once(' ').unwrap_or((probe, ""));
            (name, command([name, key].into_iter().chain(args.split_whitespace())))
        });
        let probes: Vec<_> = probes.collect();
        let mut calls = Vec::new();
        for (_, probe) in &probes {
            calls.push(self.router.call(key, probe));
        }
        let outcomes = join_all(calls).await;
        for ((name, _), outcome) in probes.iter().zip(outcomes) {
            missing.record(name, outcome)?;
        }
        // `GETSET` always writes, so try it only if the key can be deleted again.
        if !missing.lacks("DEL") && !self.is_redisson() {
            missing.record("GETSET", self.router.call(key, &command(["GETSET", key, "1"])).await)?;
            missing.record("DEL", self.router.call(key, &command(["DEL", key])).await)?;
        }
        Ok(())
    }

    async fn probe_channels(&self, key: &str, missing: &mut Missing) -> Result<()> {
        let node = self.router.node_for(key).await?;
        let shard_channel = self.router.slot(key).map(|slot| format!("lh:wake:{{{}}}:doctor", tag_for(slot)));
        let (rule, channel, shard_channel) = if self.is_redisson() {
            let channel = redisson::channel(key);
            (format!("&{}:*", redisson::CHANNEL_PREFIX), channel.clone(), shard_channel.map(|_| channel))
        } else {
            (CHANNELS.to_owned(), PROBE_CHANNEL.to_owned(), shard_channel)
        };
        missing.record_channel(
            &rule,
            "PUBLISH",
            node.link.call(&command(["PUBLISH", &channel, ""])).await,
        )?;
        missing.record_channel(&rule, "SUBSCRIBE", node.link.subscribe(&channel).await)?;
        if let Some(channel) = shard_channel {
            missing.record_channel(
                &rule,
                "SPUBLISH",
                node.link.call(&command(["SPUBLISH", &channel, ""])).await,
            )?;
            let (mut sink, _stream) = pubsub::open(&node, &channel).await?;
            missing.record_channel(&rule, "SSUBSCRIBE", sink.subscribe_shard(&channel).await)?;
        }
        Ok(())
    }

    /// Returns the keys of a random, unused lock name.
    pub(crate) fn probe_keys(&self) -> Result<Keys> {
        let no_name = |_| Failure::malformed("cannot generate a probe name");
        let id = ClaimId::random().map_err(no_name)?;
        let name = LockName::parse(&format!("leasehold-doctor:{}", hex(id)));
        self.keys(&name.map_err(|_| Failure::malformed("cannot generate a probe name"))?).map_err(no_name)
    }
}

fn command<'a>(words: impl IntoIterator<Item = &'a str>) -> Cmd {
    let mut command = Cmd::new();
    for word in words {
        command.arg(word);
    }
    command
}

/// Says what cannot be checked without the optional commands.
fn optional_caveat(missing: &Missing) -> &'static str {
    match OPTIONAL.map(|command| missing.lacks(command)) {
        [false, false] => "",
        [false, true] => "; without ROLE, the server's role is read from INFO",
        [true, false] => "; without INFO, the server's identity and uptime cannot be checked",
        [true, true] => {
            "; without INFO and ROLE, the server's identity and uptime cannot be checked, and its role only with HELLO"
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_key_pattern_follows_all_keys() {
        let mut missing = Missing { denied: vec!["CLUSTER SLOTS"], ..Missing::default() };
        for rule in ["~*", "~leasehold:*", CHANNELS, CHANNELS] {
            missing.add_pattern(rule.to_owned());
        }
        assert_eq!(missing.acl_command("app"), "ACL SETUSER app ~* &lh:wake:* +cluster|slots");
    }
}
