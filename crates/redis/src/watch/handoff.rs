//! Direct handoff: a release grants the lock to the first waiter and sends the grant in the notification.
//!
//! The waiter accepts such a grant only if it can bound the expiry. The grant was made after the waiter was
//! queued, which was after it sent its claim. It therefore counts the TTL from that send time on its own
//! clock, so neither a late notification nor a clock step can make the lease last longer locally than on the
//! server. If the grant cannot be verified, the waiter resubmits its claim as usual.

use std::sync::{Arc, Weak};
use std::time::Duration;

use leasehold_core::{BootTime, Claim, ClaimId, Grant, ServerTime, Token};

use crate::conn::link::Connection;
use crate::schema::claim::is_plain;
use crate::schema::keys::parse_id;

/// After waiting longer than this, a waiter resubmits its claim, because too little of the grant would
/// remain.
const MAX_WAIT: Duration = Duration::from_millis(100);

/// The response to a claim that was queued.
#[derive(Debug)]
pub(crate) struct Queued {
    /// When the claim was sent.
    pub(crate) sent: BootTime,
    /// The server time at which the claim was executed, which identifies its queue entry.
    pub(crate) at: ServerTime,
    pub(crate) reshape: u32,
    /// The connection that carried the claim.
    pub(crate) conn: Weak<Connection>,
}

/// A grant received in a notification.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Handoff {
    grant: Grant,
    /// The creation time of the queue entry that was granted.
    since: ServerTime,
}

impl Handoff {
    /// Parses a notification into the claim id and, for a direct handoff, the grant.
    pub(crate) fn parse(text: &str) -> Option<(ClaimId, Option<Self>)> {
        let (id, grant) = text.split_once('|').map_or((text, None), |(id, grant)| (id, Some(grant)));
        Some((parse_id(id)?, grant.and_then(Self::parse_grant)))
    }

    fn parse_grant(text: &str) -> Option<Self> {
        let mut parts = text.split('|');
        let mut number = || parts.next()?.parse::<u64>().ok();
        let (token, run, millis, since) = (number()?, number()?, number()?, number()?);
        let grant = Grant {
            token: Token::new(token)?,
            tokens: u32::try_from(run).ok()?,
            ttl: Duration::from_millis(millis),
        };
        Some(Self { grant, since: ServerTime::from_micros(since) })
    }

    /// Returns the grant with its remaining TTL, if it is valid for `claim` being resubmitted now over
    /// connection `conn`.
    pub(crate) fn remaining(
        &self,
        claim: &Claim,
        queued: &Queued,
        conn: &Arc<Connection>,
        now: BootTime,
    ) -> Option<Grant> {
        let same = is_plain(claim) && claim.succeeds.is_none() && claim.proposed.is_none();
        let waited = now.since(queued.sent);
        let verified = queued.at == self.since && Weak::ptr_eq(&queued.conn, &Arc::downgrade(conn));
        if !(same && claim.reshape == queued.reshape && verified && waited <= MAX_WAIT) {
            return None;
        }
        // Holders deduct 1% of a TTL for clock drift, so the time already elapsed needs a drift margin too.
        let ttl = self.grant.ttl.checked_sub(waited + waited / 50)?;
        Some(Grant { ttl, ..self.grant })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_the_claim_id_and_optional_grant() {
        let id = "000000000000000000000000000000ff";
        let (parsed_id, grant) =
            Handoff::parse(&format!("{id}|1798122690756921|101|1400|1798122690750000")).unwrap();
        let grant = grant.unwrap();
        assert_eq!(Some(parsed_id), parse_id(id));
        assert_eq!((grant.grant.token.get(), grant.grant.tokens), (1_798_122_690_756_921, 101));
        assert_eq!(grant.since, ServerTime::from_micros(1_798_122_690_750_000));
        assert_eq!(Handoff::parse(id), Some((parsed_id, None)));
        // A malformed grant is ignored, and the waiter resubmits its claim.
        assert_eq!(Handoff::parse(&format!("{id}|1|x")), Some((parsed_id, None)));
        assert_eq!(Handoff::parse("no id"), None);
    }
}
