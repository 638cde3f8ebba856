//! `--store-down run` on a store that is only partly down, such as a cluster with a hung shard. A lock that can be reached
//! may have a holder, so the command must not run without it.

use std::time::Duration;

use futures_util::future::join_all;
use leasehold::config::StoreDown;
use leasehold::{Error, Leasehold, LockName};

use super::{NOT_RUN, Run};
use crate::context::{connect, store_activity};
use crate::output::error::Failure;
use crate::sys::signals::Signals;

/// How long a read may take on a fast link, before its lock counts as unreachable.
const READ_TIME: Duration = Duration::from_secs(1);

impl Run<'_> {
    /// Returns whether to acquire after all, although `error` has stopped the checks of pauses and markers.
    pub(super) async fn can_lock_despite(&self, client: &Leasehold, error: &Error) -> bool {
        self.would_run_unlocked(error) && self.reachable_locks(client).await > 0
    }

    /// Handles the error of an acquire. A run with several locks fails if only some of them can be reached.
    pub(super) async fn on_failed_acquire(
        &self,
        client: &Leasehold,
        error: &Error,
        signals: &mut Signals,
    ) -> Result<u8, Failure> {
        let locks = self.plan.names().count();
        if locks > 1
            && self.would_run_unlocked(error)
            && (1..locks).contains(&self.reachable_locks(client).await)
        {
            self.note_failure(error);
            let note = "--store-down run does not apply, because some of the locks can be reached";
            return Err(connect::failure(error, NOT_RUN, false).row("note", note));
        }
        self.on_store_error(error, signals).await
    }

    fn would_run_unlocked(&self, error: &Error) -> bool {
        self.plan.store_down == StoreDown::Run && connect::is_down(error)
    }

    async fn reachable_locks(&self, client: &Leasehold) -> usize {
        let limit = READ_TIME.max(store_activity::slow_request());
        let names: Vec<&LockName> = self.plan.names().collect();
        let reads =
            join_all(names.into_iter().map(|name| self.clock.within(limit, client.inspect(name)))).await;
        reads.iter().flatten().filter(|read| !read.as_ref().is_err_and(connect::is_down)).count()
    }
}
