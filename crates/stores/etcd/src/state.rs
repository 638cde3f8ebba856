//! Lock state: the queue as read from the cluster, and this client's own claims and waiters.

pub(crate) mod claims;
mod hints;
pub(crate) mod leases;
pub(crate) mod ledger_leases;
pub(crate) mod queue;
mod tries;
pub(crate) mod waiters;

use std::collections::btree_set;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use leasehold_core::store_support::Listings;
use leasehold_core::{Clock, Error, LockName, Op, Result as StoreResult};
use tokio::sync::watch;

use crate::config::Settings;
use crate::conn::Connection;
use crate::error::Failure;
use crate::schema::keys::LockKeys;
use crate::state::claims::LocalClaims;
use crate::state::hints::{BatchLimit, Contention, LongQueue};
use crate::state::leases::SharedLeases;
use crate::state::ledger_leases::LedgerLeases;
use crate::state::tries::Tries;
use crate::state::waiters::Waiters;

/// What the operations of one store share.
pub(crate) struct Context {
    pub(crate) settings: Settings,
    pub(crate) conn: Arc<Connection>,
    pub(crate) waiters: Arc<Waiters>,
    pub(crate) claims: LocalClaims,
    pub(crate) leases: SharedLeases,
    pub(crate) ledger_leases: LedgerLeases,
    /// Each task that revokes a released claim's leases has a receiver.
    revocations: watch::Sender<()>,
    /// Whether an anchored claim has been submitted.
    pub(crate) has_claimed: AtomicBool,
    pub(crate) contention: Contention,
    pub(crate) tries: Tries,
    pub(crate) long_queue: LongQueue,
    pub(crate) batch_limit: BatchLimit,
    pub(crate) listings: Listings<btree_set::IntoIter<LockName>>,
    pub(crate) clock: Clock,
}

impl Context {
    pub(crate) fn new(settings: Settings, clock: Clock) -> StoreResult<Self> {
        let conn = Arc::new(Connection::new(&settings)?);
        Ok(Self {
            waiters: Arc::new(Waiters::new(&settings.prefix)),
            claims: LocalClaims::default(),
            leases: SharedLeases::new(conn.clone(), clock.clone()),
            ledger_leases: LedgerLeases::default(),
            revocations: watch::Sender::new(()),
            has_claimed: AtomicBool::new(false),
            contention: Contention::default(),
            tries: Tries::default(),
            long_queue: LongQueue::default(),
            batch_limit: BatchLimit::default(),
            listings: Listings::default(),
            settings,
            conn,
            clock,
        })
    }

    pub(crate) fn keys(&self, name: &LockName) -> LockKeys {
        LockKeys::new(&self.settings.prefix, name)
    }

    /// Revokes leases that have no keys, in the background. They expire if that fails.
    pub(crate) fn revoke_later(&self, leases: Vec<i64>) {
        for lease in leases {
            let conn = self.conn.clone();
            let mut closing = self.revocations.subscribe();
            tokio::spawn(async move {
                tokio::select! {
                    _ = conn.revoke(lease) => {}
                    Ok(()) = closing.changed() => {}
                }
            });
        }
    }

    /// Gives the revocations in the background one timeout to finish, and ends the rest.
    pub(crate) async fn finish_revocations(&self) {
        let _ = tokio::time::timeout(self.conn.timeout(), self.revocations.closed()).await;
        self.revocations.send_replace(());
    }

    /// Returns a function that converts an internal failure to the public error for this operation.
    pub(crate) fn error_for(&self, op: Op, name: Option<&LockName>) -> impl Fn(Failure) -> Error {
        move |failure| {
            let failure = if self.cannot_have_written(op) { failure.not_executed() } else { failure };
            failure.into_error(op, name, &self.settings.label)
        }
    }

    /// Returns whether an operation is certain to have written no key. gRPC sends requests without awaiting the
    /// server's greeting, but a claim needs the response to a read or to a lease grant before it can write.
    pub(crate) fn cannot_have_written(&self, op: Op) -> bool {
        op == Op::Claim && !self.conn.has_answered()
    }
}

impl Drop for Context {
    fn drop(&mut self) {
        self.waiters.close();
    }
}
