//! A SQLite VFS that locks the database and its `-shm` with open file description (OFD) locks.
//!
//! SQLite's own VFS uses POSIX locks, which belong to the process. Closing any descriptor of a file drops them, and they
//! do not exclude a second copy of SQLite in the process. OFD locks belong to one descriptor, and conflict with POSIX
//! locks of any process. This VFS locks the same bytes as SQLite's, so the two can share a database.
//!
//! It is not the default VFS, so other connections of the program do not use it. The WAL and journals carry no locks, and
//! are left to the default VFS.
#![expect(unsafe_code, reason = "a VFS is a table of C callbacks, which rusqlite does not wrap")]

mod database;
mod descriptor;
mod location;
mod shm;

use std::ffi::{CStr, OsStr, c_char, c_int, c_void};
use std::io::ErrorKind;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::LazyLock;
use std::sync::atomic::{Ordering, fence};
use std::{ptr, slice};

use rusqlite::ffi::{self, sqlite3_file, sqlite3_vfs};

use self::database::Database;
pub(crate) use self::descriptor::{close_in_forked_children, forget_descriptors};
pub(crate) use self::location::LocationLock;

const NAME: &CStr = c"leasehold";
const BASE: &CStr = c"unix";

/// The error is a SQLite result code.
type Status<T = ()> = Result<T, c_int>;

/// Returns the name of the VFS to open a store with. That is SQLite's own if the kernel has no OFD locks.
pub(crate) fn name() -> &'static str {
    static REGISTERED: LazyLock<bool> = LazyLock::new(|| descriptor::has_ofd_locks() && register());
    if *REGISTERED { NAME } else { BASE }.to_str().unwrap_or_default()
}

/// Returns whether a forked child can open a database that was open, and idle, at the fork.
pub(crate) fn survives_fork() -> bool {
    name().as_bytes() == NAME.to_bytes()
}

fn register() -> bool {
    // SAFETY: SQLite's built-in VFS is static, and the new one is leaked. The copied methods get the `pAppData` they expect.
    unsafe {
        let Some(base) = ffi::sqlite3_vfs_find(BASE.as_ptr()).as_ref() else { return false };
        let vfs = sqlite3_vfs {
            szOsFile: base.szOsFile.max(size_of::<Handle>() as c_int),
            pNext: ptr::null_mut(),
            zName: NAME.as_ptr(),
            xOpen: Some(open),
            ..*base
        };
        ffi::sqlite3_vfs_register(Box::into_raw(Box::new(vfs)), 0) == ffi::SQLITE_OK
    }
}

/// What `open` writes to the memory that SQLite provides for a file.
#[repr(C)]
struct Handle {
    base: sqlite3_file,
    database: *mut Database,
}

static METHODS: ffi::sqlite3_io_methods = ffi::sqlite3_io_methods {
    iVersion: 2,
    xClose: Some(close),
    xRead: Some(read),
    xWrite: Some(write),
    xTruncate: Some(truncate),
    xSync: Some(sync),
    xFileSize: Some(file_size),
    xLock: Some(lock),
    xUnlock: Some(unlock),
    xCheckReservedLock: Some(check_reserved_lock),
    xFileControl: Some(file_control),
    xSectorSize: Some(sector_size),
    xDeviceCharacteristics: Some(device_characteristics),
    xShmMap: Some(shm_map),
    xShmLock: Some(shm_lock),
    xShmBarrier: Some(shm_barrier),
    xShmUnmap: Some(shm_unmap),
    xFetch: None,
    xUnfetch: None,
};

/// Runs `work` on the database behind `file`, and returns a result code.
///
/// # Safety
///
/// `file` must be open with `METHODS`, and used by no other thread. SQLite guarantees both to those methods.
unsafe fn with(file: *mut sqlite3_file, work: impl FnOnce(&mut Database) -> Status) -> c_int {
    // SAFETY: `open` wrote a `Handle` there, which owns the database until `close`.
    work(unsafe { &mut *(*file.cast::<Handle>()).database }).err().unwrap_or(ffi::SQLITE_OK)
}

unsafe extern "C" fn open(
    _vfs: *mut sqlite3_vfs,
    name: *const c_char,
    file: *mut sqlite3_file,
    flags: c_int,
    out_flags: *mut c_int,
) -> c_int {
    // SAFETY: `file` has `szOsFile` bytes, enough for either VFS. `name` is a C string or null, and `out_flags` may be null.
    unsafe {
        (*file).pMethods = ptr::null();
        if flags & ffi::SQLITE_OPEN_MAIN_DB == 0 || name.is_null() {
            let base = ffi::sqlite3_vfs_find(BASE.as_ptr());
            let open = base.as_ref().and_then(|base| base.xOpen);
            return open.map_or(ffi::SQLITE_CANTOPEN, |open| open(base, name, file, flags, out_flags));
        }
        let path = Path::new(OsStr::from_bytes(CStr::from_ptr(name).to_bytes()));
        // A file that cannot be written is opened read-only, as SQLite expects.
        let read_only = flags & !ffi::SQLITE_OPEN_READWRITE | ffi::SQLITE_OPEN_READONLY;
        let opened = [flags, read_only].into_iter().find_map(|flags| {
            Some((Database::open(path, flags & ffi::SQLITE_OPEN_READWRITE != 0).ok()?, flags))
        });
        let Some((database, flags)) = opened else { return ffi::SQLITE_CANTOPEN };
        if !out_flags.is_null() {
            out_flags.write(flags);
        }
        let database = Box::into_raw(Box::new(database));
        file.cast::<Handle>().write(Handle { base: sqlite3_file { pMethods: &METHODS }, database });
    }
    ffi::SQLITE_OK
}

unsafe extern "C" fn close(file: *mut sqlite3_file) -> c_int {
    // SAFETY: `open` made the box, and SQLite closes a file once.
    drop(unsafe { Box::from_raw((*file.cast::<Handle>()).database) });
    ffi::SQLITE_OK
}

unsafe extern "C" fn read(file: *mut sqlite3_file, buffer: *mut c_void, length: c_int, offset: i64) -> c_int {
    // SAFETY: see `with`. The buffer has `length` bytes. Zeroing initializes them, and a short read requires it.
    unsafe {
        buffer.cast::<u8>().write_bytes(0, length as usize);
        let buffer = slice::from_raw_parts_mut(buffer.cast(), length as usize);
        with(file, |database| database.read(buffer, offset as u64))
    }
}

unsafe extern "C" fn write(
    file: *mut sqlite3_file,
    bytes: *const c_void,
    length: c_int,
    offset: i64,
) -> c_int {
    let code = |error: std::io::Error| match error.kind() {
        ErrorKind::StorageFull | ErrorKind::WriteZero => ffi::SQLITE_FULL,
        _ => ffi::SQLITE_IOERR_WRITE,
    };
    // SAFETY: see `with`. There are `length` bytes.
    unsafe {
        let bytes = slice::from_raw_parts(bytes.cast(), length as usize);
        with(file, |database| database.file().write_all_at(bytes, offset as u64).map_err(code))
    }
}

unsafe extern "C" fn truncate(file: *mut sqlite3_file, size: i64) -> c_int {
    // SAFETY: see `with`.
    unsafe { with(file, |database| database.file().set_len(size as u64).or(Err(ffi::SQLITE_IOERR_TRUNCATE))) }
}

unsafe extern "C" fn sync(file: *mut sqlite3_file, _flags: c_int) -> c_int {
    // SAFETY: see `with`.
    unsafe { with(file, |database| database.file().sync_all().or(Err(ffi::SQLITE_IOERR_FSYNC))) }
}

unsafe extern "C" fn file_size(file: *mut sqlite3_file, out: *mut i64) -> c_int {
    // SAFETY: see `with`. `out` is writable.
    unsafe {
        with(file, |database| {
            out.write(database.file().metadata().or(Err(ffi::SQLITE_IOERR_FSTAT))?.len() as i64);
            Ok(())
        })
    }
}

unsafe extern "C" fn lock(file: *mut sqlite3_file, level: c_int) -> c_int {
    // SAFETY: see `with`.
    unsafe { with(file, |database| database.lock(level)) }
}

unsafe extern "C" fn unlock(file: *mut sqlite3_file, level: c_int) -> c_int {
    // SAFETY: see `with`.
    unsafe { with(file, |database| database.unlock(level)) }
}

unsafe extern "C" fn check_reserved_lock(file: *mut sqlite3_file, out: *mut c_int) -> c_int {
    // SAFETY: see `with`. `out` is writable.
    unsafe { with(file, |database| database.is_reserved().map(|reserved| out.write(reserved.into()))) }
}

extern "C" fn file_control(_file: *mut sqlite3_file, _operation: c_int, _argument: *mut c_void) -> c_int {
    ffi::SQLITE_NOTFOUND
}

// These two return the defaults of SQLite's own VFS, because they affect the layout of the WAL.

extern "C" fn sector_size(_file: *mut sqlite3_file) -> c_int {
    4096
}

extern "C" fn device_characteristics(_file: *mut sqlite3_file) -> c_int {
    ffi::SQLITE_IOCAP_POWERSAFE_OVERWRITE
}

unsafe extern "C" fn shm_map(
    file: *mut sqlite3_file,
    index: c_int,
    size: c_int,
    extend: c_int,
    out: *mut *mut c_void,
) -> c_int {
    // SAFETY: see `with`. `out` is writable.
    unsafe {
        out.write(ptr::null_mut());
        with(file, |database| {
            out.write(database.shm()?.region(index as usize, size as usize, extend != 0)?);
            Ok(())
        })
    }
}

unsafe extern "C" fn shm_lock(file: *mut sqlite3_file, first: c_int, count: c_int, flags: c_int) -> c_int {
    // SAFETY: see `with`.
    unsafe { with(file, |database| database.shm()?.lock(first, count, flags)) }
}

extern "C" fn shm_barrier(_file: *mut sqlite3_file) {
    fence(Ordering::SeqCst);
}

unsafe extern "C" fn shm_unmap(file: *mut sqlite3_file, delete: c_int) -> c_int {
    // SAFETY: see `with`.
    unsafe {
        with(file, |database| {
            database.close_shm(delete != 0);
            Ok(())
        })
    }
}

#[cfg(test)]
mod tests;
