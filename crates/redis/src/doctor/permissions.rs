//! The minimum ACL permissions, and a check for missing ones.

use leasehold_core::{Check, ClaimId, Code, LockName, Op};

use crate::error::{Failure, Result};
use crate::ops::Context;
use crate::schema::keys::{Keys, escape_glob, hex, tag_for};
use crate::schema::reply::Reply;
use crate::schema::script::{NOOP, PROBE_PERMISSIONS};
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
    pub(crate) async fn check_permissions(&self) -> Check {
        match self.missing_permissions().await {
            Ok(missing) if missing.iter().all(|permission| OPTIONAL.contains(&permission.as_str())) => {
                let prefix = self.prefix();
                let caveat = if missing.is_empty() {
                    String::new()
                } else {
                    format!("; without {}, a replica is detected late", missing.join(" and "))
                };
                Check::ok(
                    NAME,
                    format!("the user has all required permissions for locks under {prefix}*{caveat}"),
                )
            }
            Ok(missing) => {
                let says = format!("missing permissions: {}", missing.join(", "));
                Check::failed(NAME, Code::RIGHTS, says, self.acl_command())
            }
            Err(failure) => Check::untold(NAME, &self.error_for(Op::Check, None)(failure)),
        }
    }

    /// Returns the denied key patterns, commands and channels, formatted for display.
    async fn missing_permissions(&self) -> Result<Vec<String>> {
        let mut missing = Vec::new();
        let keys = self.probe_keys()?;
        let tokens = self.router.token_counter(&keys);
        let [plain, .., index] = keys.queue_keys();
        let mut usable = None;
        // The server checks a script's declared keys before running it, so an empty script tests access
        // without side effects.
        for (key, pattern) in [
            (plain, format!("~{}*", self.prefix())),
            (index, self.queue_key_pattern()),
            (tokens.to_string(), "~leasehold:*".to_owned()),
        ] {
            match self.router.run(&NOOP, std::slice::from_ref(&key), &[]).await {
                Ok(_) => usable = usable.or((key != tokens).then_some(key)),
                Err(failure) if failure.is("NOPERM") && failure.is_key_denied() => {
                    missing.push(format!("keys {pattern}"));
                }
                Err(failure) if failure.is("NOPERM") => {
                    missing.push("EVAL and EVALSHA".to_owned());
                    break;
                }
                Err(failure) => return Err(failure),
            }
        }
        if let Some(key) = usable {
            let channel = format!("lh:wake:{}", hex(ClaimId::from_bytes([0; 16])));
            let shard_channel = self.router.slot(&key).map(probe_channel).unwrap_or_default();
            let args = [channel, shard_channel].map(String::into_bytes);
            let denied = Reply::new(self.router.run(&PROBE_PERMISSIONS, &[key], &args).await?)?.strings()?;
            for pair in denied.chunks_exact(2) {
                let (command, message) = (&pair[0], &pair[1]);
                if is_permission_error(message) {
                    let channel = if message.contains("channel") { " to lh:wake:*" } else { "" };
                    missing.push(format!("{command}{channel}"));
                }
            }
        }
        let node = self.router.node_for(keys.plain()).await?;
        for command in self.direct_commands() {
            // Use a separate connection for each probe, so that probes cannot affect other requests.
            match node.link.call_dedicated(&command).await {
                Err(failure) if failure.is("NOPERM") => {
                    let name = command.args_iter().next();
                    missing.extend(name.and_then(|name| match name {
                        redis::Arg::Simple(name) => Some(String::from_utf8_lossy(name).into_owned()),
                        _ => None,
                    }));
                }
                Ok(_) => {}
                Err(failure) if failure.is_unknown() => return Err(failure),
                Err(_) => {}
            }
        }
        match node.link.subscribe("lh:wake:doctor").await {
            Ok(_) => {}
            Err(failure) if failure.is("NOPERM") => missing.push("SUBSCRIBE to lh:wake:*".to_owned()),
            Err(failure) => return Err(failure),
        }
        if let Some(slot) = self.router.slot(keys.plain()) {
            let channel = probe_channel(slot);
            let (mut sink, _stream) = pubsub::open(&node, &channel).await?;
            match sink.subscribe(&channel).await {
                Ok(()) => {}
                Err(failure) if failure.is("NOPERM") => missing.push("SSUBSCRIBE to lh:wake:*".to_owned()),
                // Servers before Redis 7 have no shard channels and use the broadcast channel instead.
                Err(failure) if failure.is_unknown_command() => {}
                Err(failure) => return Err(failure),
            }
        }
        Ok(missing)
    }

    /// Returns probes for the commands that are sent outside scripts.
    fn direct_commands(&self) -> Vec<redis::Cmd> {
        let command = |args: &[&str]| {
            let mut command = redis::cmd(args[0]);
            command.arg(&args[1..]);
            command
        };
        let mut all = vec![
            command(&["PING"]),
            command(&["INFO", "server"]),
            command(&["ROLE"]),
            command(&["SCAN", "0", "MATCH", "lh:doctor", "COUNT", "1"]),
        ];
        if self.router.is_cluster() {
            all.extend([command(&["ASKING"]), command(&["CLUSTER", "SLOTS"])]);
        }
        if self.settings.min_replicas > 0 {
            all.push(command(&["WAIT", "0", "1"]));
        }
        all
    }

    /// Returns the keys of a random, unused lock name.
    pub(crate) fn probe_keys(&self) -> Result<Keys> {
        let no_name = |_| Failure::malformed("cannot generate a probe name");
        let id = ClaimId::random().map_err(no_name)?;
        let name = LockName::parse(&format!("leasehold-doctor:{}", hex(id)));
        self.keys(&name.map_err(|_| Failure::malformed("cannot generate a probe name"))?).map_err(no_name)
    }

    fn queue_key_pattern(&self) -> String {
        let prefix = self.prefix();
        // If the prefix contains braces, the hash tag depends on the lock name.
        if prefix.contains(['{', '}']) {
            "~lh:{*".to_owned()
        } else {
            format!("~lh:{{{}*", escape_glob(prefix))
        }
    }

    /// Returns the `ACL SETUSER` command that grants the minimum permissions.
    fn acl_command(&self) -> String {
        let user = self.settings.user.as_deref().unwrap_or("default");
        let (plain, queue) = (escape_glob(self.prefix()), self.queue_key_pattern());
        // If a lock name contains braces, its keys start with a hash tag and the plain key follows.
        let queue = format!("{queue} ~lh:{{*}}{plain}*");
        let more = if self.router.is_cluster() { format!(" {CLUSTER_COMMANDS}") } else { String::new() };
        format!(
            "ACL SETUSER {user} resetkeys ~{plain}* {queue} ~leasehold:* resetchannels &lh:wake:* -@all {COMMANDS}{more}"
        )
    }
}

/// Returns a shard channel in this slot that no waiter uses.
fn probe_channel(slot: u16) -> String {
    format!("lh:wake:{{{}}}:doctor", tag_for(slot))
}

/// Returns whether a script error is a permission error, in the wording of any server version.
fn is_permission_error(message: &str) -> bool {
    ["NOPERM", "permissions", "The user executing the script"].iter().any(|name| message.contains(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn docs_list_the_same_permissions() {
        let page = include_str!("../../../../docs/stores/redis.md");
        let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
        let keys = "resetkeys ~lock:* ~lh:{lock:* ~lh:{*}lock:* ~leasehold:*";
        let line = format!("{keys} resetchannels &lh:wake:* -@all {COMMANDS}");
        assert!(words(page).contains(&words(&line)), "{line}");
        assert!(words(page).contains(&format!("In a cluster also ``` {CLUSTER_COMMANDS} ```")));
    }

    #[test]
    fn recognises_permission_errors() {
        assert!(is_permission_error("The user executing the script can't run this command or subcommand"));
        assert!(!is_permission_error("OOM command not allowed when used memory > 'maxmemory'."));
    }
}
