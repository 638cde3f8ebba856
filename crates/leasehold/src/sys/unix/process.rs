//! This process: its host, user, ancestors, descriptors and exit.
#![expect(
    unsafe_code,
    reason = "std has no safe way to run code at exit, or to read another process on macOS"
)]

use std::os::fd::OwnedFd;
use std::sync::OnceLock;

use rustix::fs::{Stat, fstat};

use crate::sys::ProcessInfo;

pub(crate) fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// Returns the effective user's name from the user database, because under sudo and cron `$USER` may be wrong
/// or unset.
pub(crate) fn user_name() -> String {
    // A lookup may reach a directory server, so it is repeated only if the process changes its user.
    static FIRST: OnceLock<(u32, String)> = OnceLock::new();
    let uid = uzers::get_effective_uid();
    let look_up = || {
        uzers::get_user_by_uid(uid)
            .map_or_else(|| format!("uid {uid}"), |user| user.name().to_string_lossy().into_owned())
    };
    let (first_uid, name) = FIRST.get_or_init(|| (uid, look_up()));
    if *first_uid == uid { name.clone() } else { look_up() }
}

/// Describes the process `pid`, or else this one. Returns `None` on a system without `/proc`.
#[cfg(not(target_os = "macos"))]
pub(crate) fn process_info(pid: Option<u32>) -> Option<ProcessInfo> {
    let folder = pid.map_or_else(|| "self".to_owned(), |pid| pid.to_string());
    let stat = std::fs::read(format!("/proc/{folder}/stat")).ok()?;
    let stat = String::from_utf8_lossy(&stat);
    // The name may contain any character.
    let (start, rest) = stat.rsplit_once(") ")?;
    let (pid, name) = start.split_once(" (")?;
    Some(ProcessInfo {
        pid: pid.parse().ok()?,
        parent: rest.split(' ').nth(1)?.parse().ok()?,
        name: name.to_owned(),
    })
}

/// Describes the process `pid`, or else this one. The short form is the one that other users' processes reveal.
#[cfg(target_os = "macos")]
pub(crate) fn process_info(pid: Option<u32>) -> Option<ProcessInfo> {
    // The kernel is process 0, and its own parent.
    let pid = Some(pid.unwrap_or_else(std::process::id)).filter(|pid| *pid != 0)?;
    let mut info = std::mem::MaybeUninit::<libc::proc_bsdshortinfo>::uninit();
    let id = i32::try_from(pid).ok()?;
    let size = i32::try_from(size_of_val(&info)).ok()?;
    // SAFETY: the buffer has this size.
    let written =
        unsafe { libc::proc_pidinfo(id, libc::PROC_PIDT_SHORTBSDINFO, 0, info.as_mut_ptr().cast(), size) };
    // SAFETY: the call has written all of it.
    let info = (written == size).then(|| unsafe { info.assume_init() })?;
    let name: Vec<u8> = info.pbsi_comm.iter().map(|c| c.cast_unsigned()).take_while(|c| *c != 0).collect();
    Some(ProcessInfo { pid, parent: info.pbsi_ppid, name: String::from_utf8_lossy(&name).into_owned() })
}

/// Makes a normal exit call `handler`, if it can be registered.
pub(crate) fn at_exit(handler: extern "C" fn()) {
    // SAFETY: the handler does not unwind, and the C library runs it before it unloads this code.
    unsafe { libc::atexit(handler) };
}

/// Makes a normal exit call `handler` after all other exit handlers. Call it once.
///
/// `atexit` would run it before those that were registered earlier, such as the one in which uWSGI shuts Python down.
#[cfg(all(target_os = "linux", not(leasehold_portable)))]
pub(crate) fn after_exit_handlers(handler: extern "C" fn()) {
    static HANDLER: OnceLock<extern "C" fn()> = OnceLock::new();

    extern "C" fn call_handler() {
        if let Some(handler) = HANDLER.get() {
            handler();
        }
    }

    // SAFETY: the section holds functions without arguments, which the C library calls after the exit handlers, and this
    // one does not unwind. The lowest number runs last, and 101 is the lowest that programs may use.
    #[used]
    #[unsafe(link_section = ".fini_array.00101")]
    static DESTRUCTOR: extern "C" fn() = call_handler;

    HANDLER.get_or_init(|| handler);
}

/// Makes a normal exit call `handler` after the exit handlers that are registered later. The shutdown hooks of Python, Java
/// and Node.js run before all of them.
#[cfg(not(all(target_os = "linux", not(leasehold_portable))))]
pub(crate) fn after_exit_handlers(handler: extern "C" fn()) {
    at_exit(handler);
}

/// A descriptor that nothing uses, and the file behind it.
#[derive(Debug)]
pub(crate) struct Witness(OwnedFd, Stat);

impl Witness {
    /// Each pipe has its own inode. The number is above the standard streams, which programs replace.
    pub(crate) fn new() -> Option<Self> {
        let descriptor = rustix::io::fcntl_dupfd_cloexec(std::io::pipe().ok()?.0, 3).ok()?;
        fstat(&descriptor).ok().map(|own| Self(descriptor, own))
    }

    /// Returns whether the program has left the descriptor open.
    pub(crate) fn is_open(&self) -> bool {
        let Self(descriptor, own) = self;
        fstat(descriptor).is_ok_and(|found| (found.st_dev, found.st_ino) == (own.st_dev, own.st_ino))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_process_names_its_parent() {
        let own = process_info(None).unwrap();
        assert_eq!((own.pid, own.parent), (std::process::id(), std::os::unix::process::parent_id()));
        assert!(own.name.starts_with("leasehold"), "{own:?}");
    }
}
