//! Fault injection on the network path to a server and on the host of a client.

pub mod host;
pub mod proxy;
