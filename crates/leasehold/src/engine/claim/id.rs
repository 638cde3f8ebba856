//! What the store may have under a claim's current id.

/// Whether the store remembers a claim's id, and so would not grant it again (clause 20 of the store contract).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Record {
    /// It may not. The claim was sent only once, so a grant can be released without a tombstone.
    Fresh,
    /// It may not, and the id may be in use elsewhere.
    Missing,
    /// It does.
    Kept,
}

/// What the responses so far say about an id.
#[derive(Debug, Clone, Copy)]
pub(super) struct IdState {
    pub(super) record: Record,
    /// Whether the store last reported the claim as queued or granted.
    pub(super) is_listed: bool,
    /// Whether a copy of the claim had an unknown outcome. It may still arrive.
    pub(super) is_uncertain: bool,
}

impl IdState {
    pub(super) const UNSENT: Self = Self { record: Record::Kept, is_listed: false, is_uncertain: false };

    pub(super) fn on_granted(&mut self) {
        self.is_listed = true;
        if self.record != Record::Fresh {
            self.record = Record::Kept;
        }
    }

    pub(super) fn on_refused(&mut self, is_queued: bool) {
        self.is_listed = is_queued;
        self.record = Record::Kept;
    }

    /// Records that the store did not execute the claim.
    pub(super) fn on_rejected(&mut self) {
        if self.record == Record::Fresh {
            *self = Self::UNSENT;
        }
    }
}
