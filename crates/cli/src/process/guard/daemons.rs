//! Tells the daemons that a command has left behind from its background jobs, and excludes them from its tree.
//!
//! A daemon is known by its session, so that the processes which it forks later are excluded too.

use std::collections::BTreeSet;
use std::sync::Mutex;

use leasehold::bindings::IgnorePoison as _;
use serde::{Deserialize, Serialize};

use super::tree::{self, Roots};
use crate::sys::{ffi, processes};

/// Maximum number of sessions that one search excludes, so that its result fits in a message.
const MAX_SESSIONS: usize = 1000;

/// The sessions that no walk of this process enters.
static EXCLUDED: Mutex<BTreeSet<i32>> = Mutex::new(BTreeSet::new());

/// The result of one search for daemons.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DaemonSearch {
    /// The sessions that it has excluded.
    pub(crate) sessions: Vec<i32>,
    /// Some names of their processes. Empty if there is nothing to warn of.
    pub(crate) daemon_names: String,
    /// The number of processes that still keep the lock. `names` lists some of them.
    pub(crate) left: u32,
    pub(crate) names: String,
}

/// Excludes the processes of these sessions from the command's tree.
pub(crate) fn exclude(sessions: &[i32]) {
    EXCLUDED.lock().ignore_poison().extend(sessions);
}

pub(super) fn has_excluded_any() -> bool {
    !EXCLUDED.lock().ignore_poison().is_empty()
}

pub(super) fn is_excluded(pid: i32) -> bool {
    has_excluded_any()
        && ffi::session_of(pid).is_some_and(|session| EXCLUDED.lock().ignore_poison().contains(&session))
}

/// Finds the daemons of a command that has exited, and excludes them.
pub(super) fn find_and_exclude(roots: Roots) -> DaemonSearch {
    let mut pids = roots.live_pids();
    // `ssh-agent` forbids tracing, so a `/proc` with `hidepid` hides it even from its own user.
    let children = roots.below.into_iter().flat_map(|pid| processes::children(pid.as_raw_nonzero().get()));
    pids.extend(children.filter(|pid| processes::find(*pid).is_none() && !is_excluded(*pid)));

    // In this order, a session that begins meanwhile is left to the next search.
    let all: BTreeSet<i32> = pids.iter().copied().filter_map(ffi::session_of).collect();
    let working = working_sessions(&pids);
    let sessions: Vec<i32> = all.difference(&working).copied().take(MAX_SESSIONS).collect();
    exclude(&sessions);

    let (mut daemons, left): (Vec<i32>, Vec<i32>) = pids.into_iter().partition(|pid| is_excluded(*pid));
    // The renewer of a script's `acquire` is a daemon too, but ends by itself.
    if let Some(own) = processes::executable(std::process::id().cast_signed()) {
        daemons.retain(|pid| processes::executable(*pid).as_ref() != Some(&own));
    }
    DaemonSearch {
        sessions,
        daemon_names: tree::names(&daemons),
        left: u32::try_from(left.len()).unwrap_or(u32::MAX),
        names: tree::names(&left),
    }
}

/// Returns the command's own session, and those of the descendants of its background jobs. After `su -c work &`, `work`
/// has a session of its own, but is no daemon while `su` waits for it.
fn working_sessions(pids: &[i32]) -> BTreeSet<i32> {
    let own = ffi::session().map_or(0, |session| session.as_raw_nonzero().get());
    let mut sessions = BTreeSet::from([own]);
    let mut seen = BTreeSet::new();
    let mut queue: Vec<i32> = pids.iter().copied().filter(|pid| ffi::session_of(*pid) == Some(own)).collect();
    while let Some(pid) = queue.pop() {
        // The middle process of a double fork may remain as a zombie in its daemon's session.
        if seen.insert(pid) && !processes::is_zombie(pid) {
            sessions.extend(ffi::session_of(pid));
            queue.extend(processes::children(pid));
        }
    }
    sessions
}
