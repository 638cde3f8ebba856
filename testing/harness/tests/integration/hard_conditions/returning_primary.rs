//! A former primary comes back.
