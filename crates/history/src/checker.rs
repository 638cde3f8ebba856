//! Checks a history for mutual exclusion, token order and queue order, in O(n log n) time.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::fmt;

use leasehold_core::{BootTime, LockName, QueuePolicy, Token};

use crate::timeline::{Timeline, Timelines};
use crate::{Check, ClaimKey, Failure, Record, Violation, ensure};

/// The result of a check: coverage counts and violations.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Report {
    /// The number of records.
    pub records: u64,
    /// The number of processes that made claims.
    pub processes: u64,
    /// The number of distinct lock names.
    pub names: u64,
    /// The number of claims.
    pub claims: u64,
    /// The number of grants.
    pub grants: u64,
    /// The number of renewals.
    pub renewals: u64,
    /// The number of injected faults.
    pub faults: u64,
    /// Grants that were requested while another lease of the lock was valid. Without any, exclusion was not
    /// tested.
    pub contended: u64,
    /// Grants that began while another lease was valid, as is allowed for readers and permits.
    pub together: u64,
    /// Grants whose token was compared with one that was returned before they were requested.
    pub tokens_compared: u64,
    /// Grants whose order was compared with that of an earlier waiter.
    pub turns_compared: u64,
    /// The violations found.
    pub violations: Vec<Violation>,
}

/// The minimum activity for a history to be conclusive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct MinActivity {
    /// The minimum number of grants.
    pub grants: u64,
    /// The minimum number of grants requested while the lock was held.
    pub contended: u64,
    /// The minimum number of injected faults.
    pub faults: u64,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { records, processes, names, claims, grants, renewals, faults, .. } = self;
        let Self { contended, together, tokens_compared, turns_compared, violations, .. } = self;
        write!(
            f,
            "{records} records of {processes} processes: {claims} claims of {names} names, {grants} grants, \
             {renewals} renewals, {faults} faults; checked {contended} contended grants, {together} held \
             together, {tokens_compared} tokens, {turns_compared} queue positions: {} violations",
            violations.len()
        )
    }
}

impl Report {
    /// Decides whether the history passes.
    ///
    /// # Errors
    ///
    /// Returns an error if there are violations, or if there was less activity than `min` requires.
    pub fn judge(&self, min: &MinActivity) -> Check {
        let first: Vec<String> = self.violations.iter().take(5).map(|found| format!("{found:?}")).collect();
        ensure!(first.is_empty(), "{self}, such as {}", first.join(", "));
        let MinActivity { grants, contended, faults } = *min;
        let enough = self.grants >= grants && self.contended >= contended && self.faults >= faults;
        if enough {
            Ok(())
        } else {
            Err(Failure::new(format!(
                "too little activity (needs {grants} grants, {contended} contended, {faults} faults): {self}"
            )))
        }
    }
}

/// Checks a history: the records of all processes on one host, in any order.
#[must_use]
pub fn check(records: &[Record]) -> Report {
    let Timelines { all, renewals, faults, violations } = Timelines::from_records(records);
    let mut report = Report { renewals, faults, violations, ..Report::default() };
    report.records = records.len() as u64;
    report.claims = all.len() as u64;
    report.processes = all.iter().map(|timeline| timeline.key.0).collect::<HashSet<_>>().len() as u64;
    let mut names: HashMap<&LockName, Vec<&Timeline>> = HashMap::new();
    for timeline in &all {
        names.entry(&timeline.name).or_default().push(timeline);
    }
    report.names = names.len() as u64;
    for timelines in names.values() {
        let granted: Vec<&Timeline> =
            timelines.iter().copied().filter(|timeline| timeline.granted.is_some()).collect();
        report.grants += granted.len() as u64;
        check_exclusion(&granted, &mut report);
        check_unique_tokens(&granted, &mut report);
        check_token_order(&granted, &mut report);
        check_queue_order(&granted, &mut report);
    }
    report
}

/// An event in the sweep. At equal times, the end of a lease sorts before the start of the next.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Edge {
    End,
    Request,
    Start,
}

fn check_exclusion(granted: &[&Timeline], report: &mut Report) {
    let mut edges = Vec::with_capacity(3 * granted.len());
    for (index, timeline) in granted.iter().enumerate() {
        let Some((from, _, end)) = timeline.held() else { continue };
        edges.push((timeline.asked, Edge::Request, index));
        if end > from {
            edges.push((from, Edge::Start, index));
            edges.push((end, Edge::End, index));
        }
    }
    edges.sort_unstable();
    let mut holders: BTreeSet<usize> = BTreeSet::new();
    let mut limits: BTreeMap<u32, usize> = BTreeMap::new();
    let mut taken: u64 = 0;
    for (_, edge, index) in edges {
        let take = u64::from(granted[index].lock_mode.take());
        let of = granted[index].lock_mode.of();
        match edge {
            Edge::Request => report.contended += u64::from(!holders.is_empty()),
            Edge::End => {
                holders.remove(&index);
                taken -= take;
                if let Some(left) = limits.get_mut(&of) {
                    *left -= 1;
                    if *left == 0 {
                        limits.remove(&of);
                    }
                }
            }
            Edge::Start => {
                report.together += u64::from(!holders.is_empty());
                taken += take;
                *limits.entry(of).or_insert(0) += 1;
                let limit = limits.first_key_value().map_or(of, |(limit, _)| *limit);
                if taken > u64::from(limit) {
                    let others = holders.iter().take(3).map(|other| granted[*other].key).collect();
                    report.violations.push(Violation::Overlap { key: granted[index].key, others });
                }
                holders.insert(index);
            }
        }
    }
}

fn check_unique_tokens(granted: &[&Timeline], report: &mut Report) {
    let mut by_token: HashMap<Token, ClaimKey> = HashMap::new();
    for timeline in granted {
        let Some((_, token, _)) = timeline.held() else { continue };
        if let Some(other) = by_token.insert(token, timeline.key) {
            report.violations.push(Violation::TokenTwice { keys: [other, timeline.key] });
        }
    }
}

/// The highest token so far, and its claim.
type Highest = Option<(Token, ClaimKey)>;

fn check_token_order(granted: &[&Timeline], report: &mut Report) {
    let mut returned: Vec<(BootTime, Token, ClaimKey)> = granted
        .iter()
        .filter_map(|timeline| timeline.granted.map(|(at, token)| (at, token, timeline.key)))
        .collect();
    returned.sort_unstable();
    let mut asked: Vec<&Timeline> = granted.to_vec();
    asked.sort_unstable_by_key(|timeline| timeline.since);
    let mut returned = returned.into_iter().peekable();
    let mut highest: Highest = None;
    for later in asked {
        while let Some((_, token, key)) = returned.next_if(|(at, ..)| *at < later.since) {
            highest = highest.max(Some((token, key)));
        }
        let (Some((before, key)), Some((_, token))) = (highest, later.granted) else { continue };
        report.tokens_compared += 1;
        if before >= token {
            report.violations.push(Violation::TokenOrder { keys: [key, later.key] });
        }
    }
}

/// Checks queue order. Waiters are grouped by lock mode and queue policy, and there are few such groups, so
/// comparing a grant with each is cheap.
fn check_queue_order(granted: &[&Timeline], report: &mut Report) {
    let mut queued: Vec<(BootTime, &Timeline)> =
        granted.iter().filter_map(|timeline| Some((timeline.queued?, *timeline))).collect();
    queued.sort_unstable_by_key(|(at, _)| *at);
    let mut asked: Vec<&Timeline> = granted.to_vec();
    asked.sort_unstable_by_key(|timeline| timeline.asked);
    let mut queued = queued.into_iter().peekable();
    let mut classes: HashMap<(u32, u32, bool), (Token, &Timeline)> = HashMap::new();
    for later in asked {
        while let Some((_, timeline)) = queued.next_if(|(at, _)| *at < later.asked) {
            let (Some((_, token)), true) = (timeline.granted, timeline.never_expired) else { continue };
            let class = (
                timeline.lock_mode.take(),
                timeline.lock_mode.of(),
                timeline.queue_policy == QueuePolicy::Fifo,
            );
            let highest = classes.entry(class).or_insert((token, timeline));
            if token > highest.0 {
                *highest = (token, timeline);
            }
        }
        let Some((_, token)) = later.granted else { continue };
        let mut before = classes.values().filter(|(_, early)| early.must_precede(later)).peekable();
        report.turns_compared += u64::from(before.peek().is_some());
        if let Some((_, early)) = before.find(|(early, _)| *early > token) {
            report.violations.push(Violation::LineOrder { keys: [early.key, later.key] });
        }
    }
}
