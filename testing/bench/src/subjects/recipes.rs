//! Redis lock recipes for the raw socket, from the plain one to those with more guarantees.

use leasehold_harness::BoxError;
use redis::Script;

use crate::recording::{Commands, Template};

/// An optional script, and the command or script arguments.
type Step = (Option<&'static str>, &'static str);

/// An acquire command and a release command.
#[derive(Debug, Clone, Copy)]
pub(super) struct Recipe([Step; 2]);

const COMPARE_AND_DELETE: Step = (
    Some("if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0"),
    "1 $name $id",
);

/// The standard `SET NX PX` recipe.
pub(super) const PLAIN: Recipe = Recipe([(None, "SET $name $id NX PX 30000"), COMPARE_AND_DELETE]);

/// Adds a token from a counter, which goes backwards if the server loses data.
pub(super) const COUNTED: Recipe = Recipe([
    (
        Some(
            "if redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) then return redis.call('INCR', KEYS[2]) end",
        ),
        "2 $name bench-counter $id 30000",
    ),
    COMPARE_AND_DELETE,
]);

/// The minimum commands for Leasehold's guarantees: a clock-based token, a queue check and a tombstone. It
/// has no decision logic and does not report the holder.
pub(super) const MINIMAL: Recipe = Recipe([
    (
        Some(
            "if redis.call('EXISTS', KEYS[1], KEYS[2], KEYS[3]) > 0 then return end
            local time = redis.call('TIME')
            redis.call('SET', KEYS[1], ARGV[1], 'PX', '30000')
            redis.call('SET', KEYS[3], '1', 'PX', '70000')
            return redis.call('GETSET', KEYS[4], time[1] .. time[2])",
        ),
        "4 $name $name:i $name:$id bench-time $id",
    ),
    (
        Some(
            "if redis.call('GET', KEYS[1]) ~= ARGV[1] or redis.call('EXISTS', KEYS[2]) > 0 then return end
            redis.call('DEL', KEYS[1])
            return redis.call('PEXPIRE', KEYS[3], '10000')",
        ),
        "3 $name $name:i $name:$id $id",
    ),
]);

/// The commands of Redisson's lock: a hash with a reentrancy count, and a publish on each release. No token.
pub(super) const REENTRANT: Recipe = Recipe([
    (
        Some(
            "local lock, me = KEYS[1], ARGV[1]
            local others = redis.call('EXISTS', lock) > 0 and redis.call('HEXISTS', lock, me) == 0
            if others then return redis.call('PTTL', lock) end
            redis.call('HINCRBY', lock, me, 1)
            redis.call('PEXPIRE', lock, ARGV[2])",
        ),
        "1 $name $id 30000",
    ),
    (
        Some(
            "local lock, me = KEYS[1], ARGV[1]
            if redis.call('HEXISTS', lock, me) == 0 or redis.call('HINCRBY', lock, me, -1) > 0 then return 0 end
            redis.call('DEL', lock)
            return redis.call('PUBLISH', KEYS[2], '0')",
        ),
        "2 $name channel:$name $id 30000",
    ),
]);

impl Recipe {
    /// Loads the scripts into the server and returns the command templates.
    pub(super) fn commands(self, url: &str) -> Result<Commands, BoxError> {
        let mut connection = redis::Client::open(url)?.get_connection()?;
        let [acquire, release] = self.0.map(|(script, args)| -> Result<_, BoxError> {
            let Some(script) = script else { return Ok(Template::from_line(args)) };
            let hash = Script::new(script).prepare_invoke().load(&mut connection)?;
            Ok(Template::from_line(&format!("EVALSHA {hash} {args}")))
        });
        Ok(Commands { acquire: acquire?, release: release? })
    }
}
