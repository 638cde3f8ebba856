//! Listening sockets, TLS, and what a request may know about its connection.

mod listener;
mod socket;
pub(crate) mod tls;

pub(crate) use listener::Listener;
pub(crate) use socket::{Peer, Socket};
