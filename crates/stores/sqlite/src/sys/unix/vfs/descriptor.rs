//! Descriptors that carry OFD locks, and the rules for closing and inheriting them.
//!
//! Closing a descriptor drops the POSIX locks that another copy of SQLite in this process has on the file. So an unused
//! descriptor stays open, for the next connection, for as long as anyone has a lock on its file.
//!
//! An OFD lock lasts until the last copy of its descriptor and the last mapping made from it are gone. So a forked child
//! keeps neither, or the locks of a killed parent would outlive it.

use std::ffi::{c_int, c_short, c_void};
use std::fs::{File, OpenOptions};
use std::mem::{self, ManuallyDrop};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::{io, ptr};

use leasehold_core::poison::IgnorePoison as _;
use rusqlite::ffi;

use crate::sys::unix::vfs::Status;
use crate::sys::unix::{F_OFD_GETLK, F_OFD_SETLK, keep_from_children};

/// A range of bytes to lock.
#[derive(Clone, Copy)]
pub(super) struct Bytes {
    pub(super) start: c_int,
    pub(super) count: c_int,
}

impl Bytes {
    pub(super) const ALL: Self = Self { start: 0, count: 0 };
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Lock {
    None,
    Shared,
    Exclusive,
}

impl Lock {
    /// The type of the constants differs between platforms.
    fn code(self) -> c_short {
        (match self {
            Self::None => libc::F_UNLCK,
            Self::Shared => libc::F_RDLCK,
            Self::Exclusive => libc::F_WRLCK,
        }) as c_short
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    Read,
    Write,
    /// Write, and create a missing file with this mode.
    Create(u32),
}

/// What an unused descriptor must match to be used again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Key {
    device: u64,
    inode: u64,
    writable: bool,
}

/// The descriptors of one process.
struct Pool {
    pid: u32,
    used: Vec<RawFd>,
    unused: Vec<(Key, File)>,
}

static POOL: Mutex<Pool> = Mutex::new(Pool { pid: 0, used: Vec::new(), unused: Vec::new() });

fn pool() -> MutexGuard<'static, Pool> {
    let mut pool = POOL.lock().ignore_poison();
    let pid = std::process::id();
    if pool.pid != pid {
        // After a fork that ran no handlers, these would share their locks with the parent.
        mem::forget(mem::replace(&mut *pool, Pool { pid, used: Vec::new(), unused: Vec::new() }));
    }
    pool
}

/// Forgets the descriptors, which the program has closed.
pub(crate) fn forget_descriptors() {
    let mut pool = pool();
    pool.used.clear();
    mem::forget(mem::take(&mut pool.unused));
}

/// Makes forked children close the descriptors. This may wait for a fork in another thread, so do not call it while
/// holding one off.
pub(crate) fn close_in_forked_children() {
    static REGISTERED: AtomicBool = AtomicBool::new(false);
    extern "C" fn child() {
        // If another thread had the pool at the fork, it is inconsistent, and the descriptors stay open until `exec`.
        let Ok(mut pool) = POOL.try_lock() else { return };
        pool.unused.clear();
        for fd in pool.used.drain(..) {
            // SAFETY: its owner is a thread that was opening or serving a store, and does not exist in the child.
            unsafe { libc::close(fd) };
        }
    }
    // Not a `Once`, which a fork could leave running forever. Registering twice is harmless.
    // SAFETY: the handler does not block, allocate or unwind.
    if !REGISTERED.load(Ordering::Acquire) && unsafe { libc::pthread_atfork(None, None, Some(child)) } == 0 {
        REGISTERED.store(true, Ordering::Release);
    }
}

/// Returns false if the kernel rejects OFD locks, as Linux before 3.15 and some emulators do.
pub(super) fn has_ofd_locks() -> bool {
    let probe = File::open("/").and_then(|root| fcntl(&root, F_OFD_GETLK, Lock::Shared, Bytes::ALL));
    !probe
        .is_err_and(|error| matches!(error.raw_os_error(), Some(libc::EINVAL | libc::ENOTTY | libc::ENOTSUP)))
}

/// Runs a lock command, and returns the kind of lock that the kernel left in the request.
fn fcntl(file: &File, command: c_int, lock: Lock, bytes: Bytes) -> io::Result<Lock> {
    // SAFETY: the structure holds only integers. Its fields differ between platforms.
    let mut request: libc::flock = unsafe { mem::zeroed() };
    request.l_type = lock.code();
    request.l_whence = libc::SEEK_SET as c_short;
    request.l_start = libc::off_t::from(bytes.start);
    request.l_len = libc::off_t::from(bytes.count);
    // SAFETY: the descriptor is open, and the lock commands take a pointer to a `flock`.
    if unsafe { libc::fcntl(file.as_raw_fd(), command, &raw mut request) } != 0 {
        return Err(io::Error::last_os_error());
    }
    let found = [Lock::None, Lock::Shared].into_iter().find(|lock| lock.code() == request.l_type);
    Ok(found.unwrap_or(Lock::Exclusive))
}

/// An open file whose locks are its own. Dropping it releases them.
#[derive(Debug)]
pub(super) struct Descriptor {
    key: Key,
    file: ManuallyDrop<File>,
}

impl Descriptor {
    pub(super) fn open(path: &Path, access: Access) -> io::Result<Self> {
        let writable = access != Access::Read;
        let key_of = |found: std::fs::Metadata| Key { device: found.dev(), inode: found.ino(), writable };
        let mut pool = pool();
        let wanted = path.symlink_metadata().ok().map(key_of);
        let (key, file) = match pool.unused.iter().position(|(key, _)| Some(*key) == wanted) {
            Some(index) => pool.unused.swap_remove(index),
            None => {
                let mut options = OpenOptions::new();
                options.read(true).write(writable).custom_flags(libc::O_NOFOLLOW);
                if let Access::Create(mode) = access {
                    options.create(true).mode(mode);
                }
                let mut file = options.open(path)?;
                // If the program has closed a standard stream, stray output must not end up in the file.
                if file.as_raw_fd() <= libc::STDERR_FILENO {
                    file = rustix::io::fcntl_dupfd_cloexec(&file, libc::STDERR_FILENO + 1)?.into();
                }
                (key_of(file.metadata()?), file)
            }
        };
        pool.used.push(file.as_raw_fd());
        Ok(Self { key, file: ManuallyDrop::new(file) })
    }

    pub(super) fn file(&self) -> &File {
        &self.file
    }

    /// Changes the lock on `bytes` without waiting.
    pub(super) fn set(&self, lock: Lock, bytes: Bytes) -> Status {
        match fcntl(&self.file, F_OFD_SETLK, lock, bytes).map_err(|error| error.raw_os_error()) {
            Ok(_) => Ok(()),
            Err(Some(libc::EAGAIN | libc::EACCES | libc::EINTR | libc::ENOLCK)) => Err(ffi::SQLITE_BUSY),
            Err(_) => Err(ffi::SQLITE_IOERR_LOCK),
        }
    }

    /// Returns the kind of a lock that anyone else has on `bytes`.
    pub(super) fn held_by_others(&self, bytes: Bytes) -> Status<Lock> {
        fcntl(&self.file, F_OFD_GETLK, Lock::Exclusive, bytes).or(Err(ffi::SQLITE_IOERR_LOCK))
    }

    /// Maps a part of the file as shared memory.
    pub(super) fn map(&self, start: usize, length: usize) -> io::Result<Mapping> {
        let fd = self.file.as_raw_fd();
        let protection = libc::PROT_READ | libc::PROT_WRITE;
        // SAFETY: the kernel picks an unused address, and only SQLite accesses the memory.
        let address = unsafe {
            libc::mmap(ptr::null_mut(), length, protection, libc::MAP_SHARED, fd, start as libc::off_t)
        };
        if address == libc::MAP_FAILED {
            return Err(io::Error::last_os_error());
        }
        // SAFETY: a child has no thread that uses the mapping. If this fails, the child merely inherits it.
        unsafe { keep_from_children(address, length) };
        Ok(Mapping { address, length })
    }
}

impl Drop for Descriptor {
    fn drop(&mut self) {
        let unlocked = self.set(Lock::None, Bytes::ALL).is_ok();
        let mut pool = pool();
        // SAFETY: the field is not used again.
        let file = unsafe { ManuallyDrop::take(&mut self.file) };
        pool.used.retain(|fd| *fd != file.as_raw_fd());
        pool.unused.extend(unlocked.then_some((self.key, file)));
        pool.unused.retain(|(_, file)| {
            let lock = fcntl(file, F_OFD_GETLK, Lock::Exclusive, Bytes::ALL);
            lock.is_ok_and(|lock| lock != Lock::None) && file.metadata().is_ok_and(|found| found.nlink() > 0)
        });
    }
}

pub(super) fn page_size() -> usize {
    // SAFETY: this only reads a constant of the system.
    unsafe { libc::sysconf(libc::_SC_PAGESIZE) as usize }
}

/// Shared memory, which is unmapped when this is dropped.
pub(super) struct Mapping {
    address: *mut c_void,
    length: usize,
}

impl Mapping {
    pub(super) fn address(&self) -> *mut c_void {
        self.address
    }
}

impl Drop for Mapping {
    fn drop(&mut self) {
        // SAFETY: this is a whole mapping, and SQLite has asked to unmap it or has closed the file.
        unsafe { libc::munmap(self.address, self.length) };
    }
}
