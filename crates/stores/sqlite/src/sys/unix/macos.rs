//! What identifies a Mac: its boot, its hardware and its file systems.
#![expect(unsafe_code, reason = "std and rustix have no sysctl, gethostuuid or minherit")]

use std::ffi::{CStr, c_void};
use std::path::Path;
use std::{io, ptr};

pub(super) use libc::{F_OFD_GETLK, F_OFD_SETLK};

pub(crate) const BOOT_ID_SOURCE: &str = "kern.bootsessionuuid";

pub(crate) fn boot_id() -> io::Result<String> {
    let name = c"kern.bootsessionuuid";
    let mut bytes = [0_u8; 64];
    let mut length = bytes.len();
    // SAFETY: the name is a C string, and the buffer has `length` bytes.
    let status = unsafe {
        libc::sysctlbyname(name.as_ptr(), bytes.as_mut_ptr().cast(), &raw mut length, ptr::null_mut(), 0)
    };
    if status != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(CStr::from_bytes_until_nul(&bytes).map_err(io::Error::other)?.to_string_lossy().into_owned())
}

pub(crate) fn machine_id() -> Option<String> {
    let mut id = [0_u8; 16];
    let wait = libc::timespec { tv_sec: 1, tv_nsec: 0 };
    // SAFETY: a UUID has 16 bytes.
    let status = unsafe { libc::gethostuuid(id.as_mut_ptr(), &raw const wait) };
    (status == 0).then(|| format!("{:032x}", u128::from_be_bytes(id)))
}

/// All processes have the same clock.
pub(crate) fn clock_offset() -> io::Result<Option<i64>> {
    Ok(Some(0))
}

/// Returns the name of the file system if other kernels may share it.
pub(crate) fn shared_file_system(directory: &Path) -> io::Result<Option<String>> {
    let found = rustix::fs::statfs(directory)?;
    let name = found.f_fstypename.iter().take_while(|byte| **byte != 0);
    let name: String = name.map(|byte| char::from(*byte as u8).to_ascii_lowercase()).collect();
    // These two can call themselves local.
    let is_virtual = name.contains("fuse") || name.contains("virtio");
    Ok((found.f_flags & libc::MNT_LOCAL as u32 == 0 || is_virtual).then_some(name))
}

/// Only directories can be mounted.
pub(crate) fn is_mount_point(_path: &Path) -> bool {
    false
}

/// Leaves a mapping out of forked children.
///
/// # Safety
///
/// The range must be a whole mapping that no child uses.
pub(super) unsafe fn keep_from_children(address: *mut c_void, length: usize) {
    // SAFETY: see above.
    unsafe { libc::minherit(address, length, libc::VM_INHERIT_NONE) };
}
