//! The queries that macOS answers in its own way. `procfs` has the same functions for Linux.
#![expect(unsafe_code, reason = "sysctl and libproc have no safe form; each block says why it is sound")]

use std::ffi::{CStr, OsStr, c_int, c_void};
use std::os::unix::ffi::OsStrExt as _;
use std::path::PathBuf;
use std::ptr::null_mut;

pub(super) use libc::__error as errno_location;

use super::processes::{Process, State};

/// A TCP socket option, and the offset in its value of the 64-bit count of received bytes (`tcpi_rxbytes`).
pub(super) const RECEIVED_BYTES: (c_int, usize) = (libc::TCP_CONNECTION_INFO, 88);

/// The fields that are used of `struct kinfo_proc` in `<sys/sysctl.h>`, which the libc crate lacks.
#[repr(C)]
struct KinfoProc {
    p_starttime: libc::timeval,
    _to_36: [u8; 20],
    p_stat: u8,
    _to_236: [u8; 199],
    p_sigcatch: u32,
    _to_243: [u8; 3],
    p_comm: [u8; 17],
    _to_560: [u8; 300],
    e_ppid: i32,
    e_pgid: i32,
    _to_648: [u8; 80],
}

const _: () = assert!(size_of::<KinfoProc>() == 648 && std::mem::offset_of!(KinfoProc, e_ppid) == 560);

/// Unlike `proc_pidinfo`, this also shows the start time and the handlers of another user's process.
fn kinfo(pid: i32) -> Option<KinfoProc> {
    let mut name = [libc::CTL_KERN, libc::KERN_PROC, libc::KERN_PROC_PID, pid];
    let mut size = size_of::<KinfoProc>();
    // SAFETY: the structure consists of integers, and the kernel writes at most `size` bytes to it.
    unsafe {
        let mut info: KinfoProc = std::mem::zeroed();
        let status = libc::sysctl(name.as_mut_ptr(), 4, (&raw mut info).cast(), &raw mut size, null_mut(), 0);
        // The size is 0 if there is no such process.
        (status == 0 && size == size_of::<KinfoProc>()).then_some(info)
    }
}

pub(super) fn find(pid: i32) -> Option<Process> {
    let info = kinfo(pid)?;
    let libc::timeval { tv_sec, tv_usec, .. } = info.p_starttime;
    Some(Process {
        parent: info.e_ppid,
        group: info.e_pgid,
        // SAFETY: the call takes and returns integers only.
        session: unsafe { libc::getsid(pid) }.max(0),
        state: match u32::from(info.p_stat) {
            libc::SSTOP => State::Stopped,
            libc::SZOMB => State::Zombie,
            _ => State::Running,
        },
        name: CStr::from_bytes_until_nul(&info.p_comm).unwrap_or_default().to_string_lossy().into_owned(),
        started: (tv_sec * 1_000_000 + i64::from(tv_usec)).cast_unsigned(),
    })
}

/// Returns whether a process has a handler for a signal.
pub(super) fn catches(pid: i32, signal: i32) -> bool {
    kinfo(pid).is_some_and(|info| (u64::from(info.p_sigcatch) >> (signal - 1)) & 1 == 1)
}

/// Returns the children of a process, including zombies.
pub(crate) fn children(pid: i32) -> Vec<i32> {
    list(libc::proc_listchildpids, pid)
}

/// Returns the members of a process group, including zombies.
pub(crate) fn group_members(group: i32) -> Vec<i32> {
    list(libc::proc_listpgrppids, group)
}

fn list(call: unsafe extern "C" fn(i32, *mut c_void, c_int) -> c_int, id: i32) -> Vec<i32> {
    // SAFETY: without a buffer, the call returns the number of all processes, with some to spare. With one, it writes
    // at most that many bytes, and returns the number of pids.
    unsafe {
        let mut pids = vec![0_i32; usize::try_from(call(id, null_mut(), 0)).unwrap_or(0)];
        let size = c_int::try_from(size_of_val(&pids[..])).unwrap_or(0);
        let count = call(id, pids.as_mut_ptr().cast(), size);
        pids.truncate(usize::try_from(count).unwrap_or(0));
        pids
    }
}

/// Returns the file that a process executes.
pub(crate) fn executable(pid: i32) -> Option<PathBuf> {
    const SIZE: u32 = libc::PROC_PIDPATHINFO_MAXSIZE.cast_unsigned();
    let mut path = [0_u8; SIZE as usize];
    // SAFETY: the call writes at most `SIZE` bytes, and returns the length of the path, or 0.
    let length = usize::try_from(unsafe { libc::proc_pidpath(pid, path.as_mut_ptr().cast(), SIZE) }).ok()?;
    (length > 0).then(|| OsStr::from_bytes(&path[..length]).into())
}

/// Returns this process's descriptors, except for the standard streams. Socket calls reject the other kinds without I/O.
pub(super) fn sockets() -> impl Iterator<Item = i32> {
    let descriptors = std::fs::read_dir("/dev/fd").into_iter().flatten().flatten();
    descriptors.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).filter(|number| *number > 2)
}

/// Names the calling thread. `ps` shows the arguments, which tell the helper processes apart.
pub(crate) fn set_own_name(name: &CStr) {
    // SAFETY: the call copies the string.
    unsafe { libc::pthread_setname_np(name.as_ptr()) };
}
