//! Listening sockets, TLS, and what a request may know about its connection.

mod half_close;
mod listener;
mod socket;
pub(crate) mod tls;

pub(crate) use half_close::HalfClose;
pub(crate) use listener::Listener;
pub(crate) use socket::{Peer, Phase, Socket};
