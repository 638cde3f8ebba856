//! The database file of one connection, and SQLite's lock levels on it.

use std::ffi::c_int;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use rusqlite::ffi::{self, SQLITE_LOCK_NONE, SQLITE_LOCK_PENDING, SQLITE_LOCK_RESERVED, SQLITE_LOCK_SHARED};

use crate::sys::unix::vfs::Status;
use crate::sys::unix::vfs::descriptor::{Access, Bytes, Descriptor, Lock};
use crate::sys::unix::vfs::shm::Shm;
use crate::sys::with_suffix;

// The lock-byte page of SQLite's file format.
const PENDING: Bytes = Bytes { start: 0x4000_0000, count: 1 };
const RESERVED: Bytes = Bytes { start: PENDING.start + 1, count: 1 };
pub(super) const SHARED: Bytes = Bytes { start: PENDING.start + 2, count: 510 };

pub(super) struct Database {
    /// Declared first, so that it closes while the database is still locked.
    shm: Option<Shm>,
    shm_path: PathBuf,
    descriptor: Descriptor,
    level: c_int,
}

impl Database {
    /// Opens an existing file.
    pub(super) fn open(path: &Path, writable: bool) -> io::Result<Self> {
        let descriptor = Descriptor::open(path, if writable { Access::Write } else { Access::Read })?;
        Ok(Self { shm: None, shm_path: with_suffix(path, "-shm"), descriptor, level: SQLITE_LOCK_NONE })
    }

    pub(super) fn file(&self) -> &File {
        self.descriptor.file()
    }

    /// Fills `buffer`, or as much of it as the file has.
    pub(super) fn read(&self, buffer: &mut [u8], offset: u64) -> Status {
        let mut filled = 0;
        while filled < buffer.len() {
            match self.file().read_at(&mut buffer[filled..], offset + filled as u64) {
                Ok(0) => return Err(ffi::SQLITE_IOERR_SHORT_READ),
                Ok(count) => filled += count,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(_) => return Err(ffi::SQLITE_IOERR_READ),
            }
        }
        Ok(())
    }

    /// Raises the lock to `level`. In WAL mode, a connection stays at `SHARED` while it is open. That keeps others from
    /// deleting the WAL.
    pub(super) fn lock(&mut self, level: c_int) -> Status {
        match level {
            _ if level <= self.level => return Ok(()),
            SQLITE_LOCK_SHARED => {
                self.descriptor.set(Lock::Shared, PENDING)?;
                let shared = self.descriptor.set(Lock::Shared, SHARED);
                self.descriptor.set(Lock::None, PENDING)?;
                shared?;
            }
            SQLITE_LOCK_RESERVED => self.descriptor.set(Lock::Exclusive, RESERVED)?,
            _ => {
                if self.level == SQLITE_LOCK_RESERVED {
                    // This keeps new readers out, even if the next step fails.
                    self.descriptor.set(Lock::Exclusive, PENDING)?;
                    self.level = SQLITE_LOCK_PENDING;
                }
                self.descriptor.set(Lock::Exclusive, SHARED)?;
            }
        }
        self.level = level;
        Ok(())
    }

    /// Lowers the lock to `SHARED` or `NONE`.
    pub(super) fn unlock(&mut self, level: c_int) -> Status {
        match level {
            _ if level >= self.level => return Ok(()),
            SQLITE_LOCK_SHARED => {
                self.descriptor.set(Lock::Shared, SHARED)?;
                self.descriptor
                    .set(Lock::None, Bytes { count: PENDING.count + RESERVED.count, ..PENDING })?;
            }
            _ => self.descriptor.set(Lock::None, Bytes::ALL)?,
        }
        self.level = level;
        Ok(())
    }

    /// Returns whether any connection is at `RESERVED` or above.
    pub(super) fn is_reserved(&self) -> Status<bool> {
        Ok(self.level > SQLITE_LOCK_SHARED || self.descriptor.held_by_others(RESERVED)? != Lock::None)
    }

    /// Returns the shared memory, opening it on first use.
    pub(super) fn shm(&mut self) -> Status<&mut Shm> {
        let shm = match self.shm.take() {
            Some(shm) => shm,
            None => Shm::open(&self.shm_path, self.file())?,
        };
        Ok(self.shm.insert(shm))
    }

    pub(super) fn close_shm(&mut self, delete: bool) {
        if delete && self.shm.is_some() {
            // A file that stays is reset by its next user.
            let _ = std::fs::remove_file(&self.shm_path);
        }
        self.shm = None;
    }
}
