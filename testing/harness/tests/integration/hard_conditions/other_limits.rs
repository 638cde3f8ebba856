//! A member has other limits.
