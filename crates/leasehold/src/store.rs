//! Opens stores by URL. The stores themselves are separate crates.

pub(crate) mod open;
