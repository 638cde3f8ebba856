//! The database file and what lives beside it: opening, recovery, liveness FIFOs and notification sockets.

pub(crate) mod file;
pub(crate) mod liveness;
mod metadata;
mod recovery;
pub(crate) mod retry;
pub(crate) mod second_path;
pub(crate) mod socket;
#[cfg(target_os = "linux")]
pub(crate) mod vfs;

/// Other systems use SQLite's own VFS, with POSIX locks.
#[cfg(not(target_os = "linux"))]
pub(crate) mod vfs {
    pub(crate) fn name() -> &'static str {
        "unix"
    }

    pub(crate) fn forget_descriptors() {}

    pub(crate) fn close_in_forked_children() {}

    pub(crate) fn survives_fork() -> bool {
        false
    }

    /// A second path cannot be detected with POSIX locks.
    #[derive(Debug)]
    pub(crate) struct LocationLock;

    impl LocationLock {
        pub(crate) fn try_take(_path: &std::path::Path) -> Option<Self> {
            Some(Self)
        }
    }
}
