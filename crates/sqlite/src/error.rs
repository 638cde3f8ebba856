//! Errors raised on the worker thread, before the caller's context is added.

use std::error::Error as StdError;
use std::fmt;
use std::sync::Arc;

use leasehold_core::{Code, Effect, Error, LockName, Op, StoreError, StoreErrorKind};
use rusqlite::ffi;

/// An error without its operation, lock name and store, which the caller adds.
#[derive(Debug, Clone)]
pub(crate) struct Failure {
    kind: StoreErrorKind,
    code: Option<Code>,
    message: String,
    help: Option<String>,
    effect: Effect,
    /// Whether another process had the database locked (`SQLITE_BUSY` or `SQLITE_LOCKED`).
    pub(crate) busy: bool,
    source: Option<Arc<dyn StdError + Send + Sync>>,
}

pub(crate) type Result<T, E = Failure> = std::result::Result<T, E>;

impl Failure {
    pub(crate) fn new(kind: StoreErrorKind, message: impl Into<String>) -> Self {
        let (message, effect) = (message.into(), Effect::None);
        Self { kind, code: None, message, help: None, effect, busy: false, source: None }
    }

    /// Creates an error for unexpected contents, left by another version, another program or a bad disk.
    pub(crate) fn protocol(code: Code, message: impl Into<String>) -> Self {
        Self::new(StoreErrorKind::Protocol, message).code(code)
    }

    /// Creates an error for a file that is not a Leasehold database. Such a file is never modified.
    pub(crate) fn foreign(message: impl Into<String>) -> Self {
        Self::protocol(Code::FOREIGN, message).help("it was left unchanged: use another path")
    }

    /// Creates an error for a corrupt Leasehold database.
    pub(crate) fn damaged(message: impl Into<String>) -> Self {
        Self::protocol(Code::CORRUPT, message).help(
            "nothing was changed; if a backup was restored over the file, delete the old -wal and -shm files; \
             otherwise restore or remove it while no process is using it",
        )
    }

    pub(crate) fn io(context: impl fmt::Display, error: rustix::io::Errno) -> Self {
        use rustix::io::Errno;
        let kind = match error {
            Errno::ACCESS | Errno::PERM | Errno::ROFS => StoreErrorKind::Denied,
            // The path itself is wrong, so no retry helps.
            Errno::NOTDIR | Errno::LOOP | Errno::NAMETOOLONG => StoreErrorKind::Denied,
            Errno::NOSPC | Errno::DQUOT | Errno::MFILE | Errno::NFILE => StoreErrorKind::Full,
            _ => StoreErrorKind::Unavailable,
        };
        Self::new(kind, format!("{context}: {}", std::io::Error::from(error))).because(error)
    }

    pub(crate) fn code(mut self, code: Code) -> Self {
        self.code = Some(code);
        self
    }

    pub(crate) fn help(mut self, help: impl Into<String>) -> Self {
        self.help = Some(help.into());
        self
    }

    pub(crate) fn because(mut self, source: impl StdError + Send + Sync + 'static) -> Self {
        self.source = Some(Arc::new(source));
        self
    }

    /// Marks the outcome as unknown. WAL recovery may find that a failed commit did take effect.
    pub(crate) fn unknown(mut self) -> Self {
        self.effect = Effect::Unknown;
        self
    }

    pub(crate) fn is_unknown(&self) -> bool {
        self.effect == Effect::Unknown
    }

    pub(crate) fn is(&self, kind: StoreErrorKind) -> bool {
        self.kind == kind
    }

    pub(crate) fn has(&self, code: Code) -> bool {
        self.code == Some(code)
    }

    pub(crate) fn into_error(self, op: Op, name: Option<&LockName>, store: &str) -> Error {
        let Self { kind, code, message, help, effect, busy: _, source } = self;
        let mut error = StoreError::new(kind, op, store).saying(message);
        error.code = code.unwrap_or(error.code);
        error.name = name.cloned();
        error.effect = effect;
        error.help = help;
        error.source = source;
        error.into()
    }
}

/// Returns whether another connection had the database locked.
pub(crate) fn is_busy(error: &rusqlite::Error) -> bool {
    use rusqlite::ErrorCode::{DatabaseBusy, DatabaseLocked};
    matches!(error.sqlite_error_code(), Some(DatabaseBusy | DatabaseLocked))
}

impl From<rusqlite::Error> for Failure {
    fn from(error: rusqlite::Error) -> Self {
        use rusqlite::ErrorCode;
        let busy = is_busy(&error);
        let failure = match error.sqlite_error_code() {
            _ if busy => Self::new(StoreErrorKind::Unavailable, "another process keeps writing to the file")
                .help(
                    "find the process with `fuser FILE`: an open transaction in an sqlite3 shell blocks all other writers",
                ),
            Some(ErrorCode::DiskFull) => Self::new(StoreErrorKind::Full, "no space is left for the file")
                .help("free some space on its file system, or use a file on another one"),
            Some(ErrorCode::ReadOnly) => {
                Self::new(StoreErrorKind::Denied, "the file, its directory or its file system is read-only")
                    .help("the file, its -wal and -shm and their directory must be writable by this user")
            }
            Some(ErrorCode::PermissionDenied | ErrorCode::AuthorizationForStatementDenied) => {
                Self::new(StoreErrorKind::Denied, "this user has no permission to use the file")
            }
            Some(ErrorCode::CannotOpen) => {
                Self::new(StoreErrorKind::Denied, "cannot open the file, its -wal or its -shm")
                    .help("the file, its -wal and -shm and their directory must be writable by this user")
            }
            Some(ErrorCode::DatabaseCorrupt) => Self::damaged("the file is damaged"),
            Some(ErrorCode::NotADatabase) => Self::foreign("this is not a SQLite file"),
            Some(ErrorCode::SystemIoFailure) if is_no_space(&error) => {
                Self::new(StoreErrorKind::Full, "no space is left for the file")
            }
            Some(ErrorCode::SystemIoFailure) => {
                Self::new(StoreErrorKind::Unavailable, format!("the disk failed ({error})"))
            }
            _ => Self::new(StoreErrorKind::Unexpected, error.to_string()),
        };
        Self { busy, ..failure.because(error) }
    }
}

/// Detects a full disk that SQLite reports as an I/O error while growing the `-shm` file.
fn is_no_space(error: &rusqlite::Error) -> bool {
    let code = error.sqlite_error().map(|error| error.extended_code);
    matches!(code, Some(ffi::SQLITE_IOERR_SHMSIZE | ffi::SQLITE_IOERR_SHMMAP))
}
