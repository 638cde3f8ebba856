//! The stored format: how locks, claims and markers are named and encoded.

pub(crate) mod keys;
pub(crate) mod value;
