//! Renews leases in batches, without letting a locked row delay the others.
//!
//! A user's transaction can pin a lease's row for any time. A batch therefore skips locked rows, and each skipped lock
//! then waits for its rows alone.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::TryFutureExt as _;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use leasehold_core::{Backoff, Clock, ErrorDetail, LockName, Op, Queue, Renew, Renewal, StoreErrorKind};

use crate::conn::database::Database;
use crate::conn::pool::Priority;
use crate::error::{Failure, Result};
use crate::ops::Context;
use crate::ops::transaction::WaitFor;
use crate::schema::rows::Loaded;
use crate::schema::shedlock::is_taken_over;

/// Maximum locks per transaction. It covers a batch of the engine, which on a slow link has time for only one.
const MAX_BATCH: usize = 100;
/// Leases with this TTL are always renewed with the idle timeout of a slow link. If the link turns slow, the usual one would
/// cost the connection, and a new login much of the lease.
const LONG_TTL: Duration = Duration::from_secs(10);
/// How long finished renewals are held back for those whose rows were locked, besides a few round trips.
const MAX_GRACE: Duration = Duration::from_millis(200);
/// That time is also at most the shortest TTL divided by this.
const GRACE_DIVISOR: u32 = 16;
/// How long a renewal queues for the right to wait in the server, which pinned leases may keep for seconds.
const PERMIT_WAIT: Duration = Duration::from_millis(25);
/// The delays between the attempts of a renewal whose rows are locked.
const POLL: Backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(250)).with_jitter(0.5);

/// Renewals by lock, each with its index in the batch.
type Groups<'a> = BTreeMap<&'a LockName, Vec<(usize, &'a Renew)>>;
/// Results by those indices.
type Renewed = BTreeMap<usize, Result<Renewal>>;

impl<D: Database> Context<D> {
    pub(crate) async fn renew(&self, batch: &[Renew]) -> Vec<leasehold_core::Result<Renewal>> {
        let mut groups = Groups::new();
        for (index, renew) in batch.iter().enumerate() {
            groups.entry(&renew.claim.name).or_default().push((index, renew));
        }
        let mut results = Renewed::new();
        if groups.len() > 1 {
            results = self.try_renew(&groups, WaitFor::Nothing).await;
        }
        let mut alone = FuturesUnordered::new();
        for (name, mut group) in groups {
            group.retain(|(index, _)| !results.contains_key(index));
            if let Some(&(_, first)) = group.first() {
                alone.push(self.renew_alone(Groups::from([(name, group)]), first));
            }
        }
        if results.is_empty() {
            results = alone.next().await.unwrap_or_default();
        }
        let rest = async {
            while let Some(renewed) = alone.next().await {
                results.extend(renewed);
            }
        };
        let grace = batch.iter().map(|renew| renew.claim.ttl / GRACE_DIVISOR).fold(MAX_GRACE, Duration::min);
        // Their own transaction takes two round trips. Another client on as slow a link keeps the row for one more.
        let _ = tokio::time::timeout(grace + 3 * self.client.pool.pace.round_trip(), rest).await;
        let result = |(index, renew): (usize, &Renew)| {
            let result = results.remove(&index).unwrap_or_else(|| Err(row_locked()));
            result.map_err(|failure| {
                failure.into_error(Op::Renew, Some(&renew.claim.name), self.client.label())
            })
        };
        batch.iter().enumerate().map(result).collect()
    }

    /// Tries to renew the leases of one lock until some have a result. Waits in the server if it may, because polling
    /// can miss the gaps between other transactions.
    async fn renew_alone(&self, group: Groups<'_>, first: &Renew) -> Renewed {
        let mut backoff = POLL;
        let mut slept = Duration::ZERO;
        for wait_for in [WaitFor::Name, WaitFor::Lease(first.claim.id)].into_iter().cycle() {
            let renewed = match tokio::time::timeout(PERMIT_WAIT, self.renewal_waits.acquire()).await {
                Ok(_permit) => self.try_renew(&group, wait_for).await,
                Err(_) => self.try_renew(&group, WaitFor::Nothing).await,
            };
            if !renewed.is_empty() || slept >= self.client.pool.database.timeout() {
                return renewed;
            }
            let delay = backoff.next_delay();
            tokio::time::sleep(delay).await;
            slept += delay;
        }
        Renewed::new()
    }

    /// Renews the leases whose rows it can lock. The others get no result.
    async fn try_renew(&self, groups: &Groups<'_>, wait_for: WaitFor) -> Renewed {
        let names: Vec<&LockName> = groups.keys().copied().collect();
        let mut results = Renewed::new();
        let renew = |name: &LockName, loaded: &Loaded, queue: &mut Queue| {
            (apply(groups.get(name).map_or(&[], Vec::as_slice), loaded, queue), Clock::system().now())
        };
        let are_long = groups.values().flatten().all(|(_, renew)| renew.claim.ttl >= LONG_TTL);
        for names in names.chunks(MAX_BATCH) {
            let attempt = || self.update_unpinned(Priority::Renewal, are_long, names, wait_for, renew);
            match self.client.retry(|| attempt().map_err(Failure::final_if_table_lock)).await {
                Ok(locks) => {
                    for (mut renewed, seen) in locks {
                        for result in renewed.values_mut() {
                            if let Ok(Renewal::Kept { ttl: _, server_time }) = result {
                                self.client.pool.pace.advance(server_time, seen);
                            }
                        }
                        results.extend(renewed);
                    }
                }
                Err(failure) => {
                    let failed = names.iter().flat_map(|name| &groups[name]);
                    results.extend(failed.map(|(index, _)| (*index, Err(failure.clone()))));
                }
            }
        }
        results
    }
}

fn apply(group: &[(usize, &Renew)], loaded: &Loaded, queue: &mut Queue) -> Renewed {
    let is_taken = is_taken_over(queue);
    let renew = |&(index, Renew { claim, tenure, .. }): &(usize, &Renew)| {
        (index, Ok(if is_taken { Renewal::Lost } else { queue.renew(loaded.at, claim.id, tenure) }))
    };
    group.iter().filter(|(_, renew)| !loaded.pinned.contains(&renew.claim.id)).map(renew).collect()
}

fn row_locked() -> Failure {
    Failure::new(StoreErrorKind::Unavailable, "another transaction has locked the lease's row")
        .detail(ErrorDetail::RowLock)
        .help("keep transactions that use KEEP_LEASE shorter than half of the TTL")
        .unknown()
}
