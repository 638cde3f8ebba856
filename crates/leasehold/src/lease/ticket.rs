//! Lease tickets, which carry a lease between processes.

use std::fmt;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use leasehold_core::{
    Claim, ClaimId, ConfigError, Entry, LockDelay, LockMode, LockName, Note, Owner, QueuePolicy, Result,
    Tenure, Token,
};
use serde::{Deserialize, Serialize};

use crate::client::Leasehold;
use crate::engine::Engine;
use crate::engine::ops::transfer;
use crate::lease::Lease;
use crate::lease::acquire::revalidate;

/// The credentials needed to renew and release a lease. Treat a ticket as a secret: it gives full control of
/// the lease.
///
/// Created by [`Lease::ticket`](crate::Lease::ticket) or [`Leasehold::find`](crate::Leasehold::find), and
/// passed to [`Leasehold::resume`](crate::Leasehold::resume) in this or another process. Send it through a
/// pipe, never in a command-line argument, an environment variable or a file that other users can read.
#[derive(Clone)]
pub struct LeaseTicket {
    pub(crate) claim: Claim,
    pub(crate) tenure: Tenure,
    /// Whether the holder has handed the lease over, which permits a takeover.
    pub(crate) transferring: bool,
}

/// The serialized form of a ticket. Exported tickets contain it, so a new field needs a default.
#[derive(Serialize, Deserialize)]
struct Serialized {
    name: String,
    id: [u8; 16],
    owner: (String, String, u32, String, String),
    #[serde(rename = "share")]
    lock_mode: (u32, u32),
    #[serde(rename = "reshape")]
    mode_sequence: u32,
    ttl_ns: u64,
    delay_ns: u64,
    at_least_ns: u64,
    anchored: bool,
    given: bool,
    note: String,
    tenure: u32,
    token: u64,
}

impl LeaseTicket {
    /// Builds a ticket from a holder's entry in a snapshot.
    pub(crate) fn of(name: &LockName, entry: &Entry) -> Option<Self> {
        let token = entry.token?;
        let tenure = Tenure { count: entry.tenure, token, note: entry.note.clone() };
        let id = entry.id;
        let owner = Arc::new(entry.owner.clone());
        let mode = (entry.lock_mode, entry.mode_sequence);
        let claim = claim(name.clone(), id, owner, mode, entry.ttl, entry.note.clone(), false);
        Some(Self { claim, tenure, transferring: false })
    }

    /// Returns the lock name.
    #[must_use]
    pub fn name(&self) -> &LockName {
        &self.claim.name
    }

    /// Returns the fencing token.
    #[must_use]
    pub fn token(&self) -> Token {
        self.tenure.token
    }

    /// Returns the holder's public ID: `host/pid/tag`.
    #[must_use]
    pub fn owner_id(&self) -> String {
        self.claim.owner.id()
    }

    /// Serializes the ticket, to be piped to a process that uses the same version of this crate.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let Claim {
            name,
            id,
            owner,
            lock_mode,
            mode_sequence,
            queue_policy: _,
            ttl,
            note: _,
            anchored,
            lock_delay,
            ..
        } = &self.claim;
        let nanos = |duration: Duration| u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        let Owner { host, user, pid, program, tag } = Owner::clone(owner);
        let serialized = Serialized {
            name: name.to_string(),
            id: id.to_bytes(),
            owner: (host, user, pid, program, tag),
            lock_mode: (lock_mode.take(), lock_mode.of()),
            mode_sequence: *mode_sequence,
            ttl_ns: nanos(*ttl),
            delay_ns: nanos(lock_delay.delay),
            at_least_ns: nanos(lock_delay.at_least),
            anchored: *anchored,
            given: self.transferring,
            note: self.tenure.note.text().unwrap_or("").to_owned(),
            tenure: self.tenure.count,
            token: self.tenure.token.get(),
        };
        // Serializing numbers and strings cannot fail.
        serde_json::to_vec(&serialized).unwrap_or_default()
    }

    /// Parses the output of [`to_bytes`](Self::to_bytes).
    ///
    /// # Errors
    ///
    /// Returns an error if the bytes are not a ticket in this version's format.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self> {
        let invalid =
            || ConfigError::new("invalid lease ticket: it is malformed or from an incompatible version");
        let serialized: Serialized = serde_json::from_slice(bytes).map_err(|_| invalid())?;
        let Serialized { name, id, owner, lock_mode, mode_sequence, ttl_ns, delay_ns, at_least_ns, .. } =
            serialized;
        let Serialized { anchored, given: transferring, note, tenure, token, .. } = serialized;
        let (host, user, pid, program, tag) = owner;
        let owner = Arc::new(Owner { host, user, pid, program, tag });
        let lock_mode = LockMode::from_parts(lock_mode.0, lock_mode.1).map_err(|_| invalid())?;
        let note = Note::parse(&note).map_err(|_| invalid())?;
        let token = Token::new(token).ok_or_else(invalid)?;
        let name = LockName::parse(&name)?;
        let id = ClaimId::from_bytes(id);
        let ttl = Duration::from_nanos(ttl_ns);
        let delay = Duration::from_nanos(delay_ns);
        let at_least = Duration::from_nanos(at_least_ns);
        let claim = claim(name, id, owner, (lock_mode, mode_sequence), ttl, note.clone(), anchored);
        let claim = Claim { lock_delay: LockDelay { delay, at_least }, ..claim };
        Ok(Self { claim, tenure: Tenure { count: tenure, token, note }, transferring })
    }
}

impl Leasehold {
    /// Returns a ticket for the lease on `name` that has `token`, or `None` if there is no such lease. This
    /// is for scripts whose steps run as separate processes.
    ///
    /// # Errors
    ///
    /// Returns an error if the name is invalid or the store request fails.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn find(&self, name: impl AsRef<str>, token: Token) -> Result<Option<LeaseTicket>> {
        let snapshot = self.inspect(name).await?;
        let holder =
            snapshot.holders.iter().find(|holder| holder.token == Some(token) && !holder.has_expired());
        Ok(holder.and_then(|holder| LeaseTicket::of(&snapshot.name, holder)))
    }

    /// Resumes the lease of a ticket. Renews it immediately, then manages it as if this client had acquired
    /// it.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Lost`](crate::Error::Lost) if the store no longer has the lease. Also fails if the
    /// store request fails, or if the ticket comes from [`Lease::hand_over`] and must be [taken
    /// over](Self::take_over) instead.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the lease may have been renewed once.
    pub async fn resume(&self, ticket: LeaseTicket) -> Result<Lease> {
        if ticket.transferring {
            let message = format!("the lease of {} is being handed over to another owner", ticket.name());
            return Err(ConfigError::new(message).help("take it over instead of resuming it").into());
        }
        let client = self.client.clone();
        let adopt = async move |engine: Rc<Engine>| {
            let mut lease = Lease::new(transfer::adopt(&engine, ticket.claim, ticket.tenure).await?, client);
            // If the caller is cancelled, the lease still belongs to the ticket's other users.
            lease.keeps_on_drop = true;
            Result::<_>::Ok(lease)
        };
        let mut lease = self.client.on_engine(|engine| adopt(engine).boxed_local()).await??;
        revalidate(&[&lease]).await?;
        lease.keeps_on_drop = false;
        Ok(lease)
    }
}

/// Rebuilds an already granted claim. Fields that matter only while acquiring get default values.
fn claim(
    name: LockName,
    id: ClaimId,
    owner: Arc<Owner>,
    (lock_mode, mode_sequence): (LockMode, u32),
    ttl: Duration,
    note: Note,
    anchored: bool,
) -> Claim {
    let queue_policy = QueuePolicy::Now;
    let lock_delay = LockDelay::NONE;
    let tokens = 1;
    let succeeds = None;
    Claim {
        name,
        id,
        owner,
        lock_mode,
        mode_sequence,
        queue_policy,
        ttl,
        note,
        anchored,
        lock_delay,
        succeeds,
        tokens,
        seen: None,
        proposed: None,
        not_after: None,
    }
}

impl fmt::Debug for LeaseTicket {
    /// Omits the claim ID, which is enough to release the lease.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LeaseTicket")
            .field("name", &self.claim.name)
            .field("token", &self.tenure.token)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticket_round_trips_and_debug_hides_its_id() {
        let owner =
            Owner { host: "h".into(), user: "u".into(), pid: 7, program: "p".into(), tag: "t".into() };
        let name = LockName::parse("a \"b\"").unwrap();
        let id = ClaimId::random().unwrap();
        let note = Note::parse("job #1").unwrap();
        let claim = claim(
            name,
            id,
            owner.into(),
            (LockMode::EXCLUSIVE, 4),
            Duration::from_millis(1500),
            note.clone(),
            true,
        );
        let lock_delay = LockDelay { delay: Duration::from_secs(2), at_least: Duration::from_secs(9) };
        let claim = Claim { lock_delay, ..claim };
        let tenure = Tenure { count: 3, token: Token::new(99).unwrap(), note };
        let ticket = LeaseTicket { claim, tenure, transferring: true };
        let back = LeaseTicket::from_bytes(&ticket.to_bytes()).unwrap();
        let LeaseTicket { claim, tenure, transferring } = &ticket;
        assert_eq!((&back.claim, &back.tenure, back.transferring), (claim, tenure, *transferring));
        assert!(LeaseTicket::from_bytes(b"{}").is_err());
        assert!(!format!("{ticket:?}").contains(&format!("{id:?}")));
    }
}
