//! Keeps a database from being open under two paths at once.
//!
//! A hard link, or a mount of the file alone, gives it a second `-wal` and `-shm`. Clients of the two paths would share
//! nothing but the database's own file locks. So each client locks one byte of the database, which its directory and file
//! name select, and looks for locks on the bytes of other locations.

use std::ffi::c_int;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use leasehold_core::store_support::stable_hash;

use crate::sys::unix::vfs::Status;
use crate::sys::unix::vfs::database::SHARED;
use crate::sys::unix::vfs::descriptor::{Access, Bytes, Descriptor, Lock};
use crate::sys::unix::vfs::shm::IN_USE;
use crate::sys::with_suffix;

/// One byte for each location, after the bytes that SQLite locks. Clients of all versions must agree on these.
const LOCATIONS: Bytes = Bytes { start: 0x4000_1000, count: 0x3fff_0000 };

/// Shows other clients under which path this one has the database open, until it is dropped.
#[derive(Debug)]
pub(crate) struct LocationLock {
    _descriptor: Option<Descriptor>,
}

impl LocationLock {
    /// Returns `None` if the database is open under another path. That can also seem so for a moment, while another
    /// program opens or closes it.
    pub(crate) fn try_take(path: &Path) -> Option<Self> {
        // Opening the database reports why it cannot be read. Without OFD locks, nothing can be checked.
        let unchecked = Self { _descriptor: None };
        let Ok(descriptor) = Descriptor::open(path, Access::Read) else { return Some(unchecked) };
        let Some(own) = byte_of(path) else { return Some(unchecked) };
        match lock(&descriptor, own, path) {
            Ok(is_alone) => is_alone.then_some(Self { _descriptor: Some(descriptor) }),
            Err(_) => Some(unchecked),
        }
    }
}

/// Locks the byte `own`. Returns whether all who have the database open use the `-shm` of `path`.
fn lock(database: &Descriptor, own: c_int, path: &Path) -> Status<bool> {
    let is_locked =
        |descriptor: &Descriptor, bytes| descriptor.held_by_others(bytes).map(|it| it != Lock::None);
    let is_shm_in_use = || match Descriptor::open(&with_suffix(path, "-shm"), Access::Read) {
        Ok(shm) => is_locked(&shm, IN_USE),
        // Opening the database reports any other error.
        Err(error) => Ok(error.kind() != std::io::ErrorKind::NotFound),
    };
    let own_byte = Bytes { start: own, count: 1 };
    // Other programs lock no location, but every open connection locks the database and its `-shm`.
    if is_locked(database, SHARED)? && !is_locked(database, own_byte)? && !is_shm_in_use()? {
        return Ok(false);
    }
    // Lock before looking, so that at least one of two clients that start together sees the other.
    database.set(Lock::Shared, own_byte)?;
    // Each range has one spare byte, because a count of 0 would mean the rest of the file.
    let below = Bytes { start: LOCATIONS.start - 1, count: own - LOCATIONS.start + 1 };
    let above = Bytes { start: own + 1, count: LOCATIONS.start + LOCATIONS.count - own };
    // Two locations share the `-shm` if that is mounted too.
    Ok(!(is_locked(database, below)? || is_locked(database, above)?) || is_shm_in_use()?)
}

/// Returns the byte of a location. A directory has the same device and inode wherever it is mounted.
fn byte_of(path: &Path) -> Option<c_int> {
    let directory = path.parent()?.metadata().ok()?;
    Some(byte_for(directory.dev(), directory.ino(), path.file_name()?.as_encoded_bytes()))
}

fn byte_for(device: u64, inode: u64, file_name: &[u8]) -> c_int {
    let hash = stable_hash(&[&device.to_le_bytes(), &inode.to_le_bytes(), file_name].concat());
    LOCATIONS.start + (hash % LOCATIONS.count as u64) as c_int
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_of_a_location_is_stable() {
        let offset = 0x99cf_ce8f_d2d8_c042_u64 % LOCATIONS.count as u64;
        assert_eq!(byte_for(1, 2, b"locks.db"), LOCATIONS.start + offset as c_int);
    }
}
