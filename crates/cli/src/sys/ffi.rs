//! POSIX calls that std, rustix and tokio do not wrap safely.
#![expect(
    unsafe_code,
    reason = "sigaction, sigprocmask, pre_exec and AsyncFd have no safe form; each block says why it is sound"
)]

mod signals;

use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;

use rustix::process::Pid;

pub(crate) use self::signals::{
    Ignored, Sender, catch, inherit_signals, is_ignored, reset_sigchld, set_blocked, to_signal,
};

/// Configures glibc's allocator to use one arena and to grow in larger steps. Per-thread arenas suit programs
/// whose threads allocate heavily. Here they only add a few dozen system calls and pages before the command
/// starts.
pub(crate) fn tune_allocator() {
    #[cfg(target_env = "gnu")]
    // SAFETY: this runs first, while there is only one thread, and only sets allocator parameters.
    unsafe {
        libc::mallopt(libc::M_ARENA_MAX, 1);
        libc::mallopt(libc::M_TOP_PAD, 256 << 10);
        libc::mallopt(libc::M_TRIM_THRESHOLD, 1 << 20);
    }
}

/// Restricts host and user lookups in a static build to files and DNS, which are built in. For any other service in
/// `/etc/nsswitch.conf`, glibc would load the system's NSS modules and crash.
pub(crate) fn restrict_nss() {
    #[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
    {
        unsafe extern "C" {
            fn __nss_configure_lookup(
                database: *const libc::c_char,
                services: *const libc::c_char,
            ) -> libc::c_int;
        }
        // SAFETY: this runs while there is only one thread and before any lookup. The strings are static,
        // and glibc copies what it needs from them.
        unsafe {
            __nss_configure_lookup(c"hosts".as_ptr(), c"files dns".as_ptr());
            __nss_configure_lookup(c"passwd".as_ptr(), c"files".as_ptr());
        }
    }
}

/// Reads a 64-bit counter at an offset in a TCP socket option. `None` for any other descriptor.
#[cfg(not(all(target_os = "linux", not(leasehold_portable))))]
pub(super) fn tcp_counter(descriptor: i32, (option, offset): (libc::c_int, usize)) -> Option<u64> {
    let mut value = [0; 256];
    let mut size = libc::socklen_t::try_from(value.len()).ok()?;
    // SAFETY: the kernel writes at most `size` bytes to `value`, and only reads the descriptor; one that is closed or
    // not a TCP socket gives an error.
    let status = unsafe {
        libc::getsockopt(descriptor, libc::IPPROTO_TCP, option, value.as_mut_ptr().cast(), &raw mut size)
    };
    value.get(offset..)?.first_chunk().copied().map(u64::from_ne_bytes).filter(|_| status == 0)
}

/// Runs `check` in the child just before exec, and aborts the start if it fails. With `to_foreground`, the
/// child first makes its group the foreground group of the terminal on stdin. If the parent did that, the
/// command could read too early and be stopped by SIGTTIN.
pub(crate) fn before_exec(
    command: &mut Command,
    to_foreground: bool,
    check: impl Fn() -> io::Result<()> + Send + Sync + 'static,
) {
    let prepare = move || {
        if to_foreground {
            take_foreground()?;
        }
        check()
    };
    // SAFETY: between fork and exec only async-signal-safe work is allowed. `prepare` makes system calls, reads
    // atomics and the clock; it allocates nothing and takes no lock.
    unsafe {
        command.pre_exec(prepare);
    }
}

/// Has the child execute the command that `build` returns, which can depend on the child's pid. This process must have
/// only one thread when it spawns `command`.
pub(crate) fn exec_instead(command: &mut Command, build: impl Fn() -> Command + Send + Sync + 'static) {
    // SAFETY: `build` allocates, which is sound in the child of a single-threaded process: no other thread can have
    // held a lock at the time of the fork.
    unsafe {
        command.pre_exec(move || Err(build().exec()));
    }
}

fn take_foreground() -> io::Result<()> {
    let was_blocked = signals::is_blocked(libc::SIGTTOU);
    set_blocked([libc::SIGTTOU], true);
    let taken = rustix::termios::tcsetpgrp(rustix::stdio::stdin(), rustix::process::getpgrp());
    set_blocked([libc::SIGTTOU], was_blocked);
    Ok(taken?)
}

/// This process's session; `None` if its leader is outside our pid namespace, which rustix cannot express.
pub(crate) fn session() -> Option<Pid> {
    // SAFETY: the call takes and returns integers only.
    Pid::from_raw(unsafe { libc::getsid(0) }.max(0))
}

/// Returns the session of a process, even if `/proc` hides it. One from outside our pid namespace is 0.
pub(crate) fn session_of(pid: i32) -> Option<i32> {
    // SAFETY: the call takes and returns integers only.
    let session = unsafe { libc::getsid(pid) };
    if session < 0 { None } else { Some(session) }
}

/// Returns the process group of a process, or -1. Unlike rustix, it accepts a group from outside our pid namespace.
#[cfg(target_os = "linux")]
pub(super) fn group_of(pid: i32) -> i32 {
    // SAFETY: the call takes and returns integers only.
    unsafe { libc::getpgid(pid) }
}

/// Opens the controlling terminal, or returns `None` if there is none.
pub(crate) fn open_terminal() -> Option<std::os::fd::OwnedFd> {
    use rustix::fs::{Mode, OFlags};
    let opened =
        rustix::fs::open("/dev/tty", OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty());
    // A chroot may lack /dev/tty.
    let stdin = rustix::stdio::stdin();
    let on_stdin =
        || rustix::termios::tcgetpgrp(stdin).and_then(|_| rustix::io::fcntl_dupfd_cloexec(stdin, 3));
    opened.or_else(|_| on_stdin()).ok()
}

/// What the kill switch kills.
#[derive(Debug, Clone, Copy)]
pub(crate) enum KillTarget {
    Process(Pid),
    Group(Pid),
}

/// Registers a descriptor with tokio for readiness notifications.
pub(crate) fn readable(
    file: std::os::fd::OwnedFd,
) -> io::Result<tokio::io::unix::AsyncFd<std::os::fd::OwnedFd>> {
    // SAFETY: tokio requires the descriptor to stay open and unchanged while it is registered. The `AsyncFd`
    // owns the `OwnedFd`, and closes it only after deregistering it.
    Ok(unsafe { tokio::io::unix::AsyncFd::register(file) }?)
}

/// Duplicates a descriptor that was inherited from the parent process.
pub(crate) fn inherited(number: i32) -> io::Result<std::os::fd::OwnedFd> {
    use std::os::fd::FromRawFd;
    // SAFETY: both calls accept any number and fail if it is not open. This process opens everything with
    // close-on-exec, so a descriptor without that flag was inherited and cannot be, for example, the
    // database. The duplicate is a new descriptor that nothing else owns.
    unsafe {
        match libc::fcntl(number, libc::F_GETFD) {
            -1 => return Err(io::Error::last_os_error()),
            flags if flags & libc::FD_CLOEXEC != 0 => return Err(io::Error::from_raw_os_error(libc::EBADF)),
            _ => {}
        }
        match libc::fcntl(number, libc::F_DUPFD_CLOEXEC, 3) {
            -1 => Err(io::Error::last_os_error()),
            copy => Ok(std::os::fd::OwnedFd::from_raw_fd(copy)),
        }
    }
}

/// Takes ownership of a Unix socket that was inherited from the parent process.
pub(crate) fn inherited_socket(number: i32) -> io::Result<std::os::unix::net::UnixStream> {
    use std::os::fd::{FromRawFd as _, OwnedFd};
    // SAFETY: this only queries the descriptor, and fails if it is not open.
    let flags = unsafe { libc::fcntl(number, libc::F_GETFD) };
    if number <= 2 || flags < 0 {
        return Err(io::ErrorKind::NotFound.into());
    }
    // SAFETY: the descriptor is open and has no other owner, because this is called once, before anything is
    // opened.
    let socket = unsafe { OwnedFd::from_raw_fd(number) };
    rustix::io::fcntl_setfd(&socket, rustix::io::FdFlags::CLOEXEC)?;
    let socket = std::os::unix::net::UnixStream::from(socket);
    // This fails for anything but a Unix socket.
    socket.local_addr()?;
    Ok(socket)
}

/// Makes a descriptor inheritable by child processes, moving it to a number of at least `min`.
pub(crate) fn make_inheritable(file: std::os::fd::OwnedFd, min: i32) -> io::Result<std::os::fd::OwnedFd> {
    // If the descriptor limit is too low, keep the current number.
    let high = rustix::io::fcntl_dupfd_cloexec(&file, min).unwrap_or(file);
    rustix::io::fcntl_setfd(&high, rustix::io::FdFlags::empty())?;
    Ok(high)
}

/// Redirects stdin, stdout and stderr to `/dev/null`, so that this process keeps no pipe or terminal open.
pub(crate) fn detach_stdio() {
    let null = std::fs::File::options().read(true).write(true).open("/dev/null");
    // Without `/dev/null` they stay open, which only delays EOF for readers.
    if let Ok(null) = null {
        let _ = rustix::stdio::dup2_stdin(&null);
        let _ = rustix::stdio::dup2_stdout(&null);
        let _ = rustix::stdio::dup2_stderr(&null);
    }
}

/// Returns a child's pid as a rustix `Pid`.
pub(crate) fn pid_of(child: &std::process::Child) -> Option<Pid> {
    i32::try_from(child.id()).ok().and_then(Pid::from_raw)
}
