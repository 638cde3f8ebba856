//! Deterministic simulation: the client as it ships, with its Redis store, on hosts, over a network and with a server
//! that all follow from one seed, and in a time that passes only when nobody has anything to do.
//!
//! What is simulated is what is around them: the [server](redis::Server), which speaks the protocol and runs the scripts;
//! the [roads](network::Road) to it; the [hosts](host::Life); and what [befalls](misfortune::Misfortune) all of these.
//! A [`Story`](story::Story) that goes wrong is told again by its seed, as often as it takes to understand it.
#![forbid(unsafe_code)]
#![expect(
    clippy::disallowed_methods,
    reason = "here the time is tokio's, which passes only when nobody has anything to do"
)]

pub mod buggify;
pub mod host;
pub mod misfortune;
pub mod network;
pub mod redis;
pub mod story;
pub mod verdict;
