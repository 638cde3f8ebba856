//! Lock state: the queue and cooldowns as read from a server, and this client's own claims.

pub(crate) mod claims;
pub(crate) mod cooldown;
pub(crate) mod leftovers;
pub(crate) mod listing;
pub(crate) mod queue;
pub(crate) mod relocate;
pub(crate) mod size;
pub(crate) mod surveys;

use std::collections::VecDeque;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use leasehold_core::store_support::Listings;
use leasehold_core::{Clock, Error, LockName, Op};
use tokio::task::AbortHandle;

use crate::config::Settings;
use crate::conn::multi_read::MultiRead;
use crate::conn::pool::SessionPool;
use crate::error::Failure;
use crate::schema::paths::Paths;
use crate::state::claims::LocalClaims;
use crate::state::leftovers::Leftovers;
use crate::state::listing::Candidates;
use crate::state::size::CheckedSizes;
use crate::state::surveys::Surveys;

/// What the operations of one store share.
pub(crate) struct Context {
    pub(crate) label: String,
    pub(crate) failover_ttl: Option<std::time::Duration>,
    pub(crate) paths: Paths,
    pub(crate) sessions: SessionPool,
    pub(crate) multi_read: MultiRead,
    pub(crate) claims: LocalClaims,
    pub(crate) leftovers: Leftovers,
    pub(crate) listings: Listings<Candidates>,
    /// The nodes that unfinished sweeps have yet to examine.
    pub(crate) sweeps: Listings<VecDeque<String>>,
    pub(crate) checked: CheckedSizes,
    pub(crate) surveys: Surveys,
    pub(crate) clock: Clock,
    /// The number of consecutive claims that had to wait.
    pub(crate) wait_streak: AtomicUsize,
    /// Whether the last claim came with an allowance. Waiters then stay in the session of their TTL.
    pub(crate) slow_link: AtomicBool,
    /// The background task that removes expired claims.
    pub(crate) expiry_task: OnceLock<AbortHandle>,
}

impl Context {
    pub(crate) fn new(settings: Settings, clock: Clock) -> Self {
        let paths = Paths::new(&settings.root);
        let sessions = SessionPool::new(&settings, &paths, &clock);
        Self {
            failover_ttl: (settings.servers.len() > 1).then(|| settings.tick * 20),
            label: settings.label,
            paths,
            sessions,
            multi_read: MultiRead::default(),
            claims: LocalClaims::default(),
            leftovers: Leftovers::default(),
            listings: Listings::default(),
            sweeps: Listings::default(),
            checked: CheckedSizes::default(),
            surveys: Surveys::default(),
            clock,
            wait_streak: AtomicUsize::new(0),
            slow_link: AtomicBool::new(false),
            expiry_task: OnceLock::new(),
        }
    }

    /// Returns a function that converts an internal failure to the public error for this operation.
    pub(crate) fn error_for(&self, op: Op, name: Option<&LockName>) -> impl Fn(Failure) -> Error {
        move |failure| failure.into_error(op, name, &self.label)
    }
}

impl Drop for Context {
    fn drop(&mut self) {
        if let Some(expiry_task) = self.expiry_task.get() {
            expiry_task.abort();
        }
        self.sessions.close();
    }
}
