//! The document of a lock: its queue and its token counter.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use leasehold_core::store_support::hex_id;
use leasehold_core::{
    BootTime, ClaimId, Counter, Held, LockDelay, LockMode, Note, Owner, Queue, QueueEntry, QueuePolicy,
    ServerTime, StoredCooldown, Token,
};
use serde::{Deserialize, Serialize};

use super::{damaged, micros, span, time};
use crate::error::Result;

/// The most tombstones of one lock. A write that was sent before a release fails without one, by its version.
const MAX_TOMBSTONES: usize = 128;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Lock {
    pub(crate) version: u64,
    /// The last token.
    pub(crate) token: u64,
    claims: Vec<Claim>,
    cooldown: Option<Cooldown>,
    spent: Vec<(String, u64)>,
    /// When the holder was granted or last renewed, by the clock of the client that did so. It is only stored if clients end
    /// leases. A stored document may lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) own_renewed: Option<u64>,
    /// When the cooldown ends, by the clock of the client that started it. The same applies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) own_cooldown_end: Option<u64>,
}

/// The host, user, process id, program and tag.
type Who = (String, String, u32, String, String);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Claim {
    id: String,
    owner: Who,
    note: String,
    mode: (u32, u32),
    wanted: Option<(u32, u32)>,
    #[serde(rename = "reshape")]
    mode_sequence: u32,
    #[serde(with = "Policy")]
    policy: QueuePolicy,
    ttl: u64,
    /// The lock delay, and the minimum hold.
    delay: (u64, u64),
    place: u64,
    since: u64,
    renewed: u64,
    until: u64,
    grant: Option<Grant>,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "QueuePolicy", rename_all = "lowercase")]
enum Policy {
    Now,
    Any,
    Fifo,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Grant {
    token: u64,
    first: u64,
    tokens: u32,
    since: u64,
    renewals: u32,
    tenure: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Cooldown {
    until: u64,
    by: Who,
    note: String,
}

impl Lock {
    pub(crate) fn of(queue: &Queue, counter: Counter) -> Self {
        let Queue { members, cooldown, tombstones, version } = queue;
        let excess = tombstones.iter().count().saturating_sub(MAX_TOMBSTONES);
        let encode =
            |it: &StoredCooldown| Cooldown { until: micros(it.until), by: who(&it.by), note: text(&it.note) };
        Self {
            version: *version,
            token: counter.last,
            claims: members.iter().map(Claim::of).collect(),
            cooldown: cooldown.as_ref().map(encode),
            spent: tombstones.iter().skip(excess).map(|(id, until)| (hex_id(id), micros(until))).collect(),
            own_renewed: None,
            own_cooldown_end: None,
        }
    }

    /// Identifies the first holder's last grant or renewal.
    pub(crate) fn renewal(&self) -> Option<(&str, u32)> {
        let holder = self.claims.first()?;
        Some((&holder.id, holder.grant.as_ref()?.renewals))
    }

    pub(crate) fn to_queue(&self) -> Result<(Queue, Counter)> {
        let queue = || {
            let members = self.claims.iter().map(Claim::to_entry).collect::<Option<_>>()?;
            let mut queue = Queue { members, version: self.version, ..Queue::default() };
            if let Some(Cooldown { until, by, note }) = &self.cooldown {
                queue.cooldown = Some(StoredCooldown {
                    until: time(*until),
                    by: owner(by),
                    note: Note::parse(note).ok()?,
                });
            }
            for (text, until) in &self.spent {
                queue.tombstones.insert(id(text)?, time(*until));
            }
            Some(queue)
        };
        Ok((queue().ok_or_else(damaged)?, Counter { last: self.token }))
    }

    /// Applies the waiters' refreshes. One that is after `limit` is from before a step of the clock.
    pub(crate) fn refresh(&mut self, refreshed: &[(String, ServerTime)], limit: BootTime) {
        let times: HashMap<_, _> = refreshed.iter().map(|(id, at)| (id, at.as_micros())).collect();
        for waiter in self.claims.iter_mut().filter(|claim| claim.grant.is_none()) {
            let at = times.get(&waiter.id).filter(|at| (waiter.renewed..=micros(limit)).contains(at));
            if let Some(&at) = at {
                waiter.until = waiter.until.saturating_add(at - waiter.renewed);
                waiter.renewed = at;
            }
        }
    }

    /// Returns the refreshed ids that are not waiting any more.
    pub(crate) fn departed(&self, refreshed: &[(String, ServerTime)]) -> Vec<String> {
        let waiters: HashSet<_> =
            self.claims.iter().filter(|claim| claim.grant.is_none()).map(|claim| &claim.id).collect();
        refreshed.iter().map(|(id, _)| id).filter(|id| !waiters.contains(id)).cloned().collect()
    }

    /// Forgets the expired tombstones, which are not worth a write.
    pub(crate) fn forget_expired(&mut self, now: BootTime) {
        self.spent.retain(|(_, until)| time(*until) > now);
    }
}

impl Claim {
    fn of(entry: &QueueEntry) -> Self {
        let grant = |held: &Held| Grant {
            token: held.token.get(),
            first: held.first.get(),
            tokens: held.tokens,
            since: micros(held.since),
            renewals: held.renewals,
            tenure: held.tenure,
        };
        let parts = |mode: LockMode| (mode.take(), mode.of());
        Self {
            id: hex_id(entry.id),
            owner: who(&entry.owner),
            note: text(&entry.note),
            mode: parts(entry.lock_mode),
            wanted: entry.upgrade_to.map(parts),
            mode_sequence: entry.mode_sequence,
            policy: entry.queue_policy,
            ttl: span(entry.ttl),
            delay: (span(entry.lock_delay.delay), span(entry.lock_delay.at_least)),
            place: entry.position,
            since: micros(entry.since),
            renewed: micros(entry.renewed),
            until: micros(entry.until),
            grant: entry.held.as_ref().map(grant),
        }
    }

    fn to_entry(&self) -> Option<QueueEntry> {
        let held = |grant: &Grant| {
            let Grant { token, first, tokens, since, renewals, tenure } = *grant;
            Some(Held {
                token: Token::new(token)?,
                first: Token::new(first)?,
                tokens,
                since: time(since),
                renewals,
                tenure,
            })
        };
        let mode = |(take, of)| LockMode::from_parts(take, of).ok();
        let ttl = Duration::from_micros(self.ttl);
        let delay = Duration::from_micros(self.delay.0);
        let at_least = Duration::from_micros(self.delay.1);
        Some(QueueEntry {
            id: id(&self.id)?,
            owner: owner(&self.owner),
            lock_mode: mode(self.mode)?,
            upgrade_to: self.wanted.map_or(Some(None), |wanted| mode(wanted).map(Some))?,
            mode_sequence: self.mode_sequence,
            queue_policy: self.policy,
            ttl,
            lock_delay: LockDelay { delay, at_least },
            note: Note::parse(&self.note).ok()?,
            position: self.place,
            since: time(self.since),
            until: time(self.until),
            renewed: time(self.renewed),
            held: self.grant.as_ref().map_or(Some(None), |grant| held(grant).map(Some))?,
            anchored: false,
            liveness_id: None,
        })
    }
}

fn who(owner: &Owner) -> Who {
    let Owner { host, user, pid, program, tag } = owner.clone();
    (host, user, pid, program, tag)
}

fn owner(who: &Who) -> Owner {
    let (host, user, pid, program, tag) = who.clone();
    Owner { host, user, pid, program, tag }
}

fn text(note: &Note) -> String {
    note.text().unwrap_or_default().to_owned()
}

fn id(text: &str) -> Option<ClaimId> {
    Some(ClaimId::from_bytes(u128::from_str_radix(text, 16).ok()?.to_be_bytes()))
}
