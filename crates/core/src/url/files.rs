//! Reads the password, key and certificate files that options name.

use std::fmt;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::UrlError;

/// The maximum size of any file, in MiB. A system's whole CA bundle takes about a quarter of one.
const MAX_FILE_MIB: usize = 4;

/// Reads the file that `option` names.
///
/// # Errors
///
/// Fails if the file cannot be read, or is too large.
pub fn read_file(option: &str, path: &Path) -> Result<Vec<u8>, UrlError> {
    let (mut bytes, shown, max) = (Vec::new(), path.display(), MAX_FILE_MIB << 20);
    let read = std::fs::File::open(path).and_then(|file| file.take(max as u64 + 1).read_to_end(&mut bytes));
    match read {
        Ok(size) if size <= max => Ok(bytes),
        Ok(_) => Err(UrlError::new(
            format!("{option}={shown} is larger than {MAX_FILE_MIB} MiB"),
            "check that this is the right file",
        )),
        Err(error) => Err(UrlError::new(
            format!("cannot read {option}={shown}: {error}"),
            "make the file readable by this user",
        )),
    }
}

/// A file that may be replaced while a client runs. It is displayed as `option=path`. Clones share its contents.
#[derive(Clone)]
pub struct RotatedFile(Arc<Shared>);

struct Shared {
    option: String,
    /// The path as the user wrote it.
    path: PathBuf,
    /// The path to read again, which does not depend on the working directory. A pipe or descriptor has none.
    absolute: Option<PathBuf>,
    last: Mutex<Vec<u8>>,
}

impl RotatedFile {
    /// Reads the file that `option` names.
    ///
    /// # Errors
    ///
    /// As [`read_file`].
    pub fn open(option: &str, path: &Path) -> Result<Self, UrlError> {
        // A descriptor's number may later belong to another file.
        let is_descriptor =
            |path: &Path| ["/dev/stdin", "/dev/fd", "/proc"].iter().any(|at| path.starts_with(at));
        let absolute = std::path::absolute(path).ok().filter(|path| path.is_file() && !is_descriptor(path));
        let last = Mutex::new(read_file(option, path)?);
        Ok(Self(Arc::new(Shared { option: option.to_owned(), path: path.to_owned(), absolute, last })))
    }

    /// Returns the contents as they were last read.
    #[must_use]
    pub fn last(&self) -> Vec<u8> {
        self.contents().clone()
    }

    /// Reads the file again.
    ///
    /// # Errors
    ///
    /// Fails, and keeps the previous contents, if the file cannot be read or `check` rejects it.
    pub fn reload(&self, check: impl FnOnce(&[u8]) -> Result<(), UrlError>) -> Result<(), UrlError> {
        let Some(path) = &self.0.absolute else { return Ok(()) };
        // Opening a pipe could block.
        if path.metadata().is_ok_and(|found| !found.is_file()) {
            return Err(UrlError::new(format!("{self} is no longer a regular file"), "restore the file"));
        }
        let bytes = read_file(&self.0.option, path)?;
        check(&bytes)?;
        *self.contents() = bytes;
        Ok(())
    }

    fn contents(&self) -> MutexGuard<'_, Vec<u8>> {
        self.0.last.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl PartialEq for RotatedFile {
    fn eq(&self, other: &Self) -> bool {
        self.0.path == other.0.path
    }
}

impl Eq for RotatedFile {}

impl fmt::Display for RotatedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.0.option, self.0.path.display())
    }
}

impl fmt::Debug for RotatedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
