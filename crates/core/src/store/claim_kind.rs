//! The circumstances in which a claim is sent.

use std::sync::Arc;
use std::time::Duration;

use crate::{Claim, Counter, Moment, Queue, Rejection, State};

/// Tells [`Store::claim`](crate::Store::claim) how long a waiter's queue entry and grant should last (clause 9).
///
/// A store may treat every kind as `Ordinary`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClaimKind {
    /// A queue entry lasts 2 s, and a grant after waiting is short.
    Ordinary,
    /// The waiter's next request may take up to this allowance to arrive. Its queue entry, and a grant after waiting,
    /// should survive until then. No grant exceeds the claim's TTL.
    SlowLink(Duration),
    /// The waiter's wait for [`changed`](crate::Store::changed) has just ended. The request shows that the waiter is
    /// alive, so a new grant should have the full TTL, and inspection should show a confirmed holder. That saves the
    /// renewal of a short grant. A queue entry and a repeated grant last no longer than usual.
    Woken,
}

impl ClaimKind {
    /// Returns the allowance, which is zero unless the link is slow.
    #[must_use]
    pub fn allowance(self) -> Duration {
        match self {
            Self::SlowLink(allowance) => allowance,
            Self::Ordinary | Self::Woken => Duration::ZERO,
        }
    }

    /// Returns this kind for a store that has no link to be slow.
    #[must_use]
    pub fn without_allowance(self) -> Self {
        match self {
            Self::SlowLink(_) => Self::Ordinary,
            Self::Ordinary | Self::Woken => self,
        }
    }

    /// Submits the claim to a queue, as a claim of this kind.
    ///
    /// # Errors
    ///
    /// As [`Queue::claim`].
    pub fn submit(
        self,
        queue: &mut Queue,
        at: Moment,
        claim: &Claim,
        counter: &mut Counter,
        life: Option<Arc<str>>,
    ) -> Result<State, Rejection> {
        match self {
            Self::Ordinary => queue.claim(at, claim, counter, life),
            Self::SlowLink(allowance) => queue.claim_with_allowance(at, claim, allowance, counter, life),
            Self::Woken => queue.claim_when_woken(at, claim, counter, life),
        }
    }
}
