//! A listed replica accepts writes.
