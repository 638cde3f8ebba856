//! Encodes a claim as the data of its node, in the shared text [encoding].

use std::time::Duration;

use leasehold_core::{Claim, Note, Owner, Tenure, Token, encoding};

/// The tenure count of a provisional value. Clients that do not know it read it as 1.
const PROVISIONAL: &str = "01";

/// The data of a claim's node. The claim's id and lock mode are in the node's name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ClaimValue {
    /// The tenure count, or 0 for a waiter that has not confirmed a grant.
    pub(crate) tenure: u32,
    /// Whether the claim wrote this value before it knew whether it has to wait. The tenure count is then 1.
    pub(crate) is_provisional: bool,
    /// The token, if it can differ from the node's czxid, as it does after a move to another session.
    pub(crate) token: Option<Token>,
    pub(crate) ttl: Duration,
    pub(crate) note: Note,
    pub(crate) owner: Owner,
}

impl ClaimValue {
    /// Creates the value of a claim whose lease lasts `ttl`.
    pub(crate) fn new(claim: &Claim, ttl: Duration) -> Self {
        let Claim { note, owner, .. } = claim;
        Self {
            tenure: 1,
            is_provisional: false,
            token: None,
            ttl,
            note: note.clone(),
            owner: Owner::clone(owner),
        }
    }

    /// Marks the claim as a waiter's. Without this, a dead waiter that becomes first would look like a holder.
    pub(crate) fn waiting(self) -> Self {
        Self { tenure: 0, is_provisional: false, ..self }
    }

    pub(crate) fn is_waiting(&self) -> bool {
        self.tenure == 0
    }

    /// Updates the value for a renewal. A `tenure` that was taken from a snapshot may have the count of a waiter.
    pub(crate) fn renewed(self, tenure: &Tenure) -> Self {
        let Tenure { count, token, note } = tenure;
        Self {
            tenure: (*count).max(1),
            is_provisional: false,
            token: Some(*token),
            note: note.clone(),
            ..self
        }
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        // Destructured in full, so that a new field cannot be left out by accident.
        let Self { tenure, is_provisional, token, ttl, note, owner } = self;
        let Owner { host, user, pid, program, tag } = owner;
        let token = token.map_or_else(String::new, |token| token.to_string());
        let tenure = if *is_provisional { PROVISIONAL.to_owned() } else { tenure.to_string() };
        let numbers = [tenure, ttl.as_millis().to_string(), pid.to_string()];
        let [tenure, ttl, pid] = &numbers;
        encoding::write(&[tenure, &token, ttl, pid, host, user, program, tag, note.text().unwrap_or("")])
    }

    /// Parses a node's data. Returns `None` for third-party data, such as an empty value or an address.
    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        let fields = <[String; 9]>::try_from(encoding::read(bytes)?).ok()?;
        let [tenure, token, ttl, pid, host, user, program, tag, note] = fields;
        let is_provisional = tenure == PROVISIONAL;
        let tenure = tenure.parse().ok()?;
        let ttl = Duration::from_millis(ttl.parse().ok()?);
        let token = if token.is_empty() { None } else { Some(Token::new(token.parse().ok()?)?) };
        let note = Note::parse(&note).ok()?;
        let owner = Owner { host, user, pid: pid.parse().ok()?, program, tag };
        Some(Self { tenure, is_provisional, token, ttl, note, owner })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_round_trip_and_foreign_data_is_rejected() {
        let value = ClaimValue {
            tenure: 2,
            is_provisional: false,
            token: Token::new(77),
            ttl: Duration::from_millis(1500),
            note: Note::parse("50 % \"done\" Größe").unwrap(),
            owner: Owner { host: "h 1".to_owned(), user: String::new(), pid: 7, ..Owner::default() },
        };
        assert_eq!(ClaimValue::parse(&value.to_bytes()), Some(value.clone()));
        let provisional = ClaimValue { tenure: 1, is_provisional: true, ..value.clone() };
        assert_eq!(ClaimValue::parse(&provisional.to_bytes()), Some(provisional));
        for foreign in [&b""[..], b"10.0.0.1", b"lh1", b"lh2 1", &value.to_bytes()[..20], b"\xff\xfe"] {
            assert_eq!(ClaimValue::parse(foreign), None);
        }
    }
}
