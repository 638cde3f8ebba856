//! On other Unix systems a store cannot be opened, but a program that uses the server stores still compiles.

use std::ffi::{c_int, c_void};
use std::io;
use std::path::Path;

// Invalid commands.
pub(super) const F_OFD_GETLK: c_int = -1;
pub(super) const F_OFD_SETLK: c_int = -1;

pub(crate) const BOOT_ID_SOURCE: &str = "the boot id";

fn unsupported<T>() -> io::Result<T> {
    Err(io::Error::new(io::ErrorKind::Unsupported, "the SQLite store needs Linux, macOS or Windows"))
}

pub(crate) fn boot_id() -> io::Result<String> {
    unsupported()
}

pub(crate) fn machine_id() -> Option<String> {
    None
}

pub(crate) fn clock_offset() -> io::Result<Option<i64>> {
    unsupported()
}

pub(crate) fn shared_file_system(_directory: &Path) -> io::Result<Option<String>> {
    unsupported()
}

pub(crate) fn is_mount_point(_path: &Path) -> bool {
    false
}

#[expect(unsafe_code, reason = "it has the signature of the other systems")]
pub(super) unsafe fn keep_from_children(_address: *mut c_void, _length: usize) {}
