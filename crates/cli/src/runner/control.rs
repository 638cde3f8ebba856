//! The control socket, through which a command reaches its enclosing `run`.

pub(crate) mod client;
pub(crate) mod lease_check;
mod response;
pub(crate) mod server;
