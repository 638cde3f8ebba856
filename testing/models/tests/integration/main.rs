//! Integration tests of the models: fixed scenarios and short random searches.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod acquire;
mod adapter;
mod etcd;
mod fresh;
mod quorum;
mod shared_lease;
mod shipped;
mod table;
mod zookeeper;
