//! Converts recorded events to operations, each with the interval in which it took effect.

use std::collections::BTreeMap;
use std::time::Duration;

use leasehold::BootTime;

use super::model::{Kind, LeaseId, Mode, Step};
use super::record::{Event, EventKind, Records};
use super::wgl::{NEVER, Operation, Stamp};

/// The history of one lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct History {
    /// The primitive.
    pub kind: Kind,
    /// The operations.
    pub operations: Vec<Operation>,
    /// Contradictory results that one holder received, which no order can explain.
    pub broken: Vec<String>,
}

/// Upper bounds on how long abandoned state stays in the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ExpiryBounds {
    /// For a lease, counted from its last known renewal.
    pub lease: Duration,
    /// For an abandoned claim.
    pub claim: Duration,
}

/// Splits a run into one history per lock. All its leases must have used `ttl`.
#[must_use]
pub fn histories(records: &Records, ttl: Duration, expiry_bounds: Option<ExpiryBounds>) -> Vec<History> {
    let Records { kinds, events, deaths } = records;
    let of = |name: usize, kind: Kind| {
        let mut by_lease: BTreeMap<LeaseId, Vec<(Stamp, &Event)>> = BTreeMap::new();
        for (at, event) in events.iter().enumerate().filter(|(_, event)| event.name == name) {
            by_lease.entry(event.lease_id).or_default().push((stamp(at), event));
        }
        let times = Times { events, ttl, expiry_bounds };
        let mut history = History { kind, operations: Vec::new(), broken: Vec::new() };
        for (lease_id, lease_events) in by_lease {
            let host = lease_events[0].1.host;
            let death =
                deaths.iter().find(|(dead, ..)| *dead == host).map(|(_, at, time)| (stamp(*at), *time));
            let mut replay =
                Replay { lease_id, lease_events: &lease_events, times: &times, death, history: &mut history };
            replay.record();
        }
        history
    };
    kinds.iter().enumerate().map(|(name, kind)| of(name, *kind)).collect()
}

fn stamp(at: usize) -> Stamp {
    Stamp::try_from(at).unwrap_or(NEVER)
}

/// Maps times to event indices.
struct Times<'a> {
    events: &'a [Event],
    ttl: Duration,
    expiry_bounds: Option<ExpiryBounds>,
}

impl Times<'_> {
    /// The first event at this time or later.
    fn from(&self, time: BootTime) -> Stamp {
        stamp(self.events.partition_point(|event| event.at < time))
    }

    /// Returns the last event within `long` after `time`, or `NEVER` if that is past the end.
    fn within(&self, time: BootTime, long: Option<Duration>) -> Stamp {
        let Some(long) = long else { return NEVER };
        let after = self.events.partition_point(|event| event.at <= time.after(long));
        if after == self.events.len() { NEVER } else { stamp(after.saturating_sub(1)) }
    }
}

impl Times<'_> {
    /// Counts the `forget` calls that may have taken effect between `from` and `to`.
    fn forgotten(&self, name: usize, from: Stamp, to: Stamp) -> usize {
        let of_it = || self.events.iter().enumerate().filter(|(_, event)| event.name == name);
        let asked = of_it().filter(|(at, event)| event.what == EventKind::Forgetting && stamp(*at) < to);
        let between = |(asked, event): &(usize, &Event)| {
            let response = of_it().find(|(at, other)| at > asked && other.lease_id == event.lease_id);
            response
                .is_none_or(|(at, response)| stamp(at) > from || response.what == EventKind::MayHaveForgotten)
        };
        asked.filter(between).count()
    }
}

/// One acquire, and the lease that it may have led to.
struct Replay<'a> {
    lease_id: LeaseId,
    lease_events: &'a [(Stamp, &'a Event)],
    times: &'a Times<'a>,
    death: Option<(Stamp, BootTime)>,
    history: &'a mut History,
}

/// The state of a lease while its events are replayed.
struct LeaseState {
    /// Until when it was guaranteed to be valid.
    valid_until: BootTime,
    /// When the holder was notified of its loss.
    lost: Option<BootTime>,
    token: u64,
    /// The start of an unconfirmed upgrade, which may have taken effect briefly.
    pending_upgrade: Option<(Stamp, Mode)>,
}

impl Replay<'_> {
    fn push(&mut self, from: Stamp, to: Stamp, step: Step) {
        // The interval may lie entirely between two consecutive events.
        let to = to.max(from);
        self.history.operations.push(Operation { from, to, step });
    }

    fn broken(&mut self, at: Stamp, why: &str) {
        self.history.broken.push(format!("event {at}, #{}: {why}", self.lease_id));
    }

    fn claim_expiry(&self, since: BootTime) -> Stamp {
        self.times.within(since, self.times.expiry_bounds.map(|expiry_bounds| expiry_bounds.claim))
    }

    fn lease_expiry(&self, since: BootTime) -> Stamp {
        self.times.within(since, self.times.expiry_bounds.map(|expiry_bounds| expiry_bounds.lease))
    }

    fn record(&mut self) {
        let (asked, first) = self.lease_events[0];
        if first.what == EventKind::Forgetting {
            return match self.lease_events.get(1).map(|(to, response)| (*to, response.what)) {
                Some((to, EventKind::Forgot)) => self.push(asked, to, Step::Forgotten),
                Some((to, EventKind::NothingToForget)) => self.push(asked, to, Step::NotDone),
                _ => self.push(asked, NEVER, Step::Forgotten),
            };
        }
        let EventKind::Requested(mode) = first.what else {
            return self.broken(asked, "a result came before its request");
        };
        let Some((answered, response)) = self.lease_events.get(1).copied() else {
            // There was no response: the host died or the run ended.
            let to = self.death.map_or(NEVER, |(_, died)| self.claim_expiry(died));
            if let Some((_, died)) = self.death {
                self.allow_late_grant(asked, (first.at, died), mode);
            }
            return self.uncertain(asked, to, mode);
        };
        match response.what {
            EventKind::Granted(token, remaining) => {
                self.push(asked, answered, Step::Granted { lease_id: self.lease_id, mode, token });
                if matches!(mode, Mode::Read | Mode::Upgradeable | Mode::Permits { .. }) {
                    self.allow_late_grant(asked, (first.at, response.at), mode);
                }
                // A lease may already have expired when the caller receives it.
                let ended = remaining.is_zero();
                let valid_until = if ended { BootTime::default() } else { response.at.after(remaining) };
                self.replay_lease(LeaseState { valid_until, lost: None, token, pending_upgrade: None }, mode);
            }
            EventKind::Busy => {
                self.push(asked, answered, Step::Busy { mode });
                self.allow_late_grant(asked, (first.at, response.at), mode);
            }
            EventKind::AlreadyDone => {
                self.push(asked, answered, Step::AlreadyDone);
                // The caller may have acquired the lock, read the marker and released it.
                let to = self.claim_expiry(response.at);
                self.uncertain(asked, to, mode);
            }
            EventKind::GaveUp => {
                let to = self.claim_expiry(response.at);
                self.uncertain(asked, to, mode);
                self.allow_late_grant(asked, (first.at, response.at), mode);
            }
            _ => self.broken(answered, "this is not a result of an acquire"),
        }
    }

    /// Accounts for a grant that arrived too late to use (after half its TTL, if the request was retried). It
    /// coexists with the same acquire's next claim until it is released.
    fn allow_late_grant(&mut self, asked: Stamp, (from, to): (BootTime, BootTime), mode: Mode) {
        if to.since(from) >= self.times.ttl.mul_f64(0.45) {
            let to = self.claim_expiry(to);
            self.uncertain(asked, to, mode);
        }
    }

    fn uncertain(&mut self, from: Stamp, to: Stamp, mode: Mode) {
        self.push(from, to, Step::Uncertain { mode });
    }

    /// Records that the lease ended in this interval. Until then it may block even its own scope.
    fn ended(&mut self, from: Stamp, to: Stamp, mode: Mode) {
        self.push(from, to, Step::Ended { lease_id: self.lease_id });
        if self.history.kind == Kind::Reentrant {
            self.uncertain(from, to, mode);
        }
    }

    fn replay_lease(&mut self, mut state: LeaseState, mut mode: Mode) {
        let lease_id = self.lease_id;
        let lease_events = &self.lease_events[2..];
        for (index, (at, event)) in lease_events.iter().enumerate() {
            let at = *at;
            let now = event.at;
            let next = lease_events.get(index + 1).copied();
            match event.what {
                EventKind::Holds(token, remaining) => {
                    if state.lost.is_some() {
                        self.broken(at, "the lease is held again after it was lost");
                    }
                    state.valid_until = state.valid_until.max(now.after(remaining));
                    self.infer_unconfirmed_upgrade(at, token, mode, &mut state);
                    self.push(at, at, Step::Holds { lease_id, token });
                }
                EventKind::Lost => self.lose(at, now, &mut state),
                EventKind::Changing(wanted) => {
                    let less = wanted < mode;
                    match next.map(|(to, response)| (to, response.what)) {
                        Some((to, EventKind::Changed(token))) => {
                            if less {
                                self.infer_unconfirmed_upgrade(to, token, mode, &mut state);
                            }
                            state.pending_upgrade = None;
                            self.push(at, to, Step::Changed { lease_id, mode: wanted, token });
                            mode = wanted;
                            state.token = token;
                        }
                        // A downgrade counts from the call on, whether or not the store received it.
                        _ if less => {
                            self.push(
                                at,
                                NEVER,
                                Step::Changed { lease_id, mode: wanted, token: state.token },
                            );
                            mode = wanted;
                        }
                        _ => {
                            self.push(at, NEVER, Step::Uncertain { mode: wanted });
                            state.pending_upgrade.get_or_insert((at, wanted));
                        }
                    }
                }
                EventKind::Changed(_) | EventKind::NotChanged | EventKind::ChangeUnknown => {}
                EventKind::Releasing | EventKind::Finishing => {
                    return self.release(at, event, next, &mut state, mode);
                }
                EventKind::ReleaseUnknown => {
                    let from = self.times.from(state.valid_until).min(at);
                    let to = self.lease_expiry(state.lost.unwrap_or(now));
                    return self.ended(from, to, mode);
                }
                EventKind::Abandoned => {
                    let from = self.times.from(state.valid_until);
                    let to = self.lease_expiry(now);
                    return self.ended(from, to, mode);
                }
                EventKind::Requested(_)
                | EventKind::Forgetting
                | EventKind::Granted(..)
                | EventKind::Busy
                | EventKind::GaveUp => {
                    self.broken(at, "the lease was requested again");
                }
                EventKind::Released
                | EventKind::ReleasedTooLate
                | EventKind::Finished
                | EventKind::AlreadyDone
                | EventKind::Forgot
                | EventKind::NothingToForget
                | EventKind::MayHaveForgotten => {
                    self.broken(at, "this result has no request");
                }
            }
        }
        let from = self.times.from(state.valid_until);
        let since = state.lost.or(self.death.map(|(_, time)| time));
        let to = since.map_or(NEVER, |since| self.lease_expiry(since));
        self.ended(from, to, mode);
    }

    /// Handles a higher token than expected: an unconfirmed upgrade was granted and then reverted at once.
    fn infer_unconfirmed_upgrade(&mut self, at: Stamp, token: u64, mode: Mode, state: &mut LeaseState) {
        let Some((since, pending_upgrade)) = state.pending_upgrade.filter(|_| token > state.token) else {
            return;
        };
        let lease_id = self.lease_id;
        self.push(since, at, Step::Changed { lease_id, mode: pending_upgrade, token });
        self.push(since, NEVER, Step::Changed { lease_id, mode, token });
        state.token = token;
        state.pending_upgrade = None;
    }

    fn lose(&mut self, at: Stamp, now: BootTime, state: &mut LeaseState) {
        if now < state.valid_until && state.lost.is_none() {
            self.broken(at, "the lease was lost before its expiry without a release");
        }
        state.lost.get_or_insert(now);
    }

    fn release(
        &mut self,
        at: Stamp,
        event: &Event,
        next: Option<(Stamp, &Event)>,
        state: &mut LeaseState,
        mode: Mode,
    ) {
        let lease_id = self.lease_id;
        let now = event.at;
        let finishing = event.what == EventKind::Finishing;
        match next.map(|(to, response)| (to, response.what)) {
            Some((to, EventKind::Released)) => {
                if state.lost.is_some() {
                    self.broken(to, "the release succeeded after the lease was lost");
                }
                self.ended(at, to, mode);
            }
            Some((to, EventKind::Finished)) => {
                let late = self.times.events[to as usize].at >= state.valid_until;
                self.push(at, to, if late { Step::DoneLate } else { Step::Done { lease_id } });
                self.may_mark_again(event, at, to);
                // The result of the release is not reported.
                let until = self.lease_expiry(self.times.events[to as usize].at);
                self.ended(at, until, mode);
            }
            response => {
                if let Some((to, EventKind::ReleasedTooLate)) = response {
                    self.lose(to, self.times.events[to as usize].at, state);
                }
                let from = self.times.from(state.valid_until).min(at);
                let dead = self.death.filter(|_| response.is_none()).map(|(_, time)| time);
                let since = state.lost.or(dead).unwrap_or(now);
                let to = self.lease_expiry(since);
                self.ended(from, to, mode);
                if finishing {
                    // The marker may have been written, or may be written later.
                    self.push(at, NEVER, Step::DoneLate);
                    self.may_mark_again(event, at, NEVER);
                }
            }
        }
    }

    /// A marker write whose response was lost is retried, even if the marker was removed in between.
    fn may_mark_again(&mut self, event: &Event, at: Stamp, to: Stamp) {
        for _ in 0..self.times.forgotten(event.name, at, to) {
            self.push(at, NEVER, Step::DoneLate);
        }
    }
}
