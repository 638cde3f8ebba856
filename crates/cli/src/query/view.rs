//! A lock as the read-only commands show it: its state and its versioned JSON format.

pub(crate) mod ledger_rows;

use leasehold::marks::PeriodSlot;
use leasehold::{Clock, Entry, Holder, Leasehold, LockMode, Marker, Reach, Snapshot};
use serde_json::{Value, json};

use crate::context::leases;
use crate::output::format::{millis, utc};
use crate::query::ledger::Look;
use crate::query::once::Once;

/// The displayed state of a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    Free,
    /// Not held, and paused.
    Paused,
    Held,
    Shared,
    /// In cooldown after a release.
    Cooling,
    /// Held, but its renewal is late.
    Suspect,
    /// The lease has expired, and no other client has acquired the lock yet.
    Expired,
}

impl State {
    pub(crate) fn of(snapshot: &Snapshot) -> Self {
        let holders = &snapshot.holders;
        match holders.first() {
            None if snapshot.closed.is_some() => Self::Cooling,
            None => Self::Free,
            Some(_) if holders.iter().all(|holder| holder.left.is_zero()) => Self::Expired,
            // A lease is renewed after a third of its TTL.
            Some(_) if holders.iter().any(|holder| holder.renewed > holder.ttl / 2) => Self::Suspect,
            Some(holder) if holder.share == LockMode::EXCLUSIVE => Self::Held,
            Some(_) => Self::Shared,
        }
    }

    /// Returns the state including pauses. A paused lock that is still held shows as held.
    pub(crate) fn with(snapshot: &Snapshot, look: &Look) -> Self {
        match Self::of(snapshot) {
            Self::Free | Self::Cooling if look.paused.is_some() => Self::Paused,
            state => state,
        }
    }

    pub(crate) const fn word(self) -> &'static str {
        match self {
            Self::Free => "free",
            Self::Paused => "paused",
            Self::Held => "held",
            Self::Shared => "shared",
            Self::Cooling => "cooling",
            Self::Suspect => "suspect",
            Self::Expired => "expired",
        }
    }

    /// Returns the state for display. States that need attention are uppercase, so that they stand out
    /// without color.
    pub(crate) fn shown(self) -> String {
        match self {
            Self::Paused | Self::Suspect | Self::Expired => self.word().to_uppercase(),
            _ => self.word().to_owned(),
        }
    }
}

/// Returns the kind of primitive, inferred from the mode of the first holder or waiter.
fn kind(snapshot: &Snapshot) -> Option<&'static str> {
    let share = snapshot.holders.first().or(snapshot.waiters.first())?.share;
    Some(match share {
        LockMode::EXCLUSIVE => "mutex",
        LockMode::SHARED | LockMode::UPGRADEABLE => "rwlock",
        _ => "semaphore",
    })
}

/// Returns the `scope` value for a store's reach.
pub(crate) const fn scope(reach: Reach) -> &'static str {
    match reach {
        Reach::Process => "process",
        Reach::Host => "host",
        _ => "fleet",
    }
}

/// Why a lease on ZooKeeper can be shorter than `--ttl`.
pub(crate) const TTL_CAP: &str = "ZooKeeper limits a TTL to the server's maxSessionTimeout";

/// Whether the store may grant a shorter TTL than was requested: see [`TTL_CAP`].
pub(crate) fn caps_ttl(client: &Leasehold) -> bool {
    client.store().starts_with("zookeeper")
}

/// Strips the namespace from a name.
pub(crate) fn typed<'a>(client: &Leasehold, name: &'a str) -> &'a str {
    let space = client.namespace();
    if space.is_empty() {
        name
    } else {
        name.strip_prefix(space).and_then(|name| name.strip_prefix(':')).unwrap_or(name)
    }
}

/// Strips the namespace from a name. Returns `None` for other namespaces and for internal locks.
pub(crate) fn within<'a>(client: &Leasehold, name: &'a str) -> Option<&'a str> {
    let typed = typed(client, name);
    let is_here = client.namespace().is_empty() || typed.len() < name.len();
    (is_here && !typed.starts_with("lh:") && !leases::is_hidden(typed)).then_some(typed)
}

/// Builds the `--json` object. Every key is always present, unknown values are null, and claim ids are
/// omitted.
pub(crate) fn object(
    client: &Leasehold,
    snapshot: &Snapshot,
    look: &Look,
    once: Option<&Once>,
    reserved: bool,
) -> Value {
    let now = snapshot.server_time.map_or_else(|| Clock::system().wall_micros(), |time| time.as_micros());
    let at = Moments { now };
    let token = snapshot.holders.first().and_then(|holder| holder.token);
    let waiters = snapshot.waiters.iter().enumerate();
    json!({
        "v": 1,
        "name": typed(client, snapshot.name.as_str()),
        "kind": kind(snapshot),
        "state": State::with(snapshot, look).word(),
        "reserved": reserved,
        "token": token.map(leasehold::Token::get),
        "holders": snapshot.holders.iter().map(|entry| at.holder(entry)).collect::<Vec<_>>(),
        "waiters": waiters.map(|(index, entry)| at.waiter(index, entry)).collect::<Vec<_>>(),
        "once": slot(look, once).map(|slot| json!({"period": slot.period, "slot": slot.slot, "done": slot.done.is_some()})),
        "last_ok": look.history.ok.as_ref().map(|good| json!({
            "ended_at": at.ago(good.ago), "host": good.host, "ms": good.ms, "exit_code": 0,
        })),
        "skips_since_ok": look.history.first_ago.map(|_| look.history.skips),
        "scope": scope(client.capabilities().reach),
        "store": client.store(),
    })
}

/// The current slot of a lock's period, and its marker.
pub(crate) struct Slot {
    pub(crate) period: String,
    pub(crate) slot: String,
    pub(crate) done: Option<Marker>,
}

/// Returns the current slot, using the configured period or else that of the newest marker.
pub(crate) fn slot(look: &Look, once: Option<&Once>) -> Option<Slot> {
    let wall = Clock::system().wall_micros();
    let slot = match once {
        Some(once) => once.slot(wall),
        None => PeriodSlot::like(look.marks.first()?, wall)?,
    };
    let done = slot.find(&look.marks, wall).cloned();
    Some(Slot { period: slot.period().to_string(), slot: slot.key().to_owned(), done })
}

/// Converts ages to timestamps, using the store's clock if the snapshot has it.
struct Moments {
    now: u64,
}

impl Moments {
    fn ago(&self, age: std::time::Duration) -> Option<String> {
        utc(self.now.saturating_sub(millis(age).saturating_mul(1000)))
    }

    fn ahead(&self, left: std::time::Duration) -> Option<String> {
        utc(self.now.saturating_add(millis(left).saturating_mul(1000)))
    }

    fn holder(&self, entry: &Entry) -> Value {
        let Entry { owner, note, age, renewed, renewals, left, ttl, .. } = entry;
        let (ends, ours) = (!entry.never_ends(), !is_foreign(entry));
        json!({
            "id": owner.id(), "host": owner.host, "user": owner.user, "pid": ours.then_some(owner.pid),
            "command": owner.program, "note": note.text(),
            "acquired_at": ours.then(|| self.ago(*age)), "renewed_at": ours.then(|| self.ago(*renewed)),
            "expires_at": ends.then(|| self.ahead(*left)), "ttl_ms": (ends && ours).then(|| millis(*ttl)),
            "left_ms": ends.then(|| millis(*left)), "renewals": ours.then_some(renewals), "at_most_at": null,
        })
    }

    fn waiter(&self, index: usize, entry: &Entry) -> Value {
        let Entry { owner, age, .. } = entry;
        json!({
            "id": owner.id(), "host": owner.host, "since": self.ago(*age), "position": index + 1,
            "gives_up_at": null,
        })
    }
}

/// Returns whether a holder is a third-party client, which has no token or owner details.
pub(crate) fn is_foreign(holder: &Entry) -> bool {
    holder.token.is_none()
}

/// Converts an entry to a `Holder`, if it is one.
pub(crate) fn holder(client: &Leasehold, entry: &Entry) -> Option<Holder> {
    Holder::of(entry, client.owner())
}
