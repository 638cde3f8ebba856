//! Everything in xtask that differs between Unix and Windows.

#[cfg(unix)]
// Shared by path: xtask must build while the other crates do not.
#[path = "../../testing/testbed/src/signals.rs"]
#[expect(unreachable_pub, reason = "it is public in the harness")]
mod signals;
#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

#[cfg(windows)]
pub(crate) use windows::*;
#[cfg(unix)]
pub(crate) use {signals::reset_for_children as reset_signals, unix::*};
