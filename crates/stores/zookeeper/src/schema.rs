//! The stored format: how locks, claims and markers are named and encoded.

pub(crate) mod node;
pub(crate) mod paths;
pub(crate) mod value;
