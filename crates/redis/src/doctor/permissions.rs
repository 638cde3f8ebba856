//! The minimum ACL permissions, and a check for missing ones.

use leasehold_core::{Check, ClaimId, Code, LockName, Op};

use crate::error::{Fail, Result};
use crate::ops::Context;
use crate::schema::keys::{Keys, hex, literal, tag_for};
use crate::schema::reply::Answer;
use crate::schema::script::{NOTHING, RIGHTS};
use crate::watch::pubsub;

const NAME: &str = "rights";
/// Every command that the client or its scripts use. A test compares this list with the documentation.
const COMMANDS: &str = "+eval +evalsha +get +mget +set +del +exists +pttl +pexpire +pexpireat +getset +time +type +publish \
                        +subscribe +unsubscribe +ping +info +role +select +scan +hget +hset +hdel +hgetall +hmget \
                        +zadd +zrem +zcard +zscore +zrange +zrevrange +zrangebyscore +zrevrangebyscore +wait";
/// The additional commands needed in a cluster.
const CLUSTER_COMMANDS: &str = "+asking +cluster|slots +spublish +ssubscribe +sunsubscribe";
/// Commands without which locks still work, but replicas are detected later.
const OPTIONAL: [&str; 2] = ["INFO", "ROLE"];

impl Context {
    /// Checks the user's permissions by running the required commands in ways that have no effect.
    pub(crate) async fn check_rights(&self) -> Check {
        match self.missing_rights().await {
            Ok(missing) if missing.iter().all(|right| OPTIONAL.contains(&right.as_str())) => {
                let prefix = self.prefix();
                let less = if missing.is_empty() {
                    String::new()
                } else {
                    format!("; without {}, a replica is detected late", missing.join(" and "))
                };
                Check::ok(
                    NAME,
                    format!("the user has all required permissions for locks under {prefix}*{less}"),
                )
            }
            Ok(missing) => {
                let says = format!("missing permissions: {}", missing.join(", "));
                Check::failed(NAME, Code::RIGHTS, says, self.acl_line())
            }
            Err(fail) => Check::untold(NAME, &self.failed(Op::Check, None)(fail)),
        }
    }

    /// Returns the denied key patterns, commands and channels, formatted for display.
    async fn missing_rights(&self) -> Result<Vec<String>> {
        let mut missing = Vec::new();
        let keys = self.probe_keys()?;
        let tokens = self.servers.tokens(&keys);
        let [plain, .., info] = keys.line();
        let mut usable = None;
        // The server checks a script's declared keys before running it, so an empty script tests access
        // without side effects.
        for (key, pattern) in [
            (plain, format!("~{}*", self.prefix())),
            (info, self.line_pattern()),
            (tokens.to_string(), "~leasehold:*".to_owned()),
        ] {
            match self.servers.run(&NOTHING, std::slice::from_ref(&key), &[]).await {
                Ok(_) => usable = usable.or((key != tokens).then_some(key)),
                Err(fail) if fail.is("NOPERM") && fail.tells_of_a_key() => {
                    missing.push(format!("keys {pattern}"));
                }
                Err(fail) if fail.is("NOPERM") => {
                    missing.push("EVAL and EVALSHA".to_owned());
                    break;
                }
                Err(fail) => return Err(fail),
            }
        }
        if let Some(key) = usable {
            let channel = format!("lh:wake:{}", hex(ClaimId::from_bytes([0; 16])));
            let of_slot = self.servers.slot(&key).map(probe_channel).unwrap_or_default();
            let args = [channel, of_slot].map(String::into_bytes);
            let refused = Answer::new(self.servers.run(&RIGHTS, &[key], &args).await?)?.texts()?;
            for pair in refused.chunks_exact(2) {
                let (command, said) = (&pair[0], &pair[1]);
                if is_of_rights(said) {
                    let channel = if said.contains("channel") { " to lh:wake:*" } else { "" };
                    missing.push(format!("{command}{channel}"));
                }
            }
        }
        let node = self.servers.node_of(keys.plain()).await?;
        for command in self.direct() {
            // Use a separate connection for each probe, so that probes cannot affect other requests.
            match node.link.ask_apart(&command).await {
                Err(fail) if fail.is("NOPERM") => {
                    let word = command.args_iter().next();
                    missing.extend(word.and_then(|word| match word {
                        redis::Arg::Simple(word) => Some(String::from_utf8_lossy(word).into_owned()),
                        _ => None,
                    }));
                }
                Ok(_) => {}
                Err(fail) if fail.outcome_unknown() => return Err(fail),
                Err(_) => {}
            }
        }
        match node.link.subscribe("lh:wake:doctor").await {
            Ok(_) => {}
            Err(fail) if fail.is("NOPERM") => missing.push("SUBSCRIBE to lh:wake:*".to_owned()),
            Err(fail) => return Err(fail),
        }
        if let Some(slot) = self.servers.slot(keys.plain()) {
            let channel = probe_channel(slot);
            let (mut sink, _stream) = pubsub::open(&node, &channel).await?;
            match sink.subscribe(&channel).await {
                Ok(()) => {}
                Err(fail) if fail.is("NOPERM") => missing.push("SSUBSCRIBE to lh:wake:*".to_owned()),
                // Servers before Redis 7 have no shard channels and use the broadcast channel instead.
                Err(fail) if fail.is_unknown_command() => {}
                Err(fail) => return Err(fail),
            }
        }
        Ok(missing)
    }

    /// Returns probes for the commands that are sent outside scripts.
    fn direct(&self) -> Vec<redis::Cmd> {
        let command = |words: &[&str]| {
            let mut command = redis::cmd(words[0]);
            command.arg(&words[1..]);
            command
        };
        let mut all = vec![
            command(&["PING"]),
            command(&["INFO", "server"]),
            command(&["ROLE"]),
            command(&["SCAN", "0", "MATCH", "lh:doctor", "COUNT", "1"]),
        ];
        if self.servers.is_cluster() {
            all.extend([command(&["ASKING"]), command(&["CLUSTER", "SLOTS"])]);
        }
        if self.settings.min_replicas > 0 {
            all.push(command(&["WAIT", "0", "1"]));
        }
        all
    }

    /// Returns the keys of a random, unused lock name.
    pub(crate) fn probe_keys(&self) -> Result<Keys> {
        let garbled = |_| Fail::garbled("cannot generate a probe name");
        let id = ClaimId::random().map_err(garbled)?;
        let name = LockName::parse(&format!("leasehold-doctor:{}", hex(id)));
        self.keys(&name.map_err(|_| Fail::garbled("cannot generate a probe name"))?).map_err(garbled)
    }

    fn line_pattern(&self) -> String {
        let prefix = self.prefix();
        // If the prefix contains braces, the hash tag depends on the lock name.
        if prefix.contains(['{', '}']) { "~lh:{*".to_owned() } else { format!("~lh:{{{}*", literal(prefix)) }
    }

    /// Returns the `ACL SETUSER` command that grants the minimum permissions.
    fn acl_line(&self) -> String {
        let user = self.settings.user.as_deref().unwrap_or("default");
        let (plain, line) = (literal(self.prefix()), self.line_pattern());
        // If a lock name contains braces, its keys start with a hash tag and the plain key follows.
        let line = format!("{line} ~lh:{{*}}{plain}*");
        let more = if self.servers.is_cluster() { format!(" {CLUSTER_COMMANDS}") } else { String::new() };
        format!(
            "ACL SETUSER {user} resetkeys ~{plain}* {line} ~leasehold:* resetchannels &lh:wake:* -@all {COMMANDS}{more}"
        )
    }
}

/// Returns a shard channel in this slot that no waiter uses.
fn probe_channel(slot: u16) -> String {
    format!("lh:wake:{{{}}}:doctor", tag_for(slot))
}

/// Returns whether a script error is a permission error, in the wording of any server version.
fn is_of_rights(said: &str) -> bool {
    ["NOPERM", "permissions", "The user executing the script"].iter().any(|word| said.contains(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_lists_the_same_rights() {
        let page = include_str!("../../../../docs/stores/redis.md");
        let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
        let keys = "resetkeys ~lock:* ~lh:{lock:* ~lh:{*}lock:* ~leasehold:*";
        let line = format!("{keys} resetchannels &lh:wake:* -@all {COMMANDS}");
        assert!(words(page).contains(&words(&line)), "{line}");
        assert!(words(page).contains(&format!("In a cluster also ``` {CLUSTER_COMMANDS} ```")));
    }

    #[test]
    fn a_refusal_is_told_from_other_errors() {
        assert!(is_of_rights("The user executing the script can't run this command or subcommand"));
        assert!(!is_of_rights("OOM command not allowed when used memory > 'maxmemory'."));
    }
}
