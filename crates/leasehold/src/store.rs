//! Opens stores by URL, and combines several into a quorum. The stores themselves are separate crates.

pub(crate) mod leftovers;
pub(crate) mod open;
pub(crate) mod quorum;
