//! Elections whose leader runs its work itself.

use leasehold_core::Result;

use crate::primitives::election::Election;
use crate::primitives::election::term::Term;

/// Waits for a term as [`Election::lead`] does, with retries while the store fails.
pub async fn next_term(election: &Election) -> Result<Term> {
    election.next_term().await
}
