//! Linux, macOS and other Unix systems.

mod files;
mod process;
mod shell;
mod signal_socket;

pub(crate) use files::*;
pub(crate) use process::*;
pub(crate) use shell::*;
pub(crate) use signal_socket::SignalSocket;
