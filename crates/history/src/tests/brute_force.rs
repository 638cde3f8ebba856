//! Tests the checker against a brute-force version of the same rules, on small random histories.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use leasehold_core::{BootTime, LockMode, LockName, QueuePolicy, Token, WAITER_TTL};

use crate::checker::check;
use crate::{ClaimKey, EventKind, FaultKind, Record, Violation};

/// The time unit, chosen so that small multiples come close to the waiter TTL.
const UNIT: Duration = Duration::from_millis(250);

fn unit(number: u64) -> BootTime {
    BootTime::from_nanos(0).after(UNIT * u32::try_from(number).unwrap())
}

fn token(number: u64) -> Token {
    Token::new(number).unwrap()
}

/// Generates a request from a few names, modes and policies, so that claims often conflict.
fn asked(rng: &mut fastrand::Rng) -> EventKind {
    let permits = [LockMode::permits(1, 2).unwrap(), LockMode::permits(2, 3).unwrap()];
    let shares = [LockMode::EXCLUSIVE, LockMode::EXCLUSIVE, LockMode::SHARED, permits[0], permits[1]];
    EventKind::Asked {
        name: LockName::parse(["a", "a", "a", "b"][rng.usize(..4)]).unwrap(),
        attempt: 1,
        queue_policy: [QueuePolicy::Now, QueuePolicy::Any, QueuePolicy::Fifo, QueuePolicy::Fifo]
            [rng.usize(..4)],
        lock_mode: shares[rng.usize(..shares.len())],
    }
}

/// Generates the records of one claim. They are plausible unless `corrupt` is set.
fn claim(rng: &mut fastrand::Rng, key: ClaimKey, corrupt: bool) -> Vec<Record> {
    let mut at = rng.u64(..60);
    let mut records: Vec<Record> = Vec::new();
    let mut push = |at: &mut u64, what: EventKind, then: u64| {
        records.push(Record { at: unit(*at), process: key.0, claim: key.1, what });
        *at += then;
    };
    let first = asked(rng);
    if !corrupt || rng.u8(..10) > 0 {
        push(&mut at, first.clone(), rng.u64(1..4));
    }
    for _ in 0..rng.u8(..4) {
        push(&mut at, EventKind::Queued, rng.u64(0..6));
        let again = if corrupt && rng.u8(..10) == 0 { asked(rng) } else { first.clone() };
        push(&mut at, again, rng.u64(0..4));
    }
    let mut valid_until = at + rng.u64(1..12);
    if rng.u8(..12) > 0 {
        let granted = EventKind::Granted { token: token(rng.u64(1..12)), valid_until: unit(valid_until) };
        push(&mut at, granted, rng.u64(1..8));
        if !corrupt && at <= valid_until && rng.bool() {
            valid_until = at + rng.u64(1..12);
            push(&mut at, EventKind::Renewed { valid_until: unit(valid_until) }, rng.u64(1..6));
        }
        if !corrupt && rng.u8(..4) > 0 {
            push(&mut at, EventKind::ReleaseCalled, rng.u64(0..3));
            push(&mut at, EventKind::Released, 0);
        }
    }
    for _ in 0..if corrupt { rng.u8(..4) } else { 0 } {
        let what = match rng.u8(..12) {
            0..4 => EventKind::Renewed { valid_until: unit(at + rng.u64(1..12)) },
            4..7 => EventKind::ReleaseCalled,
            7..9 => EventKind::Released,
            9 => EventKind::Lost,
            10 => EventKind::Queued,
            _ => EventKind::Granted { token: token(rng.u64(1..12)), valid_until: unit(at + 5) },
        };
        push(&mut at, what, rng.u64(0..6));
    }
    records
}

fn history(rng: &mut fastrand::Rng) -> Vec<Record> {
    let corrupt = rng.u8(..3) == 0;
    let mut records = Vec::new();
    for number in 1..=rng.u64(1..=8) {
        records.extend(claim(rng, (1 + u32::try_from(number % 3).unwrap(), number), corrupt));
    }
    if rng.u8(..4) == 0 {
        let at = unit(rng.u64(..80));
        let process = rng.u32(1..4);
        records.push(Record { at, process, claim: 0, what: EventKind::Fault(FaultKind::Killed) });
    }
    records.sort_by_key(|record| record.at);
    // In most histories, renumber the tokens in grant order.
    if rng.u8(..4) > 0 {
        let mut next = 0;
        for record in &mut records {
            if let EventKind::Granted { token: given, .. } = &mut record.what {
                next += 1;
                *given = token(next);
            }
        }
    }
    records
}

/// A claim's raw records, with nothing precomputed.
struct RawClaim<'a> {
    records: Vec<&'a Record>,
    killed: Option<BootTime>,
}

impl RawClaim<'_> {
    fn first(&self, wanted: impl Fn(&EventKind) -> bool) -> Option<usize> {
        self.records.iter().position(|record| wanted(&record.what))
    }

    fn asked(&self) -> Option<(&LockName, QueuePolicy, LockMode)> {
        match &self.records[0].what {
            EventKind::Asked { name, queue_policy, lock_mode, .. } => Some((name, *queue_policy, *lock_mode)),
            _ => None,
        }
    }

    fn granted(&self) -> Option<(usize, BootTime, Token, BootTime)> {
        let index = self.first(|what| matches!(what, EventKind::Granted { .. }))?;
        let EventKind::Granted { token, valid_until } = self.records[index].what else { return None };
        Some((index, self.records[index].at, token, valid_until))
    }

    /// Returns when the claim was released or lost, considering only the records before index `until`.
    fn ended_before(&self, until: usize) -> Option<BootTime> {
        let ends = |record: &&&Record| match record.what {
            EventKind::ReleaseCalled => true,
            EventKind::Lost => self.granted().is_some_and(|(_, at, ..)| at <= record.at),
            _ => false,
        };
        self.records[..until].iter().find(ends).map(|record| record.at)
    }

    /// Returns the interval in which the lease was valid. Each timely renewal extends it.
    fn valid(&self) -> Option<(BootTime, BootTime)> {
        let (index, from, _, mut until) = self.granted()?;
        for (at, record) in self.records.iter().enumerate().skip(index) {
            let EventKind::Renewed { valid_until } = record.what else { continue };
            if self.ended_before(at).is_none() && record.at <= until {
                until = valid_until;
            }
        }
        let ends = [Some(until), self.ended_before(self.records.len()), self.killed];
        Some((from, ends.into_iter().flatten().min()?))
    }

    /// Returns the time of the last request that was told to wait, or else of the first request.
    fn since(&self) -> BootTime {
        let granted = self.granted().map_or(self.records.len(), |(index, ..)| index);
        let asks = (0..granted).filter(|at| {
            let answered = self.records[*at + 1..granted]
                .iter()
                .find(|next| matches!(next.what, EventKind::Queued | EventKind::Asked { .. }));
            let asks = matches!(self.records[*at].what, EventKind::Asked { .. });
            asks && answered.is_some_and(|answer| answer.what == EventKind::Queued)
        });
        self.records[asks.max().unwrap_or(0)].at
    }

    fn queued(&self) -> Option<BootTime> {
        let granted = self.granted().map_or(self.records.len(), |(index, ..)| index);
        let queued = self.first(|what| *what == EventKind::Queued).filter(|at| *at < granted);
        queued.map(|at| self.records[at].at)
    }

    /// Returns whether all responses are close enough together that the queue entry cannot have expired.
    fn never_expired(&self) -> bool {
        let mut refreshed = None;
        let mut asked = self.records[0].at;
        for record in &self.records {
            let answer = matches!(record.what, EventKind::Queued | EventKind::Granted { .. });
            if let (true, Some(refreshed)) = (answer, refreshed)
                && record.at.since(refreshed) > WAITER_TTL - Duration::from_millis(100)
            {
                return false;
            }
            match record.what {
                EventKind::Asked { .. } => asked = record.at,
                EventKind::Queued if record.at.since(asked) >= Duration::from_millis(1500) => return false,
                EventKind::Queued => refreshed = Some(asked),
                EventKind::Granted { .. } => return true,
                _ => {}
            }
        }
        true
    }
}

/// Returns the kinds of violation in a history, by brute force.
fn brute_force(records: &[Record]) -> BTreeSet<&'static str> {
    let mut found = BTreeSet::new();
    let mut by_key: BTreeMap<ClaimKey, Vec<&Record>> = BTreeMap::new();
    for record in records.iter().filter(|record| record.claim != 0) {
        by_key.entry((record.process, record.claim)).or_default().push(record);
    }
    let killed = |process| {
        let kills = records.iter().filter(|r| r.process == process && r.claim == 0);
        kills.map(|record| record.at).min()
    };
    let mut claims = Vec::new();
    for ((process, _), mut records) in by_key {
        // Records before the first request are impossible. Report them and check the rest.
        let first = records.iter().position(|record| matches!(record.what, EventKind::Asked { .. }));
        if first != Some(0) {
            found.insert("impossible");
        }
        records.drain(..first.unwrap_or(records.len()));
        if !records.is_empty() {
            claims.push(RawClaim { records, killed: killed(process) });
        }
    }
    claims.iter().for_each(|claim| check_claim(claim, &mut found));
    for one in &claims {
        for other in &claims {
            if !std::ptr::eq(one, other) && one.asked().map(|a| a.0) == other.asked().map(|a| a.0) {
                check_pair(one, other, &mut found);
            }
        }
        if let Some((from, _)) = one.valid().filter(|(from, end)| from < end) {
            let inside = |other: &&RawClaim<'_>| {
                let same = one.asked().map(|a| a.0) == other.asked().map(|a| a.0);
                same && other.valid().is_some_and(|(start, end)| start <= from && from < end)
            };
            let shares: Vec<LockMode> =
                claims.iter().filter(inside).filter_map(|c| Some(c.asked()?.2)).collect();
            let taken: u64 = shares.iter().map(|lock_mode| u64::from(lock_mode.take())).sum();
            if shares.iter().any(|lock_mode| taken > u64::from(lock_mode.of())) {
                found.insert("overlap");
            }
        }
    }
    found
}

fn check_claim(claim: &RawClaim<'_>, found: &mut BTreeSet<&'static str>) {
    let granted = claim.granted().map(|(index, ..)| index);
    for (at, record) in claim.records.iter().enumerate() {
        let before = granted.is_none_or(|granted| at < granted);
        let kind = match &record.what {
            EventKind::Asked { name, queue_policy, lock_mode, .. }
                if claim.asked() != Some((name, *queue_policy, *lock_mode)) =>
            {
                "impossible"
            }
            EventKind::Queued if !before => "impossible",
            EventKind::Granted { .. } if granted != Some(at) => "granted twice",
            EventKind::Renewed { .. } | EventKind::Lost if before => "impossible",
            EventKind::Renewed { .. } => {
                let until = RawClaim { records: claim.records[..at].to_vec(), killed: None };
                let late = until.valid().is_some_and(|(_, end)| record.at > end);
                if late || until.ended_before(at).is_some() { "revived" } else { continue }
            }
            EventKind::Released => {
                let called = claim.records[..at].iter().any(|r| r.what == EventKind::ReleaseCalled);
                if called { continue } else { "impossible" }
            }
            _ => continue,
        };
        found.insert(kind);
    }
}

fn check_pair(one: &RawClaim<'_>, other: &RawClaim<'_>, found: &mut BTreeSet<&'static str>) {
    let (Some((_, at, mine, _)), Some((_, _, theirs, _))) = (one.granted(), other.granted()) else { return };
    if mine == theirs {
        found.insert("token twice");
    }
    if at < other.since() && mine >= theirs {
        found.insert("token order");
    }
    let (Some((_, queue_policy, lock_mode)), Some((_, their_turn, their_share))) =
        (one.asked(), other.asked())
    else {
        return;
    };
    let strict = queue_policy == QueuePolicy::Fifo || their_turn == QueuePolicy::Fifo;
    let was_queued = one.queued().is_some_and(|queued| queued < other.records[0].at) && one.never_expired();
    if strict && was_queued && lock_mode.excludes(their_share) && mine > theirs {
        found.insert("queue order");
    }
}

fn kind(violation: &Violation) -> &'static str {
    match violation {
        Violation::Overlap { .. } => "overlap",
        Violation::TokenTwice { .. } => "token twice",
        Violation::TokenOrder { .. } => "token order",
        Violation::LineOrder { .. } => "queue order",
        Violation::Revived { .. } => "revived",
        Violation::GrantedTwice { .. } => "granted twice",
        Violation::Impossible { .. } => "impossible",
        Violation::DeliveredLost { .. } => "delivered lost",
    }
}

#[test]
#[cfg_attr(xtask, tier(full))]
fn checker_agrees_with_brute_force() {
    let mut counts: BTreeMap<&str, u32> = BTreeMap::new();
    for seed in 0..20_000 {
        let records = history(&mut fastrand::Rng::with_seed(seed));
        let report = check(&records);
        let found: BTreeSet<_> = report.violations.iter().map(kind).collect();
        let brute_force = brute_force(&records);
        let dump: Vec<String> = records.iter().map(ToString::to_string).collect();
        assert_eq!(found, brute_force, "seed {seed}: {:#?}\n{}", report.violations, dump.join("\n"));
        for kind in if found.is_empty() { BTreeSet::from(["nothing"]) } else { found } {
            *counts.entry(kind).or_default() += 1;
        }
    }
    println!("20000 random histories: {counts:?}");
    assert_eq!(counts.len(), 8, "{counts:?}");
    assert!(counts.values().all(|times| *times >= 200), "every kind must occur often: {counts:?}");
}
