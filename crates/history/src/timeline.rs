//! Reconstructs each claim's timeline from its records.

use std::collections::HashMap;
use std::time::Duration;

use leasehold_core::{BootTime, LockMode, LockName, QueuePolicy, Token, WAITER_TTL};

use crate::{ClaimKey, FaultKind, Happened, Record, Violation};

/// A queue entry was certainly refreshed in time if its responses are closer together than this. The margin
/// allows for a store clock that runs slightly fast.
const SURELY_KEPT: Duration = WAITER_TTL.saturating_sub(Duration::from_millis(100));

/// The timeline of one claim.
#[derive(Debug, Clone)]
pub(super) struct Story {
    pub(super) key: ClaimKey,
    pub(super) name: LockName,
    pub(super) share: LockMode,
    pub(super) turn: QueuePolicy,
    /// When it was first requested.
    pub(super) asked: BootTime,
    /// A lower bound on when the store granted it: the time of the last request that was told to wait, or
    /// else of the first request.
    pub(super) since: BootTime,
    /// When the store first responded that it was queued.
    pub(super) queued: Option<BootTime>,
    /// Whether its queue entry certainly never expired.
    pub(super) steady: bool,
    /// When the grant was returned, and its token.
    pub(super) granted: Option<(BootTime, Token)>,
    /// Until when the holder may have acted on the lease.
    pub(super) end: BootTime,
    last_ask: BootTime,
    valid_until: BootTime,
    ended: Option<BootTime>,
    releasing: bool,
}

/// All claim timelines, and the violations found while building them.
#[derive(Debug, Default)]
pub(super) struct Stories {
    pub(super) all: Vec<Story>,
    pub(super) renewals: u64,
    pub(super) faults: u64,
    pub(super) violations: Vec<Violation>,
}

impl Stories {
    /// Builds the timelines. Records of different processes may be interleaved in any way, but each process's
    /// records must be in time order.
    pub(super) fn from_records(records: &[Record]) -> Self {
        let mut ordered: Vec<&Record> = records.iter().collect();
        // A stable sort keeps the order of a process's records that have equal timestamps.
        ordered.sort_by_key(|record| record.at);
        let mut stories = Self::default();
        let mut at: HashMap<ClaimKey, usize> = HashMap::new();
        let mut killed: HashMap<u32, BootTime> = HashMap::new();
        for record in ordered {
            let key = (record.process, record.claim);
            if let Happened::Fault(kind) = &record.what {
                stories.faults += 1;
                if *kind == FaultKind::Killed {
                    killed.entry(record.process).or_insert(record.at);
                }
                continue;
            }
            stories.renewals += u64::from(matches!(record.what, Happened::Renewed { .. }));
            let told = match at.get(&key) {
                Some(index) => stories.all[*index].tell(record),
                None => Story::begin(record).map(|story| {
                    at.insert(key, stories.all.len());
                    stories.all.push(story);
                }),
            };
            stories.violations.extend(told.err());
        }
        for story in &mut stories.all {
            let ends = [Some(story.valid_until), story.ended, killed.get(&story.key.0).copied()];
            story.end = ends.into_iter().flatten().min().unwrap_or(story.valid_until);
        }
        stories
    }
}

impl Story {
    fn begin(record: &Record) -> Result<Self, Violation> {
        let key = (record.process, record.claim);
        let Happened::Asked { name, attempt: _, turn, share } = &record.what else {
            return Err(Violation::Impossible { key, why: "it was never asked for" });
        };
        let asked = record.at;
        Ok(Self {
            key,
            name: name.clone(),
            share: *share,
            turn: *turn,
            asked,
            since: asked,
            queued: None,
            steady: true,
            granted: None,
            end: asked,
            last_ask: asked,
            valid_until: asked,
            ended: None,
            releasing: false,
        })
    }

    fn tell(&mut self, record: &Record) -> Result<(), Violation> {
        let (key, at) = (self.key, record.at);
        let impossible = |why| Err(Violation::Impossible { key, why });
        match &record.what {
            Happened::Asked { name, attempt: _, turn, share } => {
                self.last_ask = at;
                if (name, turn, share) != (&self.name, &self.turn, &self.share) {
                    return impossible("it was asked for again as something else");
                }
            }
            Happened::Queued if self.granted.is_some() => return impossible("it waits after it was granted"),
            Happened::Queued => {
                self.answered(at);
                self.since = self.last_ask;
                self.queued.get_or_insert(at);
            }
            Happened::Granted { .. } if self.granted.is_some() => {
                return Err(Violation::GrantedTwice { key });
            }
            Happened::Granted { token, valid_until } => {
                self.answered(at);
                self.granted = Some((at, *token));
                self.valid_until = *valid_until;
            }
            Happened::Renewed { .. } if self.granted.is_none() => {
                return impossible("renewed, never granted");
            }
            Happened::Renewed { valid_until } => {
                if self.ended.is_some() || at > self.valid_until {
                    return Err(Violation::Revived { key });
                }
                self.valid_until = *valid_until;
            }
            Happened::ReleaseCalled => {
                self.releasing = true;
                self.ended.get_or_insert(at);
            }
            Happened::Released if !self.releasing => return impossible("released without a call"),
            Happened::Lost if self.granted.is_none() => return impossible("lost, never granted"),
            Happened::Lost => {
                self.ended.get_or_insert(at);
            }
            Happened::Released | Happened::GaveUp | Happened::Fault(_) => {}
        }
        Ok(())
    }

    /// Notes a response. After a long gap, the entry may have expired and rejoined at the back of the queue.
    fn answered(&mut self, at: BootTime) {
        if self.queued.is_some() && at.since(self.since) > SURELY_KEPT {
            self.steady = false;
        }
    }

    /// Returns the grant, if any: when it was returned, its token, and until when it may have been used.
    pub(super) fn held(&self) -> Option<(BootTime, Token, BootTime)> {
        self.granted.map(|(from, token)| (from, token, self.end))
    }

    /// Returns whether this claim must be granted before `other`, given that it was queued first.
    pub(super) fn goes_before(&self, other: &Self) -> bool {
        let strict = self.turn == QueuePolicy::Fifo || other.turn == QueuePolicy::Fifo;
        strict && self.steady && self.share.excludes(other.share)
    }
}
