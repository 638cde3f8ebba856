//! Shared helpers for the Redis store tests.
#![expect(dead_code, reason = "each test uses a part of it")]

pub(crate) mod claims;
pub(crate) mod host;
pub(crate) mod pool;
pub(crate) mod server;
pub(crate) mod setup;
pub(crate) mod synced;
