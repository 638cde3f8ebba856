//! Checks the size of a lock's nodes before they are read, because a response has no size limit.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::future::try_join3;
use leasehold_core::{BootTime, LockName};

use crate::conn::Session;
use crate::conn::client::{check_children, check_data};
use crate::error::Result;
use crate::schema::node::MAX_QUEUE_LENGTH;
use crate::state::Context;

/// The maximum number of nodes in a lock's directory. It leaves room for claims that are about to be refused.
const MAX_NODES: usize = 2 * MAX_QUEUE_LENGTH;
/// How long a check is trusted. It costs a round trip, which a lock in frequent use should rarely pay.
const VALID_FOR: Duration = Duration::from_secs(10);
const MAX_REMEMBERED: usize = 4096;

/// When each lock last passed the check.
#[derive(Debug, Default)]
pub(crate) struct CheckedSizes(Mutex<HashMap<LockName, BootTime>>);

impl CheckedSizes {
    fn lock(&self) -> MutexGuard<'_, HashMap<LockName, BootTime>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Fails if the queue or the cooldowns of a lock are too large to read.
pub(crate) async fn check_size(cx: &Context, session: &Session, name: &LockName) -> Result<()> {
    let now = cx.clock.now();
    if cx.checked.lock().get(name).is_some_and(|at| now.since(*at) < VALID_FOR) {
        return Ok(());
    }
    let paths = [cx.paths.queue(name), cx.paths.cooldown(name), cx.paths.deferred_cooldowns(name)];
    let [queue, cooldown, deferred] = &paths;
    let stats = try_join3(session.stat(queue), session.stat(cooldown), session.stat(deferred)).await?;
    stats.0.map_or(Ok(()), |stat| check_children(queue, &stat, MAX_NODES))?;
    stats.1.map_or(Ok(()), |stat| check_data(cooldown, &stat))?;
    stats.2.map_or(Ok(()), |stat| check_children(deferred, &stat, MAX_NODES))?;
    let mut checked = cx.checked.lock();
    if checked.len() >= MAX_REMEMBERED {
        checked.clear();
    }
    checked.insert(name.clone(), now);
    Ok(())
}
