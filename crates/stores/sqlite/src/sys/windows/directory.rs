//! The run directory, and the liveness files in it.
//!
//! A client keeps its file open and lets nobody else read it. That lasts as long as any copy of the handle, in any process,
//! and the kernel ends it however they exit. A `LockFileEx` lock would not pass to a child.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::windows::fs::OpenOptionsExt;
use std::os::windows::io::OwnedHandle;
use std::path::{Path, PathBuf};

use windows_sys::Win32::Foundation::ERROR_SHARING_VIOLATION;
use windows_sys::Win32::Storage::FileSystem::FILE_SHARE_DELETE;

use crate::sys::{FileId, Sharing, Status};

/// A directory cannot be locked, so this file in it is.
const LOCK_FILE: &str = "lock";

#[derive(Debug)]
pub(crate) struct Directory(PathBuf);

impl Directory {
    /// Opens the directory, creating it if needed.
    pub(crate) fn open(path: &Path, _sharing: Sharing) -> io::Result<Self> {
        match fs::create_dir(path) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
            // A junction does not count.
            _ if path.symlink_metadata()?.is_dir() => Ok(Self(path.to_owned())),
            _ => Err(ErrorKind::NotADirectory.into()),
        }
    }

    /// There is no handle that the program could close.
    pub(crate) fn identity(&self) -> Option<FileId> {
        None
    }

    /// Creates a liveness file, which is unreadable from its first moment.
    pub(crate) fn create_life(&self, name: &str) -> io::Result<OwnedHandle> {
        let mut options = OpenOptions::new();
        Ok(options.write(true).create_new(true).share_mode(FILE_SHARE_DELETE).open(self.0.join(name))?.into())
    }

    /// Fails if there is no such liveness file.
    pub(crate) fn probe(&self, name: &str) -> io::Result<Probe> {
        let path = self.0.join(name);
        status(&path).map(|_| Probe(path))
    }

    /// Creates a file that takes up `size` bytes of the disk, unless it exists.
    pub(crate) fn reserve(&self, name: &str, size: usize) -> io::Result<()> {
        File::create_new(self.0.join(name)).map_or(Ok(()), |mut file| file.write_all(&vec![0; size]))
    }

    pub(crate) fn remove(&self, name: &str) -> io::Result<()> {
        fs::remove_file(self.0.join(name))
    }

    pub(crate) fn names(&self) -> io::Result<Vec<String>> {
        self.0.read_dir()?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
    }

    /// Waits for the directory's lock. Dropping the file releases it.
    pub(crate) fn lock(&self) -> io::Result<File> {
        let file =
            OpenOptions::new().write(true).create(true).truncate(false).open(self.0.join(LOCK_FILE))?;
        file.lock()?;
        Ok(file)
    }
}

/// Another client's liveness file.
#[derive(Debug)]
pub(crate) struct Probe(PathBuf);

impl Probe {
    pub(crate) fn status(&self) -> Status {
        status(&self.0).unwrap_or(Status::Unknown)
    }
}

/// Only a file that can be opened proves death. It is opened with all sharing, so two probes do not disturb each other.
fn status(path: &Path) -> io::Result<Status> {
    match File::open(path) {
        Err(error) if error.raw_os_error() == Some(ERROR_SHARING_VIOLATION as i32) => Ok(Status::Alive),
        opened => opened.map(|_| Status::Dead),
    }
}

/// Returns a copy of a liveness handle for a child process.
pub(crate) fn duplicate(life: &OwnedHandle) -> io::Result<OwnedHandle> {
    life.try_clone()
}
