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

use crate::config::beside;
use crate::error::{Fail, Result};
use crate::schema::random_id;

/// How far each sweep extends an expired anchored lease whose client is still alive.
pub(crate) const HOLDS_ON: Duration = Duration::from_secs(2);
/// The lowest number for an inheritable liveness descriptor, clear of the low numbers that child programs
/// use.
const LOWEST_COPY: i32 = 60;
/// Maximum number of other clients' FIFOs to keep open. Checking an uncached one costs three more system
/// calls.
const MOST_OPEN: usize = 64;

/// A file that reserves disk space, so that locks can be released on a full disk.
const RESERVE: &str = "reserve";
const RESERVED: u64 = 256 << 10;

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
        let path = beside(file, "-run");
        let fail = |error| Fail::io(format_args!("cannot use {}", path.display()), error);
        let made = match rustix::fs::mkdir(&path, Mode::RWXU) {
            Ok(()) => true,
            Err(Errno::EXIST) => false,
            Err(error) => return Err(fail(error)),
        };
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let fd = rustix::fs::open(&path, flags, Mode::empty()).map_err(fail)?;
        if made && let Some(group) = sharing {
            rustix::fs::fchown(&fd, None, Some(group)).map_err(fail)?;
            rustix::fs::fchmod(&fd, Mode::RWXU | Mode::RWXG).map_err(fail)?;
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
    fn begin(&self) -> Result<Life> {
        let id = random_id()?;
        let fail = |error| Fail::io(format_args!("cannot use {}", self.path.display()), error);
        let (hidden, fifo) = (format!("{id}.new"), format!("{id}.life"));
        // POSIX leaves opening a FIFO read-write undefined, but both Linux and macOS allow it.
        #[cfg(target_os = "linux")]
        rustix::fs::mknodat(&self.fd, &*hidden, rustix::fs::FileType::Fifo, Mode::RUSR | Mode::WUSR, 0)
            .map_err(fail)?;
        #[cfg(not(target_os = "linux"))]
        rustix::fs::mkfifoat(&self.fd, &*hidden, Mode::RUSR | Mode::WUSR).map_err(fail)?;
        let begun = (|| {
            self.share(&hidden)?;
            let flags = OFlags::RDWR | OFlags::NONBLOCK | OFlags::NOFOLLOW | OFlags::CLOEXEC;
            let lock = rustix::fs::openat(&self.fd, &*hidden, flags, Mode::empty())?;
            rustix::fs::flock(&lock, FlockOperation::NonBlockingLockExclusive)?;
            rustix::fs::renameat(&self.fd, &*hidden, &self.fd, &*fifo)?;
            Ok(lock)
        })();
        let lock = begun.map_err(|error| {
            let _ = rustix::fs::unlinkat(&self.fd, &*hidden, AtFlags::empty());
            fail(error)
        })?;
        let socket = self.bind(&id).map_err(|error| {
            let _ = rustix::fs::unlinkat(&self.fd, &*fifo, AtFlags::empty());
            fail(Errno::from_io_error(&error).unwrap_or(Errno::IO))
        })?;
        Ok(Life { id: id.into(), lock, socket: Arc::new(socket) })
    }

    fn bind(&self, id: &str) -> std::io::Result<UnixDatagram> {
        let file = format!("{id}.sock");
        let socket = UnixDatagram::bind(self.socket_path(&file))?;
        socket.set_nonblocking(true)?;
        self.share(&file)?;
        Ok(socket)
    }

    /// Sets the group and mode of a new file in this directory.
    fn share(&self, file: &str) -> rustix::io::Result<()> {
        let Some(group) = self.sharing else {
            // The umask may have left a socket too permissive.
            return rustix::fs::chmodat(&self.fd, file, Mode::RUSR | Mode::WUSR, AtFlags::empty());
        };
        rustix::fs::chownat(&self.fd, file, None, Some(group), AtFlags::SYMLINK_NOFOLLOW)?;
        let mode = Mode::RUSR | Mode::WUSR | Mode::RGRP | Mode::WGRP;
        rustix::fs::chmodat(&self.fd, file, mode, AtFlags::empty())
    }

    /// Reserves disk space so that locks can be released when the disk is full.
    pub(crate) fn save_room(&self) {
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let Ok(fd) = rustix::fs::openat(&self.fd, RESERVE, flags, Mode::RUSR | Mode::WUSR) else { return };
        // If there is no space now, the next cleanup tries again.
        if self.share(RESERVE).and_then(|()| allocate(&fd)).is_err() {
            self.spend_room();
        }
    }

    /// Frees the reserved space. Returns whether there was any.
    pub(crate) fn spend_room(&self) -> bool {
        rustix::fs::unlinkat(&self.fd, RESERVE, AtFlags::empty()).is_ok()
    }

    /// Opens a client's liveness FIFO for reading.
    pub(crate) fn watch(&self, life: &str) -> rustix::io::Result<OwnedFd> {
        let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        rustix::fs::openat(&self.fd, format!("{life}.life"), flags, Mode::empty())
    }

    /// Returns whether the client is known to be alive.
    pub(crate) fn is_alive(&self, life: &str) -> bool {
        self.watch(life).is_ok_and(|fd| !is_over(&fd))
    }

    /// Sends a datagram to a client's socket.
    pub(crate) fn send(&self, from: &UnixDatagram, life: &str, bytes: &[u8]) -> std::io::Result<()> {
        from.send_to(bytes, self.socket_path(&format!("{life}.sock"))).map(drop)
    }

    /// Removes the FIFO and socket of a dead client.
    pub(crate) fn bury(&self, life: &str) {
        for suffix in ["life", "sock"] {
            // Best effort: another client may have removed it already, or may do so later.
            let _ = rustix::fs::unlinkat(&self.fd, format!("{life}.{suffix}"), AtFlags::empty());
        }
    }

    /// Scans the directory for dead clients. This is the only way to find one that died before it claimed
    /// anything.
    fn over(&self) -> Vec<Arc<str>> {
        let Ok(listing) = rustix::fs::Dir::read_from(&self.fd) else { return Vec::new() };
        let lives = listing.flatten().filter_map(|entry| {
            let name = entry.file_name().to_string_lossy();
            let life = name.strip_suffix(".life")?;
            self.watch(life).is_ok_and(|fd| is_over(&fd)).then(|| life.into())
        });
        lives.collect()
    }

    /// Takes the lock that serializes creation of the database. Dropping the descriptor releases it.
    pub(crate) fn lock(&self) -> Result<OwnedFd> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let fail = |error| Fail::io(format_args!("cannot use {}", self.path.display()), error);
        let fd = rustix::fs::open(&self.path, flags, Mode::empty()).map_err(fail)?;
        rustix::fs::flock(&fd, FlockOperation::LockExclusive).map_err(fail)?;
        Ok(fd)
    }

    pub(crate) fn file_name(path: &Path) -> OsString {
        path.file_name().unwrap_or_default().to_owned()
    }
}

#[cfg(target_os = "linux")]
fn allocate(fd: &OwnedFd) -> rustix::io::Result<()> {
    rustix::fs::fallocate(fd, rustix::fs::FallocateFlags::empty(), 0, RESERVED)
}

#[cfg(not(target_os = "linux"))]
fn allocate(fd: &OwnedFd) -> rustix::io::Result<()> {
    rustix::io::write(fd, &[0; RESERVED as usize]).map(drop)
}

/// Returns whether the owner of this FIFO is dead, that is, whether its `flock` is free.
pub(crate) fn is_over(fd: &impl AsFd) -> bool {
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
enum Pulse {
    Lives,
    Over,
    Unknown,
}

/// This client's liveness FIFO and notification socket.
#[derive(Debug)]
struct Life {
    id: Arc<str>,
    lock: OwnedFd,
    socket: Arc<UnixDatagram>,
}

/// This client's liveness handle, and cached state about other clients.
#[derive(Debug)]
pub(crate) struct Lives {
    dir: Arc<RunDir>,
    mine: Option<Life>,
    open: RefCell<HashMap<Arc<str>, OwnedFd>>,
    over: RefCell<HashSet<Arc<str>>>,
}

impl Lives {
    pub(crate) fn new(dir: Arc<RunDir>) -> Self {
        Self { dir, mine: None, open: RefCell::default(), over: RefCell::default() }
    }

    pub(crate) fn dir(&self) -> &Arc<RunDir> {
        &self.dir
    }

    /// Returns this client's liveness id, creating the FIFO on first use. Read-only clients need none.
    pub(crate) fn mine(&mut self) -> Result<Arc<str>> {
        let life = match self.mine.take() {
            Some(life) => life,
            None => self.dir.begin()?,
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
        self.forget();
        let same = self.mine.as_ref().is_none_or(|mine| dir.is_alive(&mine.id));
        if !same {
            // Keep the old FIFO locked. Nothing was released, so users of the old file must not consider us
            // dead.
            self.end(Some(BootTime::from_nanos(u64::MAX)), now);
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
    pub(crate) fn is_over(&self, life: &Arc<str>) -> bool {
        self.pulse(life) == Pulse::Over
    }

    /// Checks a client's liveness. A missing FIFO does not mean dead, because it may have been deleted by
    /// mistake. The TTL still ends that client's leases.
    fn pulse(&self, life: &Arc<str>) -> Pulse {
        if self.is_mine(life) {
            return Pulse::Lives;
        }
        let mut open = self.open.borrow_mut();
        let over = match open.get(life) {
            Some(fd) => is_over(fd),
            None => match self.dir.watch(life) {
                Ok(fd) => {
                    let over = is_over(&fd);
                    if open.len() >= MOST_OPEN {
                        open.clear();
                    }
                    open.insert(life.clone(), fd);
                    over
                }
                Err(_) => return Pulse::Unknown,
            },
        };
        if !over {
            return Pulse::Lives;
        }
        open.remove(life);
        self.over.borrow_mut().insert(life.clone());
        Pulse::Over
    }

    /// Removes expired entries and those of dead clients from a queue. An expired anchored lease is extended
    /// while its client is known to be alive.
    ///
    /// Checks only the entries whose death could unblock a waiter: the holders, and the waiters up to the
    /// first live one. The rest expire on their own. Checking them all would cost two system calls per waiter
    /// on every operation.
    ///
    /// Returns whether a death started a cooldown. Such a cooldown counts from when it is stored.
    pub(crate) fn sweep(&self, line: &mut Queue, now: BootTime) -> bool {
        let mut head_lives = false;
        let mut dead = Vec::new();
        for member in &mut line.members {
            let holds = member.held.is_some();
            let (out, anchored) = (member.until <= now, holds && member.anchored);
            if (out && !anchored) || (!holds && head_lives) {
                continue;
            }
            match member.life.as_ref().map_or(Pulse::Unknown, |life| self.pulse(life)) {
                Pulse::Over => dead.push(member.id),
                // Check again when the client dies or this extension ends.
                Pulse::Lives if out => member.until = now.after(HOLDS_ON),
                // The anchor may have been alive until now, so treat the lease as ending now.
                Pulse::Unknown if out => dead.push(member.id),
                Pulse::Lives | Pulse::Unknown => head_lives |= !holds,
            }
        }
        let begins = |member: &QueueEntry| {
            let early = member.until > now || member.anchored;
            early && member.held.is_some() && member.aftermath != LockDelay::NONE && dead.contains(&member.id)
        };
        let begins = line.members.iter().any(begins);
        line.sweep(now, |member| dead.contains(&member.id));
        begins
    }

    /// Returns a duplicate of the liveness descriptor, creating the FIFO if needed.
    pub(crate) fn anchor(&mut self) -> Result<OwnedFd> {
        let life = match self.mine.take() {
            Some(life) => life,
            None => self.dir.begin()?,
        };
        let copy = rustix::io::fcntl_dupfd_cloexec(&life.lock, LOWEST_COPY);
        self.mine = Some(life);
        copy.map_err(|error| Fail::io("cannot duplicate this process's liveness descriptor", error))
    }

    /// Drains the clients found dead since the last call.
    pub(crate) fn take_over(&self) -> Vec<Arc<str>> {
        self.over.borrow_mut().drain().collect()
    }

    /// Scans for all dead clients, including those that no queue refers to.
    pub(crate) fn find_over(&self) {
        self.over.borrow_mut().extend(self.dir.over());
    }

    /// Closes the cached descriptors of other clients' FIFOs.
    pub(crate) fn forget(&self) {
        self.open.borrow_mut().clear();
    }

    /// Ends this client's liveness. If `holds` gives the expiry of a lease that is still held, the FIFO stays
    /// locked until at least then, or until the process exits. Closing a store releases nothing, and the
    /// protected work may still be running.
    pub(crate) fn end(&mut self, holds: Option<BootTime>, now: BootTime) {
        let Some(Life { id, lock, socket }) = self.mine.take() else { return };
        drop(socket);
        let mut left = LEFT.lock().unwrap_or_else(PoisonError::into_inner);
        left.retain(|(_, until)| *until > now);
        match holds {
            Some(until) => left.push((lock, until)),
            None => {
                self.dir.bury(&id);
                return;
            }
        }
        let _ = rustix::fs::unlinkat(self.dir.as_fd(), format!("{id}.sock"), AtFlags::empty());
    }
}

/// The liveness descriptors of closed stores that still hold leases.
static LEFT: Mutex<Vec<(OwnedFd, BootTime)>> = Mutex::new(Vec::new());
