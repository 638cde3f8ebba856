//! What differs between operating systems: how an event loop is woken, and the hooks for a fork and for the exit.
//!
//! A `Bell` is a descriptor, or on Windows a socket, that is readable from `ring` until `clear`. Neither call blocks.
//! `ring` fails only if the bell is full, and then it is readable.

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

#[cfg(unix)]
pub(crate) use self::unix::{Bell, register_hooks};
#[cfg(windows)]
pub(crate) use self::windows::{Bell, register_hooks};
