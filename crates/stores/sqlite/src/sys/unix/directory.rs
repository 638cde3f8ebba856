//! The run directory, and the liveness files in it.
//!
//! A client is alive while its file has an `flock`. That belongs to the open file description, so it lasts as long as the
//! client or any process that inherited the descriptor, and the kernel drops it however they exit. On Linux the file is
//! a FIFO, because all of its readers get a hang-up when the last writer closes. macOS cannot lock a FIFO.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, FlockOperation, Gid, Mode, OFlags};
use rustix::io::Errno;

use super::files::{CREATE_NEW, PRIVATE, SHARED, id_of};
use crate::sys::{FileId, Sharing, Status};

/// The lowest number for an inheritable liveness descriptor, clear of the low numbers that child programs
/// use.
const MIN_INHERITED_FD: i32 = 60;
const EXISTING: OFlags = OFlags::NONBLOCK.union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);

#[derive(Debug)]
pub(crate) struct Directory {
    pub(super) fd: OwnedFd,
    pub(super) path: PathBuf,
    group: Option<Gid>,
}

impl Directory {
    /// Opens the directory, creating it if needed.
    pub(crate) fn open(path: &Path, sharing: Sharing) -> io::Result<Self> {
        let created = match rustix::fs::mkdir(path, Mode::RWXU) {
            Err(Errno::EXIST) => false,
            made => made.map(|()| true)?,
        };
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let fd = rustix::fs::open(path, flags, Mode::empty())?;
        let group = sharing.map(Gid::from_raw);
        if created && group.is_some() {
            rustix::fs::fchown(&fd, None, group)?;
            rustix::fs::fchmod(&fd, Mode::RWXU | Mode::RWXG)?;
        }
        Ok(Self { fd, path: path.to_owned(), group })
    }

    /// Returns what the descriptor refers to. That changes if the program closes it.
    pub(crate) fn identity(&self) -> Option<FileId> {
        rustix::fs::fstat(&self.fd).ok().as_ref().map(id_of)
    }

    /// Creates a liveness file. It is locked before it gets its final name.
    pub(crate) fn create_life(&self, name: &str) -> io::Result<OwnedFd> {
        let temporary = Path::new(name).with_extension("new").display().to_string();
        self.create_node(&temporary)?;
        let locked = (|| {
            self.set_permissions(&temporary)?;
            // POSIX leaves opening a FIFO read-write undefined, but Linux allows it.
            let lock = rustix::fs::openat(&self.fd, &temporary, OFlags::RDWR | EXISTING, Mode::empty())?;
            rustix::fs::flock(&lock, FlockOperation::NonBlockingLockExclusive)?;
            rustix::fs::renameat(&self.fd, &temporary, &self.fd, name)?;
            Ok(lock)
        })();
        locked.inspect_err(|_| drop(self.remove(&temporary)))
    }

    #[cfg(all(target_os = "linux", not(leasehold_portable)))]
    fn create_node(&self, name: &str) -> rustix::io::Result<()> {
        rustix::fs::mknodat(&self.fd, name, rustix::fs::FileType::Fifo, PRIVATE, 0)
    }

    #[cfg(not(all(target_os = "linux", not(leasehold_portable))))]
    fn create_node(&self, name: &str) -> rustix::io::Result<()> {
        rustix::fs::openat(&self.fd, name, CREATE_NEW, PRIVATE).map(drop)
    }

    /// Opens another client's liveness file, of either kind.
    pub(crate) fn probe(&self, name: &str) -> io::Result<Probe> {
        Ok(Probe(rustix::fs::openat(&self.fd, name, OFlags::RDONLY | EXISTING, Mode::empty())?))
    }

    /// Sets the group and mode of a new file in this directory. The umask may have left a socket too permissive.
    pub(super) fn set_permissions(&self, name: &str) -> io::Result<()> {
        if self.group.is_some() {
            rustix::fs::chownat(&self.fd, name, None, self.group, AtFlags::SYMLINK_NOFOLLOW)?;
        }
        let mode = if self.group.is_some() { SHARED } else { PRIVATE };
        Ok(rustix::fs::chmodat(&self.fd, name, mode, AtFlags::empty())?)
    }

    /// Creates a file that takes up `size` bytes of the disk, unless it exists.
    pub(crate) fn reserve(&self, name: &str, size: usize) -> io::Result<()> {
        let Ok(fd) = rustix::fs::openat(&self.fd, name, CREATE_NEW, PRIVATE) else { return Ok(()) };
        self.set_permissions(name)?;
        allocate(fd.into(), size)
    }

    pub(crate) fn remove(&self, name: &str) -> io::Result<()> {
        Ok(rustix::fs::unlinkat(&self.fd, name, AtFlags::empty())?)
    }

    pub(crate) fn names(&self) -> io::Result<Vec<String>> {
        let entries = rustix::fs::Dir::read_from(&self.fd)?.flatten();
        Ok(entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect())
    }

    /// Waits for the directory's lock. Dropping the file releases it.
    pub(crate) fn lock(&self) -> io::Result<File> {
        let directory = File::open(&self.path)?;
        directory.lock()?;
        Ok(directory)
    }
}

#[cfg(all(target_os = "linux", not(leasehold_portable)))]
fn allocate(file: File, size: usize) -> io::Result<()> {
    Ok(rustix::fs::fallocate(file, rustix::fs::FallocateFlags::empty(), 0, size as u64)?)
}

#[cfg(not(all(target_os = "linux", not(leasehold_portable))))]
fn allocate(mut file: File, size: usize) -> io::Result<()> {
    io::Write::write_all(&mut file, &vec![0; size])
}

/// Another client's liveness file.
#[derive(Debug)]
pub(crate) struct Probe(pub(super) OwnedFd);

impl Probe {
    pub(crate) fn status(&self) -> Status {
        // Only a free lock proves death.
        if rustix::fs::flock(&self.0, FlockOperation::NonBlockingLockShared).is_err() {
            return Status::Alive;
        }
        let _ = rustix::fs::flock(&self.0, FlockOperation::Unlock);
        Status::Dead
    }
}

/// Returns a copy of a liveness descriptor for a child process.
pub(crate) fn duplicate(life: &OwnedFd) -> io::Result<OwnedFd> {
    Ok(rustix::io::fcntl_dupfd_cloexec(life, MIN_INHERITED_FD)?)
}
