//! A lock as the read-only commands show it: its state, scope and name.

pub mod ledger_rows;

use leasehold::bindings::strip_namespace;
use leasehold::markers::PeriodSlot;
use leasehold::{Clock, Entry, Holder, Leasehold, LockMode, Marker, Reach, Snapshot};
use schemars::JsonSchema;
use serde::Serialize;

use crate::json::display_json_name;
use crate::ledger::LedgerState;
use leasehold::jobs::OnceSettings;

/// The state of a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// Not held.
    Free,
    /// Not held, and paused.
    Paused,
    /// Held exclusively.
    Held,
    /// Held by readers or with semaphore permits.
    Shared,
    /// In cooldown after a release.
    Cooling,
    /// Held, but its renewal is late.
    Suspect,
    /// The lease has expired, and no other client has acquired the lock yet.
    Expired,
}

display_json_name!(State);

impl State {
    pub fn of(snapshot: &Snapshot) -> Self {
        let holders = &snapshot.holders;
        match holders.first() {
            None if snapshot.closed.is_some() => Self::Cooling,
            None => Self::Free,
            Some(_) if holders.iter().all(Entry::has_expired) => Self::Expired,
            Some(_) if holders.iter().any(Entry::is_late) => Self::Suspect,
            Some(holder) if holder.lock_mode == LockMode::EXCLUSIVE => Self::Held,
            Some(_) => Self::Shared,
        }
    }

    /// Returns whether no lease, cooldown or pause keeps a new holder out. An expired lease does, until it is taken over.
    pub fn is_free(self) -> bool {
        self == Self::Free
    }

    /// Returns the state including pauses. A paused lock that is still held shows as held.
    pub fn with(snapshot: &Snapshot, ledger_state: &LedgerState) -> Self {
        match Self::of(snapshot) {
            Self::Free | Self::Cooling | Self::Expired if ledger_state.paused.is_some() => Self::Paused,
            state => state,
        }
    }

    /// Returns the state for display. States that need attention are uppercase, so that they stand out
    /// without color.
    pub fn label(self) -> String {
        match self {
            Self::Paused | Self::Suspect | Self::Expired => self.to_string().to_uppercase(),
            _ => self.to_string(),
        }
    }
}

/// How far the store's locks reach.
#[derive(Debug, Clone, Copy, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Scope {
    Process,
    Host,
    Fleet,
}

display_json_name!(Scope);

/// Returns the scope for a store's reach.
pub const fn scope(reach: Reach) -> Scope {
    match reach {
        Reach::Process => Scope::Process,
        Reach::Host => Scope::Host,
        _ => Scope::Fleet,
    }
}

/// Why a lease on ZooKeeper can be shorter than `--ttl`.
pub const TTL_CAP: &str = "ZooKeeper limits a TTL to the server's maxSessionTimeout";

/// Whether the store may grant a shorter TTL than was requested: see [`TTL_CAP`].
pub fn caps_ttl(client: &Leasehold) -> bool {
    client.store().starts_with("zookeeper")
}

/// Strips the namespace from a name.
pub fn short_name<'a>(client: &Leasehold, name: &'a str) -> &'a str {
    strip_namespace(name, client.namespace()).unwrap_or(name)
}

/// The start of a hidden lease's name. The owner id follows.
pub const HIDDEN_PREFIX: &str = "lh:waiting:";

/// Whether this name, with or without a namespace, is that of a hidden lease.
pub fn is_hidden(name: &str) -> bool {
    name.contains(HIDDEN_PREFIX)
}

/// Strips the namespace from a name. Returns `None` for other namespaces and for internal locks.
pub fn visible_name<'a>(client: &Leasehold, name: &'a str) -> Option<&'a str> {
    let short = short_name(client, name);
    let in_namespace = client.namespace().is_empty() || short.len() < name.len();
    (in_namespace && !short.starts_with("lh:") && !is_hidden(short)).then_some(short)
}

/// The current slot of a lock's period, and its marker.
#[derive(Debug)]
pub struct Slot {
    pub period: String,
    pub slot: String,
    pub done: Option<Marker>,
}

/// Returns the current slot, using the configured period or else that of the newest marker.
pub fn slot(ledger_state: &LedgerState, once: Option<&OnceSettings>) -> Option<Slot> {
    let wall = Clock::system().wall_micros();
    let slot = match once {
        Some(once) => once.slot(wall),
        None => PeriodSlot::like(ledger_state.markers.first()?, wall)?,
    };
    let done = slot.find(&ledger_state.markers, wall).cloned();
    Some(Slot { period: slot.period().to_string(), slot: slot.key().to_owned(), done })
}

/// Returns whether a holder is a third-party client, which has no token or owner details.
pub fn is_foreign(holder: &Entry) -> bool {
    holder.token.is_none()
}

/// Converts an entry to a `Holder`, if it is one.
pub fn holder(client: &Leasehold, entry: &Entry) -> Option<Holder> {
    Holder::of(entry, client.owner())
}
