//! Deterministic simulation of the production client and its Redis store. One seed determines everything, and
//! virtual time advances only when all tasks are idle.
//!
//! The simulated parts are the [server](redis::Server), which speaks the protocol and runs the scripts, the
//! [network links](network::Link), the [hosts](host::Host) and the [faults](faults::Fault). A failing
//! [scenario](scenario::Scenario) can be replayed exactly from its seed.
//!
//! [`jobs`] simulates scheduled jobs in the same way, on the in-memory store.
#![forbid(unsafe_code)]
#![expect(
    clippy::disallowed_methods,
    reason = "the simulation uses tokio's virtual time, which advances only when all tasks are idle"
)]

pub mod buggify;
pub mod faults;
pub mod host;
pub mod jobs;
pub mod network;
pub mod redis;
pub mod scenario;
pub mod verdict;
