//! How a claim's client is reached, and whether a release may grant it the lock.
//!
//! A waiter stores its [`Offer`] in three columns that otherwise only holders use. Older clients ignore them while
//! `token` is null, and clear them if they rewrite the row.

use std::sync::Arc;

use leasehold_core::{Claim, LockDelay, LockMode, QueueEntry, SHORT_GRANT, Token};

use crate::schema::statement::Value;

/// Separates the parts of a contact in [`QueueEntry::life`].
const SEPARATOR: char = ' ';

/// A waiter's consent to a direct handoff, with the parts of its claim that its entry lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Offer {
    /// Addresses the notification of the grant. Any user of the database can notify, but cannot guess this.
    pub(crate) key: i64,
    pub(crate) tokens: u32,
    /// The highest token that the client has seen, or zero.
    pub(crate) seen: i64,
}

impl Offer {
    /// Returns the offer for a claim, if it is one that a release may grant.
    pub(crate) fn of(claim: &Claim, key: i64) -> Option<Self> {
        let is_plain = claim.reshape == 0 && claim.succeeds.is_none() && claim.proposed.is_none();
        let seen = claim.seen.map_or(0, Token::as_i64);
        (is_plain && suits_handoff(claim)).then_some(Self { key, tokens: claim.tokens.max(1), seen })
    }

    /// Decodes the columns `run`, `renewals` and `tenure` of a waiter.
    pub(crate) fn from_columns([tokens, seen, key]: [Option<i64>; 3]) -> Option<Self> {
        Some(Self { key: key?, tokens: tokens?.try_into().ok()?, seen: seen? })
    }

    /// Encodes the columns `run`, `renewals` and `tenure` of a waiter.
    pub(crate) fn columns(offer: Option<Self>) -> [Value; 3] {
        let numbers = offer.map_or([None; 3], |it| [it.tokens.into(), it.seen, it.key].map(Some));
        numbers.map(Value::Int)
    }
}

/// Returns whether a claim may be granted without its client asking. If that client has died, the grant must start no
/// cooldown, and must not expire before the next waiter would look anyway.
pub(crate) fn suits_handoff(claim: &Claim) -> bool {
    claim.share == LockMode::EXCLUSIVE && claim.aftermath == LockDelay::NONE && claim.ttl >= SHORT_GRANT
}

/// The listener and the offer of an entry. The queue carries them as text in [`QueueEntry::life`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct Contact<'a> {
    pub(crate) listener_id: &'a str,
    pub(crate) offer: Option<Offer>,
}

impl<'a> Contact<'a> {
    /// Returns `None` for an id that no listener can have.
    pub(crate) fn new(listener_id: &'a str, offer: Option<Offer>) -> Option<Self> {
        (!listener_id.contains(SEPARATOR)).then_some(Self { listener_id, offer })
    }

    pub(crate) fn of(entry: &'a QueueEntry) -> Option<Self> {
        let mut parts = entry.life.as_deref()?.split(SEPARATOR);
        let listener_id = parts.next()?;
        Some(Self { listener_id, offer: Offer::from_columns([(); 3].map(|()| parts.next()?.parse().ok())) })
    }

    pub(crate) fn to_life(self) -> Arc<str> {
        let Self { listener_id, offer } = self;
        let Some(Offer { key, tokens, seen }) = offer else { return listener_id.into() };
        format!("{listener_id}{SEPARATOR}{tokens}{SEPARATOR}{seen}{SEPARATOR}{key}").into()
    }
}
