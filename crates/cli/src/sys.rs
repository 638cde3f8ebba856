//! Wrappers for Linux system calls and `/proc`.

pub(crate) mod fd_passing;
pub(crate) mod ffi;
pub(crate) mod procfs;
pub(crate) mod signals;
pub(crate) mod timer;
pub(crate) mod timerfd;
