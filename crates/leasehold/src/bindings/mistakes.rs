//! The warnings and errors for mistakes in a program, which every language shares.

use leasehold_core::{Code, Result};

use crate::client::Leasehold;
use crate::config::Variables;
pub use crate::mistakes::{CommitVeto, Mistake, Moment, Outcome, Place, Situation, Warned, keys};

/// Returns whether the client turns warnings into errors.
#[must_use]
pub fn is_strict(client: &Leasehold) -> bool {
    client.client.shared.is_strict
}

/// Returns whether a client without the setting `strict` would turn warnings into errors.
pub fn is_strict_by_default() -> Result<bool> {
    Ok(Variables::default().is_strict()?)
}

/// Returns the codes of all errors and mistakes, in numerical order.
#[must_use]
pub fn all_codes() -> Vec<Code> {
    let mistakes = Mistake::ALL.iter().map(|mistake| mistake.code());
    let mut codes: Vec<_> = Code::ALL.iter().copied().chain(mistakes).collect();
    codes.sort();
    codes.dedup();
    codes
}
