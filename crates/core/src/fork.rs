//! Detects forks. A fork copies every client and lease, and the copies must not be used.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::sys;

/// The number of forks between the process that registered the handler and this one.
static FORKS: AtomicU32 = AtomicU32::new(0);

/// Identifies a process, as distinct from its forked children.
///
/// The process id would work, but reading it is a system call that costs as much as the rest of a local
/// handoff. Instead, a handler counts forks (`pthread_atfork`, POSIX.1-2001). A child created by a raw system
/// call bypasses the handler and looks like its parent, but such a child may only make raw system calls
/// anyway.
///
/// ```
/// use leasehold_core::Process;
///
/// assert!(Process::this().is_this());
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Process(Identity);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Identity {
    Forks(u32),
    /// The process id, used if the fork handler could not be registered.
    Pid(u32),
}

impl Process {
    /// Returns the current process.
    #[must_use]
    pub fn this() -> Self {
        static HANDLER_REGISTERED: OnceLock<bool> = OnceLock::new();
        extern "C" fn count() {
            FORKS.fetch_add(1, Ordering::SeqCst);
        }
        Self(if *HANDLER_REGISTERED.get_or_init(|| sys::on_fork(count)) {
            Identity::Forks(FORKS.load(Ordering::SeqCst))
        } else {
            Identity::Pid(std::process::id())
        })
    }

    /// Returns whether this is the current process.
    #[must_use]
    pub fn is_this(self) -> bool {
        self == Self::this()
    }
}
