//! The three ways to submit one claim, for stores that serve them with one function.

use std::sync::Arc;
use std::time::Duration;

use crate::{Claim, Counter, Moment, Queue, Rejection, State};

/// The method of [`Store`](crate::Store) that a claim came through.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClaimKind {
    /// [`claim`](crate::Store::claim).
    Ordinary,
    /// [`claim_with_allowance`](crate::Store::claim_with_allowance), with the allowance.
    SlowLink(Duration),
    /// [`claim_when_woken`](crate::Store::claim_when_woken).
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

    /// Submits the claim to a queue, with the method for this kind.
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
