//! The `<file>-run` directory, which holds each client's liveness file and notification socket.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use leasehold_core::LivenessHandle;

use crate::error::{Failure, Result};
use crate::schema::random_id;
use crate::sys::{Directory, FileId, Probe, Sender, Sharing, Socket, Status, with_suffix};

/// A file that reserves disk space, so that locks can be released on a full disk.
const RESERVE_FILE: &str = "reserve";
const RESERVE_SIZE: usize = 256 << 10;

/// This client's liveness file and notification socket.
#[derive(Debug)]
pub(crate) struct Registration {
    pub(crate) id: Arc<str>,
    pub(crate) lock: LivenessHandle,
    /// `None` on Windows, and on macOS if the directory's path is too long.
    pub(crate) socket: Option<Socket>,
}

#[derive(Debug)]
pub(crate) struct RunDir {
    directory: Directory,
    path: PathBuf,
}

impl RunDir {
    /// Opens the run directory of `file`, creating it if needed.
    pub(crate) fn open(file: &Path, sharing: Sharing) -> Result<Self> {
        let path = with_suffix(file, "-run");
        let directory = Directory::open(&path, sharing).map_err(|error| cannot_use(&path, error))?;
        Ok(Self { directory, path })
    }

    /// Returns a value that changes if the program closes the directory's descriptor.
    pub(crate) fn identity(&self) -> Option<FileId> {
        self.directory.identity()
    }

    /// Creates this client's liveness file and socket.
    pub(crate) fn register(&self) -> Result<Registration> {
        let id = random_id()?;
        let failure = |error| cannot_use(&self.path, error);
        let lock = self.directory.create_life(&life_file(&id)).map_err(failure)?;
        let socket =
            Socket::bind(&self.directory, &socket_file(&id)).inspect_err(|_| self.remove_client(&id));
        Ok(Registration { id: id.into(), lock, socket: socket.map_err(failure)? })
    }

    /// Reserves disk space so that locks can be released when the disk is full.
    pub(crate) fn reserve_space(&self) {
        // If there is no space now, the next cleanup tries again.
        if self.directory.reserve(RESERVE_FILE, RESERVE_SIZE).is_err() {
            self.free_reserve();
        }
    }

    pub(crate) fn free_reserve(&self) {
        let _ = self.directory.remove(RESERVE_FILE);
    }

    /// Opens a client's liveness file.
    pub(crate) fn probe(&self, life: &str) -> Option<Probe> {
        self.directory.probe(&life_file(life)).ok()
    }

    fn status(&self, life: &str) -> Status {
        self.probe(life).as_ref().map_or(Status::Unknown, status)
    }

    /// Returns whether the client is known to be alive.
    pub(crate) fn is_alive(&self, life: &str) -> bool {
        self.status(life) == Status::Alive
    }

    /// Sends a datagram to a client's socket.
    pub(crate) fn send(&self, from: &Sender, life: &str, bytes: &[u8]) -> io::Result<()> {
        from.send(&self.directory, &socket_file(life), bytes)
    }

    /// Removes the files of a client. Another client may have done so already, or may do so later.
    pub(crate) fn remove_client(&self, life: &str) {
        let _ = self.directory.remove(&life_file(life));
        self.remove_socket(life);
    }

    pub(crate) fn remove_socket(&self, life: &str) {
        let _ = self.directory.remove(&socket_file(life));
    }

    fn clients_that_are(&self, wanted: Status) -> io::Result<Vec<Arc<str>>> {
        let names = self.directory.names()?;
        let lives = names.iter().filter_map(|name| name.strip_suffix(".life"));
        Ok(lives.filter(|life| self.status(life) == wanted).map(Arc::from).collect())
    }

    /// Scans the directory for dead clients. This is the only way to find one that died before it claimed
    /// anything.
    pub(crate) fn dead_clients(&self) -> Vec<Arc<str>> {
        self.clients_that_are(Status::Dead).unwrap_or_default()
    }

    pub(crate) fn has_live_client(&self) -> Result<bool> {
        Ok(!self.clients_that_are(Status::Alive).map_err(|error| cannot_use(&self.path, error))?.is_empty())
    }

    /// Takes the lock that serializes creation of the database. Dropping the file releases it.
    pub(crate) fn lock(&self) -> Result<File> {
        self.directory.lock().map_err(|error| cannot_use(&self.path, error))
    }
}

/// Checks whether the owner of a liveness file is alive.
pub(crate) fn status(probe: &Probe) -> Status {
    if leasehold_core::fault!("sqlite_ignores_dead_holder") { Status::Alive } else { probe.status() }
}

fn life_file(life: &str) -> String {
    format!("{life}.life")
}

fn socket_file(life: &str) -> String {
    format!("{life}.sock")
}

fn cannot_use(path: &Path, error: io::Error) -> Failure {
    Failure::io(format_args!("cannot use {}", path.display()), error)
}
