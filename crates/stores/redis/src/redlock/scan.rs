//! Lists in short steps. One page may need a scan of millions of keys on each node, so it is read in a task that
//! outlives the step.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::store_support::{cursor_at, name_at};
use leasehold_core::{Cursor, LockName, Op, Result, StoreError, StoreErrorKind};
use tokio::task::JoinHandle;

use super::Quorum;

/// How long a step waits for its page.
const STEP_TIME: Duration = Duration::from_millis(100);
/// The most pages that are kept between steps. The oldest are dropped, because a listing may be abandoned.
const MAX_PENDING: usize = 64;
/// The number in a cursor whose page has not been requested.
const NOT_STARTED: u64 = 0;

type Page = JoinHandle<Result<Vec<LockName>>>;

/// The pages that are still being read, by number.
#[derive(Debug, Default)]
pub(super) struct PendingPages {
    last_number: AtomicU64,
    pages: Mutex<BTreeMap<u64, Page>>,
}

impl PendingPages {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Page>> {
        self.pages.lock().ignore_poison()
    }

    fn keep(&self, page: Page) -> u64 {
        let number = self.last_number.fetch_add(1, Ordering::Relaxed) + 1;
        let mut pages = self.lock();
        pages.insert(number, page);
        if pages.len() > MAX_PENDING {
            pages.pop_first();
        }
        number
    }
}

impl Quorum {
    /// Returns the next page if it is ready in time, and otherwise no names. A cursor is the number of a pending
    /// page, followed by the last name returned.
    pub(super) async fn scan_step(
        &self,
        prefix: &str,
        from: Option<&Cursor>,
    ) -> Result<(Vec<LockName>, Option<Cursor>)> {
        let from = from.and_then(|cursor| cursor.as_bytes().split_first_chunk());
        let (number, after) =
            from.map_or((NOT_STARTED, &[][..]), |(number, after)| (u64::from_be_bytes(*number), after));
        let cursor = |number: u64, after: &[u8]| Cursor::new([&number.to_be_bytes(), after].concat());
        let pending = self.0.pending_pages.lock().remove(&number);
        // A repeated step has no task any more. It waits for the caller's timeout, or an outage would never end a listing.
        let is_repeated = number != NOT_STARTED && pending.is_none();
        let mut page = pending.unwrap_or_else(|| {
            let quorum = self.clone();
            let prefix = prefix.to_owned();
            let after = name_at(&Cursor::new(after));
            tokio::spawn(async move { quorum.names(&prefix, after.as_ref()).await })
        });
        let names = if is_repeated {
            Some((&mut page).await)
        } else {
            self.0.clock.within(STEP_TIME, &mut page).await
        };
        let Some(names) = names else {
            return Ok((Vec::new(), Some(cursor(self.0.pending_pages.keep(page), after))));
        };
        let names = names.map_err(|error| {
            StoreError::new(StoreErrorKind::Unexpected, Op::List, self).with_message(error.to_string())
        })??;
        let next = names.last().map(|last| cursor(NOT_STARTED, cursor_at(last).as_bytes()));
        Ok((names, next))
    }
}
