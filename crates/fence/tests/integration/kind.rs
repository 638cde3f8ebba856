//! What a transaction protects.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Call,
    Lock,
    Job,
}

impl Kind {
    pub(crate) const ALL: [Self; 3] = [Self::Call, Self::Lock, Self::Job];

    pub(crate) fn has_row(self) -> bool {
        self != Self::Lock
    }

    pub(crate) fn has_fence(self) -> bool {
        self != Self::Call
    }
}
