//! Signal actions and masks, and the ones that this process inherited.

use std::io;
use std::mem::MaybeUninit;
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::sync::OnceLock;

use rustix::process::{Pid, Signal};

use crate::sys::{kernel, os};

/// Signals that this process must not ignore as its caller did. Rust's runtime ignores SIGPIPE in every program and
/// resets it in every child, and a process that ignores SIGCHLD cannot wait for its children.
const RESET: [i32; 2] = [libc::SIGPIPE, libc::SIGCHLD];

/// What the caller passed on to this process.
struct Inherited {
    /// For each of [`RESET`].
    ignored: [bool; RESET.len()],
    mask: libc::sigset_t,
}

static INHERITED: OnceLock<Inherited> = OnceLock::new();

// SAFETY: the C runtime calls each entry of this section once before `main`; this one needs nothing of Rust's runtime.
#[used]
#[cfg_attr(target_os = "linux", unsafe(link_section = ".init_array"))]
#[cfg_attr(target_os = "macos", unsafe(link_section = "__DATA,__mod_init_func,mod_init_funcs"))]
static RECORD_INHERITED: extern "C" fn() = {
    extern "C" fn record() {
        INHERITED.get_or_init(|| Inherited { ignored: RESET.map(is_ignored), mask: mask() });
    }
    record
};

/// Returns whether a signal is ignored, for example because of nohup or `&` in a script.
pub(crate) fn is_ignored(signal: i32) -> bool {
    let mut action = MaybeUninit::<libc::sigaction>::zeroed();
    // SAFETY: with a null `act`, the call only writes the current action to our buffer, which is large
    // enough. All bits zero is a valid `sigaction`, so reading it is sound even if the call failed.
    let action = unsafe {
        libc::sigaction(signal, std::ptr::null(), action.as_mut_ptr());
        action.assume_init()
    };
    action.sa_sigaction == libc::SIG_IGN
}

/// Ignores a signal until dropped. A child started meanwhile inherits that.
pub(crate) struct Ignored {
    signal: i32,
    before: libc::sigaction,
}

impl Ignored {
    pub(crate) fn new(signal: i32) -> Self {
        // SAFETY: all bits zero is a valid `sigaction`, and SIG_IGN installs no handler.
        unsafe {
            let mut ignore: libc::sigaction = std::mem::zeroed();
            let mut before: libc::sigaction = std::mem::zeroed();
            ignore.sa_sigaction = libc::SIG_IGN;
            libc::sigaction(signal, &raw const ignore, &raw mut before);
            Self { signal, before }
        }
    }
}

impl Drop for Ignored {
    fn drop(&mut self) {
        // SAFETY: this restores the action that the kernel reported for the same signal.
        unsafe {
            libc::sigaction(self.signal, &raw const self.before, std::ptr::null_mut());
        }
    }
}

/// Restores the default action of SIGCHLD, in case the caller ignored it. Call it before any handler is installed.
pub(crate) fn reset_sigchld() {
    // SAFETY: SIG_DFL installs no handler.
    unsafe {
        libc::signal(libc::SIGCHLD, libc::SIG_DFL);
    }
}

/// Gives the child the signal mask and the ignored signals that this process started with.
pub(crate) fn inherit_signals(command: &mut Command) -> &mut Command {
    let Some(Inherited { ignored, mask: inherited }) = INHERITED.get() else { return command };
    let current = mask();
    let same_mask = (1..=os::last_signal()).all(|signal| has(&current, signal) == has(inherited, signal));
    // Without a closure, std can use the faster `posix_spawn`.
    if same_mask && !ignored.contains(&true) {
        return command;
    }
    // SAFETY: both calls are async-signal-safe, SIG_IGN installs no handler, and the mask is static.
    unsafe {
        command.pre_exec(move || {
            for (signal, _) in RESET.into_iter().zip(ignored).filter(|(_, ignored)| **ignored) {
                libc::signal(signal, libc::SIG_IGN);
            }
            libc::pthread_sigmask(libc::SIG_SETMASK, inherited, std::ptr::null_mut());
            Ok(())
        })
    }
}

/// Returns this thread's signal mask.
fn mask() -> libc::sigset_t {
    let mut mask = MaybeUninit::<libc::sigset_t>::zeroed();
    // SAFETY: without a new set, the call only writes the current one to our buffer. All bits zero is a valid set.
    unsafe {
        libc::pthread_sigmask(libc::SIG_BLOCK, std::ptr::null(), mask.as_mut_ptr());
        mask.assume_init()
    }
}

fn has(set: &libc::sigset_t, signal: i32) -> bool {
    // SAFETY: the call only reads the set, and rejects an invalid number.
    unsafe { libc::sigismember(set, signal) == 1 }
}

/// Returns whether this thread blocks a signal. Async-signal-safe.
pub(super) fn is_blocked(signal: i32) -> bool {
    has(&mask(), signal)
}

/// Blocks or unblocks signals in this thread. Async-signal-safe.
pub(crate) fn set_blocked(signals: impl IntoIterator<Item = i32>, blocked: bool) {
    let mut set = MaybeUninit::<libc::sigset_t>::zeroed();
    let how = if blocked { libc::SIG_BLOCK } else { libc::SIG_UNBLOCK };
    // SAFETY: the set is large enough, and all bits zero is a valid set.
    unsafe {
        libc::sigemptyset(set.as_mut_ptr());
        for signal in signals {
            libc::sigaddset(set.as_mut_ptr(), signal);
        }
        libc::pthread_sigmask(how, set.as_ptr(), std::ptr::null_mut());
    }
}

/// Converts the number of a named or real-time signal.
pub(crate) fn to_signal(number: i32) -> Option<Signal> {
    let is_real_time = os::real_time_signals().contains(&number);
    // SAFETY: the number is valid, and the C library reserves only those below SIGRTMIN.
    Signal::from_named_raw(number)
        .or_else(|| is_real_time.then(|| unsafe { Signal::from_raw_unchecked(number) }))
}

/// The sender of a signal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sender {
    /// For example, a process outside this pid namespace.
    Unknown,
    /// The kernel, on behalf of a terminal or a timer.
    Kernel,
    Process(Pid),
}

/// Catches these signals, except those that are ignored, and unblocks them. `handler` must be async-signal-safe. A
/// process has one handler: the first.
///
/// Call it before signal-hook or tokio registers the same signals: their handler calls the one that it replaces first.
pub(crate) fn catch(
    signals: &[i32],
    handler: impl Fn(i32, Sender) + Send + Sync + 'static,
) -> io::Result<()> {
    type Handler = Box<dyn Fn(i32, Sender) + Send + Sync>;
    static HANDLER: OnceLock<(Handler, os::Senders)> = OnceLock::new();

    extern "C" fn handle(signal: i32, info: *mut libc::siginfo_t, _: *mut libc::c_void) {
        // SAFETY: with SA_SIGINFO the kernel passes a valid `siginfo_t`, in which any bits are a valid pid. The location
        // of `errno` is valid in every thread.
        unsafe {
            let errno = *kernel::errno_location();
            if let Some((handler, senders)) = HANDLER.get() {
                handler(signal, senders.of(signal, (*info).si_code, (*info).si_pid()));
            }
            *kernel::errno_location() = errno;
        }
    }

    HANDLER.set((Box::new(handler), os::Senders::new())).map_err(|_| io::ErrorKind::AlreadyExists)?;
    for signal in signals.iter().copied().filter(|signal| !is_ignored(*signal)) {
        // SAFETY: all bits zero is a valid `sigaction`, and the handler is async-signal-safe. The call fails only for a
        // signal that an emulator reserves, which then keeps its action.
        unsafe {
            let mut action: libc::sigaction = std::mem::zeroed();
            action.sa_sigaction = handle as *const () as libc::sighandler_t;
            action.sa_flags = libc::SA_SIGINFO | libc::SA_RESTART;
            // Handlers do not nest, so signals are recorded in the order of their delivery.
            libc::sigfillset(&raw mut action.sa_mask);
            libc::sigaction(signal, &raw const action, std::ptr::null_mut());
        }
    }
    set_blocked(signals.iter().copied(), false);
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn detects_ignored_signals() {
        // Rust ignores SIGPIPE in every program, and nothing sets SIGUSR2 in this one.
        assert!(super::is_ignored(libc::SIGPIPE));
        assert!(!super::is_ignored(libc::SIGUSR2));
    }
}
