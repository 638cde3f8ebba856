//! Lists lock names by scanning keys.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold_core::store_support::{PAGE_SIZE, is_listed};
use leasehold_core::{BootTime, LockName};

use super::Context;
use crate::conn::commands::scan;
use crate::error::Result;
use crate::schema::keys::{escape_glob, plain_key_of};

/// The `COUNT` hint for `SCAN`. It trades round trips against the time for which one call occupies the server.
const SCAN_COUNT: usize = 5000;
/// The maximum number of locks that are inspected in one round trip.
const PIPELINE_DEPTH: usize = 250;
/// How soon the next page must be requested to count as part of the same listing.
const CONTINUE_WITHIN: Duration = Duration::from_secs(1);

/// The names that a scan found, and whether each had its plain key. The others had only a queue, which may be empty.
type Found = BTreeMap<LockName, bool>;

/// What the latest scan found beyond the page that was returned, so that a listing needs only one scan.
#[derive(Default)]
pub(super) struct LatestScan(Mutex<ScanState>);

#[derive(Default)]
struct ScanState {
    /// The number of scans started. Only the latest is kept, so no listing continues a scan older than itself.
    number: u64,
    rest: Option<Rest>,
}

struct Rest {
    prefix: String,
    after: LockName,
    until: BootTime,
    found: Found,
}

impl LatestScan {
    /// Returns the number of the scan that serves this page, and its names unless it is a new scan.
    fn resume(&self, prefix: &str, after: Option<&LockName>, now: BootTime) -> (u64, Option<Found>) {
        let mut state = self.lock();
        let continues = |rest: &Rest| rest.prefix == prefix && Some(&rest.after) == after && now < rest.until;
        let found = state.rest.take().filter(continues).map(|rest| rest.found);
        state.number += u64::from(found.is_none());
        (state.number, found)
    }

    fn keep(&self, number: u64, rest: Rest) {
        let mut state = self.lock();
        if state.number == number {
            state.rest = Some(rest);
        }
    }

    fn lock(&self) -> MutexGuard<'_, ScanState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Context {
    /// Returns one page of names. Redis has no key index, so the first page scans the whole database.
    pub(crate) async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Vec<LockName>> {
        let (number, found) = self.latest_scan.resume(prefix, after, self.clock.now());
        let mut found = match found {
            Some(found) => found,
            None => self.find_names(prefix, after).await?,
        };
        let mut page = Vec::new();
        while page.len() < PAGE_SIZE && !found.is_empty() {
            let mut checks = Vec::new();
            for _ in 0..PIPELINE_DEPTH.min(PAGE_SIZE - page.len()) {
                let Some((name, held)) = found.pop_first() else { break };
                checks
                    .push(async move { Result::Ok((held || self.is_in_use(&name).await?).then_some(name)) });
            }
            let in_use: Result<Vec<_>> = try_join_all(checks).await;
            page.extend(in_use?.into_iter().flatten());
        }
        if let Some(after) = page.last().cloned() {
            let until = self.deadline_after(CONTINUE_WITHIN);
            self.latest_scan.keep(number, Rest { prefix: prefix.to_owned(), after, until, found });
        }
        Ok(page)
    }

    async fn find_names(&self, prefix: &str, after: Option<&LockName>) -> Result<Found> {
        let wanted = |plain: &str| {
            let name = LockName::parse(plain.strip_prefix(self.prefix())?).ok()?;
            is_listed(&name, prefix, after).then_some(name)
        };
        let mut found = Found::new();
        // One pass finds both held and waited-for locks, because a queue's index key contains the plain key.
        let pattern = format!("*{}{}*", escape_glob(self.prefix()), escape_glob(prefix));
        self.scan_all(&pattern, |key| {
            if key.starts_with("lh:{") {
                // A lock without a holder may still have waiters.
                if let Some(name) = plain_key_of(key).and_then(wanted) {
                    found.entry(name).or_insert(false);
                }
            } else if !key.starts_with("leasehold:") {
                found.extend(wanted(key).map(|name| (name, true)));
            }
        })
        .await?;
        Ok(found)
    }

    async fn is_in_use(&self, name: &LockName) -> Result<bool> {
        let Ok(keys) = self.keys(name) else { return Ok(false) };
        let snapshot = self.read_state(name, &keys).await?.snapshot(name);
        Ok(!snapshot.holders.is_empty() || !snapshot.waiters.is_empty() || snapshot.closed.is_some())
    }

    async fn scan_all(&self, pattern: &str, mut each: impl FnMut(&str)) -> Result<()> {
        for node in self.router.all().await? {
            let mut cursor = "0".to_owned();
            loop {
                let (next, keys) = scan(&node, &cursor, pattern, SCAN_COUNT).await?;
                keys.iter().for_each(|key| each(key));
                if next == "0" {
                    break;
                }
                cursor = next;
            }
        }
        Ok(())
    }
}
