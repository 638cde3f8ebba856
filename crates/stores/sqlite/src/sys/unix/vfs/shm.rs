//! The `-shm` file of one connection: the shared index of the WAL, and the locks of its readers and writer.

use std::ffi::{c_int, c_void};
use std::fs::{File, Permissions};
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt, fchown};
use std::path::Path;
use std::ptr;

use rusqlite::ffi;

use crate::sys::unix::vfs::Status;
use crate::sys::unix::vfs::descriptor::{Access, Bytes, Descriptor, Lock, Mapping, page_size};

/// The first of the eight lock bytes in SQLite's WAL-index format.
const FIRST_LOCK: c_int = 120;
/// Every connection holds a shared lock on this byte. A connection that finds it unlocked resets the file.
pub(super) const IN_USE: Bytes = Bytes { start: FIRST_LOCK + ffi::SQLITE_SHM_NLOCK, count: 1 };
/// The smallest unit in which file systems allocate space for a mapping.
const BLOCK: usize = 4096;

pub(super) struct Shm {
    mappings: Vec<Mapping>,
    descriptor: Descriptor,
}

impl Shm {
    /// Opens the file, or creates it with the permissions of `database`.
    pub(super) fn open(path: &Path, database: &File) -> Status<Self> {
        let like = database.metadata().or(Err(ffi::SQLITE_IOERR_FSTAT))?;
        let mode = like.mode() & 0o777;
        let descriptor = Descriptor::open(path, Access::Create(mode)).or(Err(ffi::SQLITE_CANTOPEN))?;
        let file = descriptor.file();
        // Neither the umask nor a visit by root may lock out the database's users. Only the owner can prevent that.
        if file.metadata().is_ok_and(|found| found.len() == 0) {
            let _ = file.set_permissions(Permissions::from_mode(mode));
        }
        if rustix::process::geteuid().is_root() {
            let _ = fchown(file, Some(like.uid()), Some(like.gid()));
        }
        match descriptor.held_by_others(IN_USE)? {
            Lock::None => {
                descriptor.set(Lock::Exclusive, IN_USE)?;
                file.set_len(0).or(Err(ffi::SQLITE_IOERR_SHMOPEN))?;
            }
            Lock::Shared => {}
            // That connection may die before it has reset the file, so start again.
            Lock::Exclusive => return Err(ffi::SQLITE_BUSY),
        }
        descriptor.set(Lock::Shared, IN_USE)?;
        Ok(Self { mappings: Vec::new(), descriptor })
    }

    /// Returns the address of a region, or null if the file ends before it and `extend` is false. SQLite always passes the
    /// same `size`, a power of two.
    pub(super) fn region(&mut self, index: usize, size: usize, extend: bool) -> Status<*mut c_void> {
        // A mapping covers whole pages, which may hold several regions.
        let length = size.max(page_size());
        let wanted = index * size / length;
        let offset = index * size % length;
        while self.mappings.len() <= wanted {
            let file = self.descriptor.file();
            let start = self.mappings.len() * length;
            let present = file.metadata().or(Err(ffi::SQLITE_IOERR_SHMSIZE))?.len() as usize;
            if present < start + length && !extend {
                return Ok(ptr::null_mut());
            }
            // Allocate each block now. On a full disk, writing to a hole through the mapping raises SIGBUS.
            for block in present / BLOCK..(start + length) / BLOCK {
                let last_byte = (block + 1) * BLOCK - 1;
                file.write_all_at(&[0], last_byte as u64).or(Err(ffi::SQLITE_IOERR_SHMSIZE))?;
            }
            self.mappings.push(self.descriptor.map(start, length).or(Err(ffi::SQLITE_IOERR_SHMMAP))?);
        }
        Ok(self.mappings[wanted].address().wrapping_byte_add(offset))
    }

    /// Takes or releases `count` of the eight locks.
    pub(super) fn lock(&self, first: c_int, count: c_int, flags: c_int) -> Status {
        let lock = match flags {
            _ if flags & ffi::SQLITE_SHM_UNLOCK != 0 => Lock::None,
            _ if flags & ffi::SQLITE_SHM_SHARED != 0 => Lock::Shared,
            _ => Lock::Exclusive,
        };
        self.descriptor.set(lock, Bytes { start: FIRST_LOCK + first, count })
    }
}
