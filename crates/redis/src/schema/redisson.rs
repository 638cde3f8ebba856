//! Names and script arguments of Redisson's layout, in which a lock is a hash with a TTL.

use leasehold_core::{Claim, LockDelay, MAX_DURATION, Renew, ServerTime, Tenure};
use redis::Cmd;

use crate::config::Layout;
use crate::schema::claim::OrEmpty;
use crate::schema::keys::{Hex, KeyRule, Keys};
use crate::schema::owner::EncodedOwner;

/// The prefix of the channels on which releases are announced, as in lock.lua.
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

/// Appends the four keys of a claim for claim.lua.
pub(crate) fn append_claim_keys(claim: &Claim, keys: &Keys, layout: Layout, rule: KeyRule, call: &mut Cmd) {
    let counter = shared_counter(keys, layout, rule).unwrap_or_else(|| match claim.proposed {
        Some(_) => keys.proposal_counter(),
        None => keys.token_counter(rule).into_owned(),
    });
    call.arg(keys.plain()).arg(keys.tombstone(claim.id)).arg(counter);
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
    let LockDelay { delay, at_least } = claim.aftermath;
    let [ttl, delay, at_least] = [claim.ttl, delay, at_least].map(|time| time.min(MAX_DURATION).as_millis());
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
