//! The lock operations. Each applies the queue state machine to a lock's rows in a short transaction.

mod acquire;
mod gate;
mod group_commit;
pub(crate) mod list;
mod pinned;
mod refresh;
mod release;
mod renew;
mod request;
mod shared;
pub(crate) mod shortcuts;
mod sweep;
mod transaction;

use std::sync::Arc;

use tokio::sync::Semaphore;

use self::gate::Gate;
use self::group_commit::Lanes;
use self::refresh::Refreshes;
use self::shortcuts::ShortcutState;
use crate::conn::Client;
use crate::conn::database::Database;
use crate::conn::pool::MAX_RENEWAL_CONNECTIONS;
use crate::state::known_locks::KnownLocks;
use crate::state::ungranted::UngrantedClaims;
use crate::watch::Watcher;

/// The state that operations share.
#[derive(Debug)]
pub(crate) struct Context<D: Database> {
    pub(crate) client: Arc<Client<D>>,
    pub(crate) watcher: Arc<Watcher<D>>,
    lanes: Lanes,
    refreshes: Refreshes,
    /// Limits the renewals that may wait for a row lock, so that one connection is left for the others.
    renewal_waits: Semaphore,
    /// Lets one withdrawal at a time wait in the server, so that a connection is left for releases.
    withdrawal_waits: Semaphore,
    gate: Option<Gate>,
    ungranted: UngrantedClaims,
    pub(crate) shortcuts: Option<ShortcutState>,
    known: KnownLocks,
}

impl<D: Database> Context<D> {
    pub(crate) fn new(client: Client<D>, listener_id: Arc<str>) -> Self {
        let client = Arc::new(client);
        let watcher = Arc::new(Watcher::new(client.clone(), listener_id));
        let shortcuts = ShortcutState::new::<D>(client.pool.database.table_prefix(), watcher.address());
        let shortcuts = shortcuts.filter(|_| client.shedlock.is_none());
        Self {
            gate: Gate::new::<D>(client.pool.database.table_prefix()),
            ungranted: UngrantedClaims::default(),
            shortcuts,
            watcher,
            client,
            lanes: Lanes::default(),
            refreshes: Refreshes::new(),
            renewal_waits: Semaphore::new(MAX_RENEWAL_CONNECTIONS - 1),
            withdrawal_waits: Semaphore::new(1),
            known: KnownLocks::default(),
        }
    }
}
