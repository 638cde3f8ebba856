//! Encodes a claim as the value of its key, in the shared text [encoding].

use std::time::Duration;

use leasehold_core::store_support::hex_id;
use leasehold_core::{Claim, ClaimId, LockMode, Note, Owner, Tenure, encoding};

/// The contents of a claim key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ClaimValue {
    pub(crate) id: ClaimId,
    /// The tenure count, or 0 while the claim waits.
    pub(crate) tenure: u32,
    pub(crate) mode: LockMode,
    pub(crate) ttl: Duration,
    /// How long the lock had been held when this was written. It is a duration because clocks are not
    /// comparable between hosts.
    pub(crate) held: Duration,
    pub(crate) renewals: u32,
    pub(crate) note: Note,
    pub(crate) owner: Owner,
}

impl ClaimValue {
    /// Creates the value of a waiting claim.
    pub(crate) fn waiting(claim: &Claim) -> Self {
        Self {
            id: claim.id,
            tenure: 0,
            mode: claim.lock_mode,
            ttl: claim.ttl,
            held: Duration::ZERO,
            renewals: 0,
            note: claim.note.clone(),
            owner: Owner::clone(&claim.owner),
        }
    }

    /// Marks the claim as granted.
    pub(crate) fn granted(self) -> Self {
        Self { tenure: 1, ..self }
    }

    /// Updates the value for a renewal.
    pub(crate) fn renewed(self, tenure: &Tenure, held: Duration) -> Self {
        let Tenure { count, token: _, note } = tenure;
        let renewals = self.renewals.saturating_add(1);
        Self { tenure: (*count).max(1), note: note.clone(), held, renewals, ..self }
    }

    pub(crate) fn is_granted(&self) -> bool {
        self.tenure > 0
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        // Destructured in full, so that a new field cannot be left out by accident.
        let Self { id, tenure, mode, ttl, held, renewals, note, owner } = self;
        let Owner { host, user, pid, program, tag } = owner;
        let id = hex_id(*id);
        let ttl = ttl.as_millis().to_string();
        let held = held.as_millis().to_string();
        let numbers = [*tenure, mode.take(), mode.of(), *renewals, *pid].map(|count| count.to_string());
        let [tenure, take, of, renewals, pid] = &numbers;
        let note = note.text().unwrap_or("");
        encoding::write(&[&id, tenure, take, of, &ttl, &held, renewals, pid, host, user, program, tag, note])
    }

    /// Parses a value. Returns `None` for a third-party value, such as a mutex's empty value or an election
    /// proposal.
    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        let mut fields = encoding::read(bytes)?.into_iter();
        let mut next = || fields.next();
        let id = u128::from_str_radix(&next()?, 16).ok()?;
        let id = ClaimId::from_bytes(id.to_be_bytes());
        let tenure = next()?.parse().ok()?;
        let mode = LockMode::from_parts(next()?.parse().ok()?, next()?.parse().ok()?).ok()?;
        let ttl = Duration::from_millis(next()?.parse().ok()?);
        let held = Duration::from_millis(next()?.parse().ok()?);
        let renewals = next()?.parse().ok()?;
        let pid = next()?.parse().ok()?;
        let host = next()?;
        let user = next()?;
        let program = next()?;
        let tag = next()?;
        let note = Note::parse(&next()?).ok()?;
        let owner = Owner { host, user, pid, program, tag };
        Some(Self { id, tenure, mode, ttl, held, renewals, note, owner })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_round_trip_and_foreign_data_is_rejected() {
        let value = ClaimValue {
            id: ClaimId::from_bytes([3; 16]),
            tenure: 2,
            mode: LockMode::permits(2, 5).unwrap(),
            ttl: Duration::from_millis(1500),
            held: Duration::from_secs(7),
            renewals: 4,
            note: Note::parse("50 % \"done\" Größe").unwrap(),
            owner: Owner { host: "h 1".to_owned(), user: String::new(), pid: 7, ..Owner::default() },
        };
        assert_eq!(ClaimValue::parse(&value.to_bytes()), Some(value.clone()));
        for foreign in [&b""[..], b"proposal", b"lh1", b"lh2 1", &value.to_bytes()[..40], b"\xff\xfe"] {
            assert_eq!(ClaimValue::parse(foreign), None);
        }
    }
}
