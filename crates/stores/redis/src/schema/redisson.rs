//! Names and script arguments of Redisson's layout, in which a lock is a hash with a TTL.

use std::borrow::Cow;

use leasehold_core::{Claim, LockDelay, MAX_DURATION, Renew, ServerTime, Tenure};
use redis::{Cmd, RedisWrite as _};

use crate::config::Layout;
use crate::schema::claim::{LuaEscaped, OrEmpty, key_ttl};
use crate::schema::keys::{Hex, KeyRule, Keys};
use crate::schema::owner::EncodedOwner;

/// The prefix of the channels on which releases are announced, as in channel.lua.
pub(crate) const CHANNEL_PREFIX: &str = "redisson_lock__channel";
/// The prefix of `RFencedLock`'s token counters.
pub(crate) const COUNTER_PREFIX: &str = "redisson_lock_token";

/// Returns the channel of the lock with this key.
pub(crate) fn channel(key: &str) -> String {
    derived_name(CHANNEL_PREFIX, key)
}

/// Returns the key of `RFencedLock`'s token counter for the lock with this key.
pub(crate) fn fenced_counter(key: &str) -> String {
    derived_name(COUNTER_PREFIX, key)
}

/// Redisson makes the key a hash tag, unless it contains an opening brace.
fn derived_name(prefix: &str, key: &str) -> String {
    if key.contains('{') { format!("{prefix}:{key}") } else { format!("{prefix}:{{{key}}}") }
}

/// What claim.lua is called for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    One = 0,
    /// Several claims, of which all or none are granted.
    All = 1,
    /// One claim that is sent only once, whose grant needs no tombstone.
    Fresh = 2,
}

/// Returns the first argument of the scripts that publish.
pub(crate) fn cluster_flag(is_cluster: bool) -> &'static str {
    if is_cluster { "1" } else { "0" }
}

/// Returns the key of the counter that a claim's token comes from.
pub(crate) fn counter(claim: &Claim, keys: &Keys, layout: Layout, rule: KeyRule) -> Cow<'static, str> {
    let own = || claim.proposed.map_or_else(|| keys.token_counter(rule), |_| keys.proposal_counter().into());
    shared_counter(keys, layout, rule).map_or_else(own, Cow::from)
}

/// Appends a lease for `claim_batch.lua`: its text after the id, as a template for the token, and the TTL of its key.
pub(crate) fn append_lease(claim: &Claim, call: &mut Cmd) {
    let ttl = key_ttl(claim);
    let owner = LuaEscaped(EncodedOwner(&claim.owner));
    let note = LuaEscaped(claim.note.text().unwrap_or(""));
    call.write_arg_fmt(format_args!("|%s|1|%s|0|0|{}|0|0|%s|1|{owner}|{note}", ttl + 1));
    call.arg(ttl);
}

/// Appends the four keys of a claim for claim.lua.
pub(crate) fn append_claim_keys(claim: &Claim, keys: &Keys, layout: Layout, rule: KeyRule, call: &mut Cmd) {
    call.arg(keys.plain()).arg(keys.tombstone(claim.id)).arg(&*counter(claim, keys, layout, rule));
    keys.append_tombstone(claim.succeeds.unwrap_or(claim.id), call);
}

/// Returns `RFencedLock`'s counter if the layout uses it. Braces that form no hash tag put it on another shard than
/// the lock. Redisson cannot lock such a name, so Leasehold's own counter serves it.
fn shared_counter(keys: &Keys, layout: Layout, rule: KeyRule) -> Option<String> {
    let counter = (layout == Layout::RedissonFenced).then(|| fenced_counter(keys.plain()))?;
    (rule.group_of(&counter) == rule.group_of(keys.plain())).then_some(counter)
}

/// Formats a claim for claim.lua.
pub(crate) fn encode_claim(claim: &Claim, layout: Layout) -> String {
    let LockDelay { delay, at_least } = claim.lock_delay;
    let ttl = claim.ttl.min(MAX_DURATION).as_millis();
    let delay = delay.min(MAX_DURATION).as_millis();
    let at_least = at_least.min(MAX_DURATION).as_millis();
    // Only Leasehold's own counter for proposed tokens expires.
    let counter_expires = claim.proposed.is_some() && layout != Layout::RedissonFenced;
    format!(
        "{}|{ttl}|{delay}|{at_least}|{}|{}|{}|{}|{}|{}|{}|{}",
        Hex(claim.id),
        claim.tokens.max(1),
        OrEmpty(claim.seen),
        OrEmpty(claim.proposed),
        OrEmpty(claim.not_after.map(ServerTime::as_micros)),
        OrEmpty(claim.succeeds.map(Hex)),
        u8::from(counter_expires),
        EncodedOwner(&claim.owner),
        claim.note.text().unwrap_or(""),
    )
}

/// Formats a renewal for renew.lua.
pub(crate) fn encode_renewal(Renew { claim, tenure, .. }: &Renew) -> String {
    let Tenure { count, token, note } = tenure;
    format!("{}|{}|{token}|{count}|{}", Hex(claim.id), claim.ttl.as_millis(), note.text().unwrap_or(""))
}
