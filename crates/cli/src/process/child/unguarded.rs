//! What `run` does for its guard where orphans go to process 1, as on macOS.

use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;
use std::time::Duration;

use super::{Child, ChildEvent};
use crate::process::guard::{self, Guard};

/// Delay between rounds of killing, because a killed process takes a moment to exit.
const ROUND_DELAY: Duration = Duration::from_millis(50);

impl Child {
    /// Tells the guard of the command's processes, before a signal can make orphans of them.
    pub(super) fn report_processes(&mut self) {
        if let Some(request) = guard::tracking_request(self.guard.as_ref().and_then(Guard::pid)) {
            self.send(&request);
        }
    }

    /// Kills the processes of a command whose guard is dead, and returns once none is left.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub(super) async fn kill_unguarded(&mut self) -> ChildEvent {
        while guard::kill_adopted(None) > 0 {
            tokio::time::sleep(ROUND_DELAY).await;
        }
        self.all_exited = true;
        if self.exited {
            return ChildEvent::AllExited;
        }
        self.on_exit(ExitStatus::from_raw(libc::SIGKILL), false, 0, String::new())
    }
}
