//! Checks the size of a lock's nodes before they are read, because a response has no size limit.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use futures_util::future::try_join3;
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, LockName};

use crate::conn::Session;
use crate::conn::client::{check_children, check_data};
use crate::conn::protocol::Stat;
use crate::error::Result;
use crate::schema::node::MAX_QUEUE_LENGTH;
use crate::state::Context;

/// The maximum number of nodes in a lock's directory. It leaves room for claims that are about to be refused.
const MAX_NODES: usize = 2 * MAX_QUEUE_LENGTH;
/// How long a check is trusted. It costs a round trip, which a lock in frequent use should rarely pay.
pub(super) const VALID_FOR: Duration = Duration::from_secs(10);
const MAX_REMEMBERED: usize = 4096;

/// When each lock last passed the check.
#[derive(Debug, Default)]
pub(crate) struct CheckedSizes {
    passed: Mutex<HashMap<LockName, BootTime>>,
    /// Whether the last lock that was not used lately had no directory.
    expects_new_locks: AtomicBool,
}

impl CheckedSizes {
    fn lock(&self) -> MutexGuard<'_, HashMap<LockName, BootTime>> {
        self.passed.lock().ignore_poison()
    }

    fn has_passed(&self, name: &LockName, now: BootTime) -> bool {
        self.lock().get(name).is_some_and(|at| now.since(*at) < VALID_FOR)
    }

    pub(crate) fn pass(&self, name: &LockName, now: BootTime) {
        let mut passed = self.lock();
        if passed.len() >= MAX_REMEMBERED {
            passed.clear();
        }
        passed.insert(name.clone(), now);
    }

    pub(crate) fn expect_new_locks(&self, expects: bool) {
        self.expects_new_locks.store(expects, Ordering::Relaxed);
    }

    /// Returns whether the lock is likely to have no directory.
    pub(crate) fn is_likely_new(&self, name: &LockName, now: BootTime) -> bool {
        self.expects_new_locks.load(Ordering::Relaxed) && !self.has_passed(name, now)
    }
}

/// What a size check has shown of a lock.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Outline {
    /// It has no directory and no cooldown.
    New,
    /// It has this empty directory, and no cooldown.
    Free(Stat),
    /// It has nodes, or was not checked again.
    Unknown,
}

/// Fails if the queue or the cooldowns of a lock are too large to read.
pub(crate) async fn check_size(cx: &Context, session: &Session, name: &LockName) -> Result<Outline> {
    let now = cx.clock.now();
    if cx.checked.has_passed(name, now) {
        return Ok(Outline::Unknown);
    }
    let paths = [cx.paths.queue(name), cx.paths.cooldown(name), cx.paths.deferred_cooldowns(name)];
    let [queue, cooldown, deferred] = &paths;
    let stats = try_join3(session.stat(queue), session.stat(cooldown), session.stat(deferred)).await?;
    stats.0.map_or(Ok(()), |stat| check_children(queue, &stat, MAX_NODES))?;
    stats.1.map_or(Ok(()), |stat| check_data(cooldown, &stat))?;
    stats.2.map_or(Ok(()), |stat| check_children(deferred, &stat, MAX_NODES))?;
    cx.checked.pass(name, now);
    cx.checked.expect_new_locks(stats.0.is_none());
    let has_nodes = stats.1.is_some() || stats.0.iter().chain(&stats.2).any(|stat| stat.num_children > 0);
    Ok(if has_nodes { Outline::Unknown } else { stats.0.map_or(Outline::New, Outline::Free) })
}
