//! Tests of several processes that share one SQLite file.

mod once;
mod waiters;
