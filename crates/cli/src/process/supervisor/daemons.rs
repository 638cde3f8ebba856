//! Searches the leftover processes of a plain crontab line for daemons, which must not keep its lock.

use std::time::Duration;

use leasehold::BootTime;
use leasehold::history::Leftovers;
use leasehold_query::format::sanitize;

use super::{State, Supervisor};
use crate::output::exit;
use crate::process::child::Child;
use crate::process::guard::daemons::DaemonSearch;

/// The time between two searches. No event tells that a process has called `setsid`.
const SEARCH_INTERVAL: Duration = Duration::from_millis(200);

/// The state of the searches, which begin when the line's shell has exited.
#[derive(Debug)]
pub(super) struct DaemonWatch {
    next_search: BootTime,
    has_searched: bool,
    has_warned: bool,
}

impl DaemonWatch {
    pub(super) fn new(now: BootTime) -> Self {
        Self { next_search: now, has_searched: false, has_warned: false }
    }
}

/// Returns when the next search is due. There is none during a stop, whose signal may end a parent and so make its working
/// child look like a daemon.
pub(super) fn next_search(state: &State) -> Option<BootTime> {
    if state.stopped.is_some() {
        return None;
    }
    state.daemon_watch.as_ref().map(|watch| watch.next_search)
}

pub(super) fn search_if_due(now: BootTime, state: &mut State, child: &mut Child) {
    if next_search(state).is_some_and(|at| now >= at)
        && let Some(watch) = &mut state.daemon_watch
    {
        watch.next_search = now.after(SEARCH_INTERVAL);
        child.exclude_daemons();
    }
}

impl Supervisor<'_> {
    pub(super) fn on_searched(&self, search: DaemonSearch, state: &mut State) {
        let (Some(watch), Some(status)) = (&mut state.daemon_watch, state.ended) else { return };
        let DaemonSearch { sessions: _, daemon_names, left, names } = search;
        if !daemon_names.is_empty() && !watch.has_warned {
            watch.has_warned = true;
            self.printer.warn(format_args!(
                "{}: the line has left a daemon, which runs on without the lock: {}. --descendants wait|release|kill to change",
                self.name,
                sanitize(&daemon_names)
            ));
        }
        // At the first search, a daemon may not have its own session yet.
        if watch.has_searched && left > 0 && !self.leftovers.initialized() {
            self.announce_leftovers(Leftovers {
                command_exit: exit::from_status(status),
                count: left,
                names,
            });
        }
        watch.has_searched = true;
    }
}
