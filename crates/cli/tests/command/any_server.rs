//! Tests that need a server and a network, on the store that `LEASEHOLD_TEST_STORE` names.
#![cfg_attr(xtask, each_store, tier(default), without(sqlite))]

mod late_marker;
mod network;
mod orphans;
