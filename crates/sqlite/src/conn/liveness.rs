//! Client liveness: each client keeps a FIFO open and locked for as long as it runs.
//!
//! The `flock` decides whether a client is alive. It belongs to the open file description, so it lasts as
//! long as the client or any process that inherited the descriptor, and the kernel drops it however they
//! exit. A FIFO is used instead of a plain file because all of its readers get a hang-up when the last writer
//! closes.

use std::cell::RefCell;
use std::collections::{HashMap, HashSet};
use std::ffi::OsString;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use leasehold_core::{BootTime, LockDelay, Queue, QueueEntry};
use rustix::fs::{AtFlags, FlockOperation, Gid, Mode, OFlags};
use rustix::io::Errno;

use crate::config::with_suffix;
use crate::error::{Failure, Result};
use crate::schema::random_id;

/// How far each sweep extends an expired anchored lease whose client is still alive.
pub(crate) const ANCHOR_EXTENSION: Duration = Duration::from_secs(2);
/// The lowest number for an inheritable liveness descriptor, clear of the low numbers that child programs
/// use.
const MIN_INHERITED_FD: i32 = 60;
/// Maximum number of other clients' FIFOs to keep open. Checking an uncached one costs three more system
/// calls.
const MAX_CACHED_FIFOS: usize = 64;

/// A file that reserves disk space, so that locks can be released on a full disk.
const RESERVE_FILE: &str = "reserve";
const RESERVE_SIZE: u64 = 256 << 10;

/// The group that shares the files, if any.
pub(crate) type Sharing = Option<Gid>;

/// The `<file>-run` directory, which holds the liveness FIFOs and notification sockets.
#[derive(Debug)]
pub(crate) struct RunDir {
    fd: OwnedFd,
    path: PathBuf,
    sharing: Sharing,
}

impl RunDir {
    /// Opens the run directory of `file`, creating it if needed.
    pub(crate) fn open(file: &Path, sharing: Sharing) -> Result<Self> {
        let path = with_suffix(file, "-run");
        let failure = |error| Failure::io(format_args!("cannot use {}", path.display()), error);
        let created = match rustix::fs::mkdir(&path, Mode::RWXU) {
            Ok(()) => true,
            Err(Errno::EXIST) => false,
            Err(error) => return Err(failure(error)),
        };
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let fd = rustix::fs::open(&path, flags, Mode::empty()).map_err(failure)?;
        if created && let Some(group) = sharing {
            rustix::fs::fchown(&fd, None, Some(group)).map_err(failure)?;
            rustix::fs::fchmod(&fd, Mode::RWXU | Mode::RWXG).map_err(failure)?;
        }
        Ok(Self { fd, path, sharing })
    }

    pub(crate) fn as_fd(&self) -> &OwnedFd {
        &self.fd
    }

    /// Returns the path of a socket in this directory. Socket addresses are limited to 108 bytes, so a long
    /// path goes through `/proc/self/fd`.
    fn socket_path(&self, file: &str) -> PathBuf {
        let path = self.path.join(file);
        if cfg!(target_os = "linux") && path.as_os_str().len() >= 100 {
            return format!("/proc/self/fd/{}/{file}", self.fd.as_raw_fd()).into();
        }
        path
    }

    /// Creates this client's FIFO and socket. The FIFO is locked before it gets its final name.
    fn register(&self) -> Result<Registration> {
        let id = random_id()?;
        let failure = |error| Failure::io(format_args!("cannot use {}", self.path.display()), error);
        let (temporary, fifo) = (format!("{id}.new"), format!("{id}.life"));
        // POSIX leaves opening a FIFO read-write undefined, but both Linux and macOS allow it.
        #[cfg(target_os = "linux")]
        rustix::fs::mknodat(&self.fd, &*temporary, rustix::fs::FileType::Fifo, Mode::RUSR | Mode::WUSR, 0)
            .map_err(failure)?;
        #[cfg(not(target_os = "linux"))]
        rustix::fs::mkfifoat(&self.fd, &*temporary, Mode::RUSR | Mode::WUSR).map_err(failure)?;
        let locked = (|| {
            self.set_permissions(&temporary)?;
            let flags = OFlags::RDWR | OFlags::NONBLOCK | OFlags::NOFOLLOW | OFlags::CLOEXEC;
            let lock = rustix::fs::openat(&self.fd, &*temporary, flags, Mode::empty())?;
            rustix::fs::flock(&lock, FlockOperation::NonBlockingLockExclusive)?;
            rustix::fs::renameat(&self.fd, &*temporary, &self.fd, &*fifo)?;
            Ok(lock)
        })();
        let lock = locked.map_err(|error| {
            let _ = rustix::fs::unlinkat(&self.fd, &*temporary, AtFlags::empty());
            failure(error)
        })?;
        let socket = self.bind(&id).map_err(|error| {
            let _ = rustix::fs::unlinkat(&self.fd, &*fifo, AtFlags::empty());
            failure(Errno::from_io_error(&error).unwrap_or(Errno::IO))
        })?;
        Ok(Registration { id: id.into(), lock, socket: Arc::new(socket) })
    }

    fn bind(&self, id: &str) -> std::io::Result<UnixDatagram> {
        let file = format!("{id}.sock");
        let socket = UnixDatagram::bind(self.socket_path(&file))?;
        socket.set_nonblocking(true)?;
        self.set_permissions(&file)?;
        Ok(socket)
    }

    /// Sets the group and mode of a new file in this directory.
    fn set_permissions(&self, file: &str) -> rustix::io::Result<()> {
        let Some(group) = self.sharing else {
            // The umask may have left a socket too permissive.
            return rustix::fs::chmodat(&self.fd, file, Mode::RUSR | Mode::WUSR, AtFlags::empty());
        };
        rustix::fs::chownat(&self.fd, file, None, Some(group), AtFlags::SYMLINK_NOFOLLOW)?;
        let mode = Mode::RUSR | Mode::WUSR | Mode::RGRP | Mode::WGRP;
        rustix::fs::chmodat(&self.fd, file, mode, AtFlags::empty())
    }

    /// Reserves disk space so that locks can be released when the disk is full.
    pub(crate) fn reserve_space(&self) {
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let Ok(fd) = rustix::fs::openat(&self.fd, RESERVE_FILE, flags, Mode::RUSR | Mode::WUSR) else {
            return;
        };
        // If there is no space now, the next cleanup tries again.
        if self.set_permissions(RESERVE_FILE).and_then(|()| allocate(&fd)).is_err() {
            self.free_reserve();
        }
    }

    /// Frees the reserved space. Returns whether there was any.
    pub(crate) fn free_reserve(&self) -> bool {
        rustix::fs::unlinkat(&self.fd, RESERVE_FILE, AtFlags::empty()).is_ok()
    }

    /// Opens a client's liveness FIFO for reading.
    pub(crate) fn watch(&self, life: &str) -> rustix::io::Result<OwnedFd> {
        let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        rustix::fs::openat(&self.fd, format!("{life}.life"), flags, Mode::empty())
    }

    /// Returns whether the client is known to be alive.
    pub(crate) fn is_alive(&self, life: &str) -> bool {
        self.watch(life).is_ok_and(|fd| !is_dead(&fd))
    }

    /// Sends a datagram to a client's socket.
    pub(crate) fn send(&self, from: &UnixDatagram, life: &str, bytes: &[u8]) -> std::io::Result<()> {
        from.send_to(bytes, self.socket_path(&format!("{life}.sock"))).map(drop)
    }

    /// Removes the FIFO and socket of a dead client.
    pub(crate) fn remove_client(&self, life: &str) {
        for suffix in ["life", "sock"] {
            // Best effort: another client may have removed it already, or may do so later.
            let _ = rustix::fs::unlinkat(&self.fd, format!("{life}.{suffix}"), AtFlags::empty());
        }
    }

    /// Scans the directory for dead clients. This is the only way to find one that died before it claimed
    /// anything.
    fn dead_clients(&self) -> Vec<Arc<str>> {
        let Ok(listing) = rustix::fs::Dir::read_from(&self.fd) else { return Vec::new() };
        let ids = listing.flatten().filter_map(|entry| {
            let name = entry.file_name().to_string_lossy();
            let life = name.strip_suffix(".life")?;
            self.watch(life).is_ok_and(|fd| is_dead(&fd)).then(|| life.into())
        });
        ids.collect()
    }

    /// Takes the lock that serializes creation of the database. Dropping the descriptor releases it.
    pub(crate) fn lock(&self) -> Result<OwnedFd> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let failure = |error| Failure::io(format_args!("cannot use {}", self.path.display()), error);
        let fd = rustix::fs::open(&self.path, flags, Mode::empty()).map_err(failure)?;
        rustix::fs::flock(&fd, FlockOperation::LockExclusive).map_err(failure)?;
        Ok(fd)
    }

    pub(crate) fn file_name(path: &Path) -> OsString {
        path.file_name().unwrap_or_default().to_owned()
    }
}

#[cfg(target_os = "linux")]
fn allocate(fd: &OwnedFd) -> rustix::io::Result<()> {
    rustix::fs::fallocate(fd, rustix::fs::FallocateFlags::empty(), 0, RESERVE_SIZE)
}

#[cfg(not(target_os = "linux"))]
fn allocate(fd: &OwnedFd) -> rustix::io::Result<()> {
    rustix::io::write(fd, &[0; RESERVE_SIZE as usize]).map(drop)
}

/// Returns whether the owner of this FIFO is dead, that is, whether its `flock` is free.
pub(crate) fn is_dead(fd: &impl AsFd) -> bool {
    if leasehold_core::fault!("sqlite_ignores_life") {
        return false;
    }
    match rustix::fs::flock(fd, FlockOperation::NonBlockingLockShared) {
        Ok(()) => {
            let _ = rustix::fs::flock(fd, FlockOperation::Unlock);
            true
        }
        // Only a free lock proves death.
        Err(_) => false,
    }
}

/// A client's liveness status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Status {
    Alive,
    Dead,
    Unknown,
}

/// This client's liveness FIFO and notification socket.
#[derive(Debug)]
struct Registration {
    id: Arc<str>,
    lock: OwnedFd,
    socket: Arc<UnixDatagram>,
}

/// This client's liveness handle, and cached state about other clients.
#[derive(Debug)]
pub(crate) struct Liveness {
    dir: Arc<RunDir>,
    mine: Option<Registration>,
    open: RefCell<HashMap<Arc<str>, OwnedFd>>,
    dead: RefCell<HashSet<Arc<str>>>,
}

impl Liveness {
    pub(crate) fn new(dir: Arc<RunDir>) -> Self {
        Self { dir, mine: None, open: RefCell::default(), dead: RefCell::default() }
    }

    pub(crate) fn dir(&self) -> &Arc<RunDir> {
        &self.dir
    }

    /// Returns this client's liveness id, creating the FIFO on first use. Read-only clients need none.
    pub(crate) fn register(&mut self) -> Result<Arc<str>> {
        let life = match self.mine.take() {
            Some(life) => life,
            None => self.dir.register()?,
        };
        Ok(self.mine.insert(life).id.clone())
    }

    /// Returns this client's liveness id, if it has one.
    pub(crate) fn id(&self) -> Option<Arc<str>> {
        self.mine.as_ref().map(|life| life.id.clone())
    }

    /// Switches to the run directory of a replacement database. Keeps the current FIFO only if that directory
    /// has it.
    pub(crate) fn move_to(&mut self, dir: Arc<RunDir>, now: BootTime) {
        self.clear_cache();
        let same = self.mine.as_ref().is_none_or(|mine| dir.is_alive(&mine.id));
        if !same {
            // Keep the old FIFO locked. Nothing was released, so users of the old file must not consider us
            // dead.
            self.unregister(Some(BootTime::from_nanos(u64::MAX)), now);
        }
        self.dir = dir;
    }

    /// Returns this client's notification socket, if it has one.
    pub(crate) fn socket(&self) -> Option<Arc<UnixDatagram>> {
        self.mine.as_ref().map(|life| life.socket.clone())
    }

    pub(crate) fn is_mine(&self, life: &str) -> bool {
        self.mine.as_ref().is_some_and(|mine| &*mine.id == life)
    }

    /// Returns whether the client is known to be dead.
    pub(crate) fn is_dead(&self, life: &Arc<str>) -> bool {
        self.status(life) == Status::Dead
    }

    /// Checks a client's liveness. A missing FIFO does not mean dead, because it may have been deleted by
    /// mistake. The TTL still ends that client's leases.
    fn status(&self, life: &Arc<str>) -> Status {
        if self.is_mine(life) {
            return Status::Alive;
        }
        let mut open = self.open.borrow_mut();
        let dead = match open.get(life) {
            Some(fd) => is_dead(fd),
            None => match self.dir.watch(life) {
                Ok(fd) => {
                    let dead = is_dead(&fd);
                    if open.len() >= MAX_CACHED_FIFOS {
                        open.clear();
                    }
                    open.insert(life.clone(), fd);
                    dead
                }
                Err(_) => return Status::Unknown,
            },
        };
        if !dead {
            return Status::Alive;
        }
        open.remove(life);
        self.dead.borrow_mut().insert(life.clone());
        Status::Dead
    }

    /// Removes expired entries and those of dead clients from a queue. An expired anchored lease is extended
    /// while its client is known to be alive.
    ///
    /// Checks only the entries whose death could unblock a waiter: the holders, and the waiters up to the
    /// first live one. The rest expire on their own. Checking them all would cost two system calls per waiter
    /// on every operation.
    ///
    /// Returns whether a death started a cooldown. Such a cooldown counts from when it is stored.
    pub(crate) fn sweep(&self, queue: &mut Queue, now: BootTime) -> bool {
        let mut found_live_waiter = false;
        let mut dead = Vec::new();
        for entry in &mut queue.members {
            let holds = entry.held.is_some();
            let (expired, anchored) = (entry.until <= now, holds && entry.anchored);
            if (expired && !anchored) || (!holds && found_live_waiter) {
                continue;
            }
            match entry.life.as_ref().map_or(Status::Unknown, |life| self.status(life)) {
                Status::Dead => dead.push(entry.id),
                // Check again when the client dies or this extension ends.
                Status::Alive if expired => entry.until = now.after(ANCHOR_EXTENSION),
                // The anchor may have been alive until now, so treat the lease as ending now.
                Status::Unknown if expired => dead.push(entry.id),
                Status::Alive | Status::Unknown => found_live_waiter |= !holds,
            }
        }
        let starts_cooldown = |entry: &QueueEntry| {
            let early = entry.until > now || entry.anchored;
            early && entry.held.is_some() && entry.aftermath != LockDelay::NONE && dead.contains(&entry.id)
        };
        let starts_cooldown = queue.members.iter().any(starts_cooldown);
        queue.sweep(now, |entry| dead.contains(&entry.id));
        starts_cooldown
    }

    /// Returns a duplicate of the liveness descriptor, creating the FIFO if needed.
    pub(crate) fn anchor(&mut self) -> Result<OwnedFd> {
        let life = match self.mine.take() {
            Some(life) => life,
            None => self.dir.register()?,
        };
        let copy = rustix::io::fcntl_dupfd_cloexec(&life.lock, MIN_INHERITED_FD);
        self.mine = Some(life);
        copy.map_err(|error| Failure::io("cannot duplicate this process's liveness descriptor", error))
    }

    /// Drains the clients found dead since the last call.
    pub(crate) fn take_dead(&self) -> Vec<Arc<str>> {
        self.dead.borrow_mut().drain().collect()
    }

    /// Scans for all dead clients, including those that no queue refers to.
    pub(crate) fn find_dead(&self) {
        self.dead.borrow_mut().extend(self.dir.dead_clients());
    }

    /// Closes the cached descriptors of other clients' FIFOs.
    pub(crate) fn clear_cache(&self) {
        self.open.borrow_mut().clear();
    }

    /// Ends this client's liveness. If `holds` gives the expiry of a lease that is still held, the FIFO stays
    /// locked until at least then, or until the process exits. Closing a store releases nothing, and the
    /// protected work may still be running.
    pub(crate) fn unregister(&mut self, holds: Option<BootTime>, now: BootTime) {
        let Some(Registration { id, lock, socket }) = self.mine.take() else { return };
        drop(socket);
        let mut kept = KEPT_OPEN.lock().unwrap_or_else(PoisonError::into_inner);
        kept.retain(|(_, until)| *until > now);
        match holds {
            Some(until) => kept.push((lock, until)),
            None => {
                self.dir.remove_client(&id);
                return;
            }
        }
        let _ = rustix::fs::unlinkat(self.dir.as_fd(), format!("{id}.sock"), AtFlags::empty());
    }
}

/// The liveness descriptors of closed stores that still hold leases.
static KEPT_OPEN: Mutex<Vec<(OwnedFd, BootTime)>> = Mutex::new(Vec::new());

/// Forgets the descriptors of closed stores, which the program has closed.
pub(crate) fn forget_descriptors() {
    std::mem::forget(std::mem::take(&mut *KEPT_OPEN.lock().unwrap_or_else(PoisonError::into_inner)));
}
