//! Tests that need a server and a network, on the store that `LEASEHOLD_TEST_STORE` names.

mod network;
mod orphans;
