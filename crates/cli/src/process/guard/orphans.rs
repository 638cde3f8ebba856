//! Polls the command's exit status and reaps adopted processes.

use leasehold::fault;
use rustix::process::{Pid, WaitId, WaitIdOptions, WaitOptions, getpid, waitid, waitpid};
use tokio::signal::unix::{SignalKind, signal};

use super::tree::{self, Roots};
use super::{daemons, tracking};
use crate::sys::{os, processes};

/// Reaps this process's children except those in `except`, and returns those still running. If there are none, nothing
/// is left below the reaped ones either. Excluded [`daemons`] do not count as running.
pub(crate) fn reap(except: &[Pid]) -> Vec<Pid> {
    loop {
        let children = processes::children(getpid().as_raw_nonzero().get()).into_iter();
        let mut children: Vec<Pid> =
            children.filter_map(Pid::from_raw).filter(|pid| !except.contains(pid)).collect();
        let listed = children.len();
        children.retain(|pid| !matches!(waitpid(Some(*pid), WaitOptions::NOHANG), Ok(Some(_))));
        let has_reaped = children.len() < listed;
        children.retain(|pid| !daemons::is_excluded(pid.as_raw_nonzero().get()));
        if !children.is_empty() || !has_reaped {
            return children;
        }
        // One of them may have exited after the listing, and left children of its own.
    }
}

/// Like [`reap`], but without a subreaper it also returns the processes that a subreaper would have adopted.
pub(crate) fn remaining(except: &[Pid]) -> Vec<Pid> {
    let mut left = reap(except);
    if !tracking::is_subreaper() {
        let live = Roots::own().live_pids().into_iter().filter_map(Pid::from_raw);
        left.extend(live.filter(|pid| !except.contains(pid)));
    }
    left
}

/// As process 1, reaps the orphans that others have left in the pid namespace, such as those of `docker exec`. Call it
/// on the main thread: the children of other threads are waited for there.
pub(crate) fn reap_as_init(except: &[Pid]) {
    if getpid().is_init() {
        let children = os::own_children().into_iter().filter_map(Pid::from_raw);
        for pid in children.filter(|pid| !except.contains(pid)) {
            let _ = waitpid(Some(pid), WaitOptions::NOHANG);
        }
    }
}

/// Runs `work`, and meanwhile calls [`reap_as_init`] whenever a child exits.
pub(crate) async fn reaping_as_init<T>(except: Option<Pid>, work: impl Future<Output = T>) -> T {
    let reap = async {
        if let Some(Ok(mut sigchld)) = getpid().is_init().then(|| signal(SignalKind::child())) {
            reap_as_init(except.as_slice());
            while sigchld.recv().await.is_some() {
                reap_as_init(except.as_slice());
            }
        }
        std::future::pending().await
    };
    tokio::select! {
        biased;
        done = work => done,
        never = reap => never,
    }
}

/// Returns the command's raw wait status if it has exited, and the result of [`remaining`].
///
/// The command itself is not reaped. While it is a zombie, its pid and process group id cannot be reused.
pub(crate) fn poll(command: Pid, except: &[Pid]) -> (Option<i32>, Vec<Pid>) {
    let counted_before = fault!("descendants_counted_before_exit").then(|| {
        let left = remaining(except);
        let _ = waitid(WaitId::Pid(command), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT);
        left
    });
    // Check for the exit first. Leftover processes are adopted only when the command exits, so counting them
    // earlier could miss some and release the lock while they run.
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT | WaitIdOptions::NOHANG;
    let exited = waitid(WaitId::Pid(command), options).ok().flatten();
    (exited.map(|exited| tree::status(&exited)), counted_before.unwrap_or_else(|| remaining(except)))
}

/// Returns the signal that stopped a child since the last call, if any.
pub(crate) fn stop_signal(child: Pid) -> Option<i32> {
    let options = WaitIdOptions::STOPPED | WaitIdOptions::NOHANG;
    waitid(WaitId::Pid(child), options).ok()??.stopping_signal()
}

/// Returns the number of leftover processes and some of their names, excluding `guard`. There are no names if all have
/// exited since they were found.
pub(crate) fn describe(left: &[Pid], guard: Option<Pid>, command: Pid) -> (u32, String) {
    if left.is_empty() {
        return (0, String::new());
    }
    let roots = Roots { except: guard, ..Roots::own() };
    let (live_pids, names) = roots.describe(Some(command.as_raw_nonzero().get()));
    if live_pids > 0 {
        return (live_pids, names);
    }
    // An exiting process is no longer listed, but may have left children of its own. Nor is one that `/proc` hides.
    let mut pids = left.iter().map(|pid| pid.as_raw_nonzero().get());
    let hidden = pids.find(|pid| !processes::is_zombie(*pid));
    (1, hidden.map(|pid| format!("({pid})")).unwrap_or_default())
}
