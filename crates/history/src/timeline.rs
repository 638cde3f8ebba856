//! Reconstructs each claim's timeline from its records.

use std::collections::HashMap;
use std::time::Duration;

use leasehold_core::{BootTime, LockMode, LockName, QueuePolicy, Token, WAITER_TTL};

use crate::{ClaimKey, DELIVERED_LOST, EventKind, FaultKind, Record, Violation};

/// A queue entry was certainly refreshed in time if its responses are closer together than this. The margin
/// allows for a store clock that runs slightly fast.
const MAX_REFRESH_GAP: Duration = WAITER_TTL.saturating_sub(Duration::from_millis(100));

/// MongoDB and Kubernetes report a wait after failing to join the queue for this long, so such a response proves no place.
const SLOW_JOIN: Duration = Duration::from_millis(1500);

/// The timeline of one claim.
#[derive(Debug, Clone)]
pub(super) struct Timeline {
    pub(super) key: ClaimKey,
    pub(super) name: LockName,
    pub(super) lock_mode: LockMode,
    pub(super) queue_policy: QueuePolicy,
    /// When it was first requested.
    pub(super) asked: BootTime,
    /// A lower bound on when the store granted it: the time of the last request that was told to wait, or
    /// else of the first request.
    pub(super) since: BootTime,
    /// When the store first responded that it was queued.
    pub(super) queued: Option<BootTime>,
    /// Whether its queue entry certainly never expired.
    pub(super) never_expired: bool,
    /// When the grant was returned, and its token.
    pub(super) granted: Option<(BootTime, Token)>,
    /// Until when the holder may have acted on the lease.
    pub(super) end: BootTime,
    last_request: BootTime,
    valid_until: BootTime,
    ended: Option<BootTime>,
    releasing: bool,
}

/// All claim timelines, and the violations found while building them.
#[derive(Debug, Default)]
pub(super) struct Timelines {
    pub(super) all: Vec<Timeline>,
    pub(super) renewals: u64,
    pub(super) faults: u64,
    pub(super) violations: Vec<Violation>,
}

impl Timelines {
    /// Builds the timelines. Records of different processes may be interleaved in any way, but each process's
    /// records must be in time order.
    pub(super) fn from_records(records: &[Record]) -> Self {
        let mut ordered: Vec<&Record> = records.iter().collect();
        // A stable sort keeps the order of a process's records that have equal timestamps.
        ordered.sort_by_key(|record| record.at);
        let mut timelines = Self::default();
        let mut at: HashMap<ClaimKey, usize> = HashMap::new();
        let mut killed: HashMap<u32, BootTime> = HashMap::new();
        for record in ordered {
            let key = (record.process, record.claim);
            if let EventKind::Fault(kind) = &record.what {
                timelines.faults += 1;
                if *kind == FaultKind::Killed {
                    killed.entry(record.process).or_insert(record.at);
                }
                continue;
            }
            timelines.renewals += u64::from(matches!(record.what, EventKind::Renewed { .. }));
            let applied = match at.get(&key) {
                Some(index) => timelines.all[*index].apply(record),
                None => Timeline::begin(record).map(|timeline| {
                    at.insert(key, timelines.all.len());
                    timelines.all.push(timeline);
                }),
            };
            timelines.violations.extend(applied.err());
        }
        for timeline in &mut timelines.all {
            let ends = [Some(timeline.valid_until), timeline.ended, killed.get(&timeline.key.0).copied()];
            timeline.end = ends.into_iter().flatten().min().unwrap_or(timeline.valid_until);
        }
        timelines
    }
}

impl Timeline {
    fn begin(record: &Record) -> Result<Self, Violation> {
        let key = (record.process, record.claim);
        let EventKind::Asked { name, attempt: _, queue_policy, lock_mode } = &record.what else {
            return Err(Violation::Impossible { key, why: "no request was recorded" });
        };
        let asked = record.at;
        Ok(Self {
            key,
            name: name.clone(),
            lock_mode: *lock_mode,
            queue_policy: *queue_policy,
            asked,
            since: asked,
            queued: None,
            never_expired: true,
            granted: None,
            end: asked,
            last_request: asked,
            valid_until: asked,
            ended: None,
            releasing: false,
        })
    }

    fn apply(&mut self, record: &Record) -> Result<(), Violation> {
        let key = self.key;
        let at = record.at;
        let impossible = |why| Err(Violation::Impossible { key, why });
        match &record.what {
            EventKind::Asked { name, attempt: _, queue_policy, lock_mode } => {
                self.last_request = at;
                if (name, queue_policy, lock_mode) != (&self.name, &self.queue_policy, &self.lock_mode) {
                    return impossible("a repeated request differs from the first");
                }
            }
            EventKind::Queued if self.granted.is_some() => return impossible("queued after it was granted"),
            EventKind::Queued => {
                self.note_response(at);
                self.never_expired &= at.since(self.last_request) < SLOW_JOIN;
                self.since = self.last_request;
                self.queued.get_or_insert(at);
            }
            EventKind::Granted { .. } if self.granted.is_some() => {
                return Err(Violation::GrantedTwice { key });
            }
            EventKind::Granted { token, valid_until } => {
                self.note_response(at);
                self.granted = Some((at, *token));
                self.valid_until = *valid_until;
                if *valid_until == DELIVERED_LOST {
                    return Err(Violation::DeliveredLost { key });
                }
            }
            EventKind::Renewed { .. } if self.granted.is_none() => {
                return impossible("renewed, never granted");
            }
            EventKind::Renewed { valid_until } => {
                if self.ended.is_some() || at > self.valid_until {
                    return Err(Violation::Revived { key });
                }
                self.valid_until = *valid_until;
            }
            EventKind::ReleaseCalled => {
                self.releasing = true;
                self.ended.get_or_insert(at);
            }
            EventKind::Released if !self.releasing => return impossible("released without a release call"),
            EventKind::Lost if self.granted.is_none() => return impossible("lost, never granted"),
            EventKind::Lost => {
                self.ended.get_or_insert(at);
            }
            EventKind::Released | EventKind::GaveUp | EventKind::Fault(_) => {}
        }
        Ok(())
    }

    /// Notes a response. After a long gap, the entry may have expired and rejoined at the back of the queue.
    fn note_response(&mut self, at: BootTime) {
        if self.queued.is_some() && at.since(self.since) > MAX_REFRESH_GAP {
            self.never_expired = false;
        }
    }

    /// Returns the grant, if any: when it was returned, its token, and until when it may have been used.
    pub(super) fn held(&self) -> Option<(BootTime, Token, BootTime)> {
        self.granted.map(|(from, token)| (from, token, self.end))
    }

    /// Returns whether this claim must be granted before `other`, given that it was queued first.
    pub(super) fn must_precede(&self, other: &Self) -> bool {
        let strict = self.queue_policy == QueuePolicy::Fifo || other.queue_policy == QueuePolicy::Fifo;
        strict && self.never_expired && self.lock_mode.excludes(other.lock_mode)
    }
}
