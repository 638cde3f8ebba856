//! Decides which waiters can proceed, and when the others should check again.

use super::{Queue, QueueEntry};
use crate::{BootTime, ClaimId, Cursor, LockMode, State, Verdict, admit};

/// The condition that a wait is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Watch {
    /// It is this claim's turn.
    Turn(ClaimId),
    /// This claim no longer holds the lock.
    Hold(ClaimId),
    /// The queue has changed since this version.
    Any(u64),
}

impl Watch {
    /// Encodes the condition as a cursor.
    #[must_use]
    pub fn cursor(self) -> Cursor {
        let (tag, number) = match self {
            Self::Turn(id) => (b't', id.to_bytes()),
            Self::Hold(id) => (b'h', id.to_bytes()),
            Self::Any(version) => (b'a', u128::from(version).to_be_bytes()),
        };
        let mut bytes = [tag; 17];
        bytes[1..].copy_from_slice(&number);
        Cursor::new(bytes)
    }

    /// Decodes a cursor. Returns `None` if it does not encode a `Watch`.
    #[must_use]
    pub fn parse(cursor: &Cursor) -> Option<Self> {
        let (tag, number) = cursor.as_bytes().split_first()?;
        let number: [u8; 16] = number.try_into().ok()?;
        match tag {
            b't' => Some(Self::Turn(ClaimId::from_bytes(number))),
            b'h' => Some(Self::Hold(ClaimId::from_bytes(number))),
            b'a' => u64::try_from(u128::from_be_bytes(number)).ok().map(Self::Any),
            _ => None,
        }
    }
}

/// Whether a wait is over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Readiness {
    /// The wait is over: repeat the request.
    Ready,
    /// The wait is not over. Check again by this time, when a blocking entry or cooldown may expire.
    NotBefore(BootTime),
    /// The wait is not over, and nothing that blocks it will expire.
    NotYet,
}

impl Queue {
    /// Returns the waiters and pending upgrades that can now be granted, and so should be woken.
    pub fn ready(&self) -> impl Iterator<Item = &QueueEntry> {
        let open = self.cooldown.is_none() && !crate::fault!("release_wakes_nobody");
        let mut ahead: Vec<LockMode> = Vec::new();
        let mut waiters: Vec<&QueueEntry> = Vec::new();
        for entry in self.members.iter().filter(|_| open) {
            if entry.held.is_some() { ahead.push(entry.reserved_mode()) } else { waiters.push(entry) }
        }
        // `ahead` only grows. Once it fills even the widest limit, no later waiter can be admitted.
        let full = |ahead: &[LockMode]| admit(ahead, LockMode::SHARED) != Verdict::Admit;
        let upgrades = self.members.iter().enumerate().filter(move |(index, entry)| {
            let fits = |wanted| admit(&self.other_holders(*index, |_| true), wanted) == Verdict::Admit;
            open && entry.held.is_some() && entry.upgrade_to.is_some_and(fits)
        });
        let waiting = waiters
            .into_iter()
            .map_while(move |entry| {
                if full(&ahead) {
                    return None;
                }
                let admitted = admit(&ahead, entry.lock_mode) == Verdict::Admit;
                ahead.push(entry.lock_mode);
                Some(admitted.then_some(entry))
            })
            .flatten();
        upgrades.map(|(_, entry)| entry).chain(waiting)
    }

    /// Decides whether a wait is over. The queue need not have been swept.
    #[must_use]
    pub fn readiness(&self, now: BootTime, watch: Watch) -> Readiness {
        let wakes = !crate::fault!("release_wakes_nobody");
        match watch {
            Watch::Any(version) if self.version_at(now) != version && wakes => Readiness::Ready,
            Watch::Any(_) => self.next_expiry(now),
            Watch::Hold(id) => match self.members.iter().find(|entry| entry.id == id) {
                Some(entry) if entry.held.is_some() && entry.until > now => Readiness::NotBefore(entry.until),
                _ => Readiness::Ready,
            },
            Watch::Turn(id) => self.turn_readiness(now, id, wakes),
        }
    }

    fn turn_readiness(&self, now: BootTime, id: ClaimId, wakes: bool) -> Readiness {
        let Some(index) = self.members.iter().position(|entry| entry.id == id) else {
            return Readiness::Ready;
        };
        let mine = &self.members[index];
        if mine.until <= now {
            return Readiness::Ready;
        }
        if mine.held.is_some() {
            return mine
                .upgrade_to
                .map_or(Readiness::Ready, |wanted| self.upgrade_readiness(now, index, wanted, wakes));
        }
        if let Some(cooldown) = self.cooldown_at(now) {
            return Readiness::NotBefore(cooldown.until.min(mine.until));
        }
        let members = self.members.iter().enumerate();
        let ahead = members.filter(|(other, _)| self.is_ahead(*other, index)).map(|(_, entry)| entry);
        let (expired, live): (Vec<_>, Vec<_>) = ahead.partition(|entry| entry.until <= now);
        let shares: Vec<LockMode> = live.iter().map(|entry| entry.reserved_mode()).collect();
        let admitted = admit(&shares, mine.lock_mode) == Verdict::Admit;
        if admitted && wakes && (expired.is_empty() || !crate::fault!("expiry_wakes_nobody")) {
            return Readiness::Ready;
        }
        if crate::fault!("expiry_wakes_nobody") || !wakes {
            return Readiness::NotYet;
        }
        // Include the waiter's own entry, which is dropped unless it is refreshed in time.
        let until = live.iter().map(|entry| entry.until).fold(mine.until, BootTime::min);
        Readiness::NotBefore(until)
    }

    fn upgrade_readiness(&self, now: BootTime, index: usize, wanted: LockMode, wakes: bool) -> Readiness {
        if let Some(cooldown) = self.cooldown_at(now) {
            return Readiness::NotBefore(cooldown.until.min(self.members[index].until));
        }
        let live = self.other_holders(index, |entry| entry.until > now);
        if admit(&live, wanted) == Verdict::Admit && wakes {
            return Readiness::Ready;
        }
        let ends = self.members.iter().filter(|entry| entry.held.is_some()).map(|entry| entry.until);
        ends.filter(|until| *until > now).min().map_or(Readiness::NotYet, Readiness::NotBefore)
    }

    /// Returns the condition that a claim should wait for after getting this response.
    #[must_use]
    pub fn watch(&self, id: ClaimId, response: &State) -> Watch {
        match self.members.iter().find(|entry| entry.id == id) {
            // A failed try to upgrade, which left no pending upgrade.
            Some(entry)
                if entry.held.is_some()
                    && entry.upgrade_to.is_none()
                    && matches!(response, State::Waiting { .. } | State::Closed(_)) =>
            {
                Watch::Any(self.version)
            }
            Some(entry) if entry.held.is_some() && entry.upgrade_to.is_none() => Watch::Hold(id),
            Some(_) => Watch::Turn(id),
            None => Watch::Any(self.version),
        }
    }
}
