//! Direct handoff: a release grants the lock to the first waiter, and sends the grant in the notification.

use std::time::Duration;

use leasehold_core::store_support::claim_status;
use leasehold_core::{
    BootTime, Claim, ClaimId, ClaimStatus, Counter, Grant, LockName, Moment, Queue, QueueEntry, SHORT_GRANT,
    ServerTime, State, Token,
};

use crate::schema::contact::{Contact, suits_handoff};

/// After waiting longer than this since its last request, a waiter reads its grant from the table, because too
/// little of it would remain.
const MAX_WAIT: Duration = Duration::from_millis(200);

/// Grants the lock to the first waiter if its turn has come and it has made an offer.
pub(crate) fn grant_to_first(name: &LockName, queue: &mut Queue, at: Moment, counter: &mut Counter) {
    let claim = queue.ready().next().filter(|entry| entry.held.is_none()).and_then(|entry| {
        let offer = Contact::of(entry)?.offer?;
        Some(Claim {
            name: name.clone(),
            id: entry.id,
            owner: entry.owner.clone().into(),
            share: entry.share,
            reshape: entry.reshape,
            turn: entry.turn,
            ttl: entry.ttl,
            note: entry.note.clone(),
            anchored: entry.anchored,
            aftermath: entry.aftermath,
            succeeds: None,
            tokens: offer.tokens,
            seen: offer.seen.try_into().ok().and_then(Token::new),
            proposed: None,
            not_after: None,
        })
    });
    if let Some(claim) = claim.filter(suits_handoff) {
        // A rejected waiter is woken as usual, and gets the rejection itself.
        drop(queue.claim(at, &claim, counter, None));
    }
}

/// A request whose response showed a claim waiting.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Queued {
    pub(crate) sent: BootTime,
    /// The server's time in the response.
    pub(crate) at: ServerTime,
    /// The last token that had been issued. A grant that is no newer was made to an earlier entry of the claim.
    pub(crate) last_token: u64,
}

/// A grant in a notification.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Handoff {
    /// The key of the waiter's offer.
    pub(crate) key: i64,
    pub(crate) token: Token,
    pub(crate) tokens: u32,
    /// When the grant expires, or 0 if the waiter must confirm it with the server.
    pub(crate) until: ServerTime,
}

impl Handoff {
    /// Returns the grant of an entry that [`grant_to_first`] has just granted. Other holders have no offer.
    pub(crate) fn of(entry: &QueueEntry) -> Option<Self> {
        let held = entry.held.as_ref()?;
        let until = ServerTime::from_micros(entry.until.as_nanos() / 1000);
        Some(Self { key: Contact::of(entry)?.offer?.key, token: held.first, tokens: held.run, until })
    }

    /// Returns the response to a claim that is repeated `now`, unless the server should be asked.
    ///
    /// The grant's time is counted from when the last request was sent, so a late notification cannot extend it. A
    /// refresh does not wait for the release's transaction, which may have read the clock earlier. The server's two
    /// readings therefore limit the time too.
    pub(crate) fn status(&self, id: ClaimId, queued: Queued, now: BootTime) -> Option<ClaimStatus> {
        let waited = now.since(queued.sent);
        if waited > MAX_WAIT || self.token.get() <= queued.last_token {
            return None;
        }
        let lasts = Duration::from_micros(self.until.as_micros().checked_sub(queued.at.as_micros())?);
        // Holders deduct 1% of a TTL for clock drift, so the time already elapsed needs a drift margin too.
        let ttl = lasts.min(SHORT_GRANT).checked_sub(waited + waited / 50)?;
        let state = State::Granted(Grant { token: self.token, tokens: self.tokens, ttl });
        Some(ClaimStatus { server_time: Some(queued.at.after(waited)), ..claim_status(id, state) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grant_counts_from_the_last_request_and_ends_no_later_than_on_the_server() {
        let ttl = |until: u64, waited: u64, last_token: u64| {
            let until = ServerTime::from_micros(until * 1000);
            let handoff = Handoff { key: 1, token: Token::new(1).unwrap(), tokens: 1, until };
            let queued =
                Queued { sent: BootTime::default(), at: ServerTime::from_micros(5_000_000), last_token };
            let now = queued.sent.after(Duration::from_millis(waited));
            match handoff.status(ClaimId::from_bytes([7; 16]), queued, now)?.state {
                State::Granted(grant) => Some(grant.ttl.as_millis()),
                other => panic!("{other:?}"),
            }
        };
        assert_eq!(ttl(6450, 100, 0), Some(1298));
        assert_eq!(ttl(60_000, 100, 0), Some(1298), "the server's clock stepped forward");
        assert_eq!(ttl(5500, 100, 0), Some(398), "the release read the clock before the refresh");
        assert_eq!([ttl(4000, 0, 0), ttl(6450, 201, 0), ttl(6450, 100, 1)], [None; 3]);
    }
}
