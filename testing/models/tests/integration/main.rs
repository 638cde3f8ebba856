//! Integration tests of the models: fixed scenarios and short random searches.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod acquire;
mod adapter;
mod etcd;
mod fresh;
mod quorum;
mod shipped;
mod table;
mod zookeeper;
