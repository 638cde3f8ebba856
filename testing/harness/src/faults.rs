//! Fault injection on the network path to a server and on the host of a client.

pub mod hardship;
pub mod proxy;
