//! Keeps the rest of a scan between two pages of `Store::list`.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use crate::poison::IgnorePoison as _;
use crate::{BootTime, LockName};

/// How many unfinished listings are kept.
const MAX_PAUSED: usize = 4;
/// How long a listing is kept for its next page.
const MAX_PAUSE: Duration = Duration::from_secs(30);

/// The unfinished listings of a store that cannot read names in order, and would otherwise scan all of them
/// for every page. `T` holds the names that are still to come.
#[derive(Debug)]
pub struct Listings<T>(Mutex<VecDeque<Paused<T>>>);

#[derive(Debug)]
struct Paused<T> {
    prefix: String,
    last: LockName,
    since: BootTime,
    rest: T,
}

impl<T> Listings<T> {
    /// Keeps `rest` for the request that continues after `page`.
    pub fn pause(&self, prefix: &str, page: &[LockName], rest: T, now: BootTime) {
        let Some(last) = page.last() else { return };
        let mut all = self.lock(now);
        all.truncate(MAX_PAUSED - 1);
        all.push_front(Paused { prefix: prefix.to_owned(), last: last.clone(), since: now, rest });
    }

    /// Takes the rest of the listing whose latest page ended with `after`.
    pub fn resume(&self, prefix: &str, after: Option<&LockName>, now: BootTime) -> Option<T> {
        let mut all = self.lock(now);
        let index = all.iter().position(|paused| paused.prefix == prefix && Some(&paused.last) == after)?;
        all.remove(index).map(|paused| paused.rest)
    }

    fn lock(&self, now: BootTime) -> MutexGuard<'_, VecDeque<Paused<T>>> {
        let mut all = self.0.lock().ignore_poison();
        all.retain(|paused| now.since(paused.since) < MAX_PAUSE);
        all
    }
}

impl<T> Default for Listings<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_next_page_resumes_a_listing_and_only_once() {
        let [first, last] = ["a1", "a2"].map(|name| LockName::parse(name).unwrap());
        let listings = Listings::default();
        let now = BootTime::from_nanos(0);
        let page = [first.clone(), last.clone()];
        listings.pause("a", &page, 7, now);
        for (prefix, after) in [("a", None), ("a", Some(&first)), ("", Some(&last))] {
            assert_eq!(listings.resume(prefix, after, now), None);
        }
        assert_eq!(listings.resume("a", Some(&last), now), Some(7));
        assert_eq!(listings.resume("a", Some(&last), now), None);
        listings.pause("a", &page, 7, now);
        assert_eq!(listings.resume("a", Some(&last), now.after(MAX_PAUSE)), None);
    }
}
