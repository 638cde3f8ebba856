//! Tests that the checker rejects valid histories after a single corruption.

use std::collections::BTreeMap;
use std::time::Duration;

use leasehold_core::{BootTime, LockMode, LockName, QueuePolicy, Token};

use super::generate::valid_history;
use crate::checker::{MinActivity, check};
use crate::{ClaimKey, EventKind, FaultKind, Record};

const MIN_ACTIVITY: MinActivity = MinActivity { grants: 40, contended: 20, faults: 3 };
/// A valid history, with an index of its grants for corrupting it.
struct Corruptor {
    records: Vec<Record>,
    grants: Vec<Grant>,
    rng: fastrand::Rng,
}

/// A grant, with the indices of its records.
#[derive(Clone)]
struct Grant {
    key: ClaimKey,
    asked: Vec<usize>,
    queued: Option<usize>,
    granted: usize,
    released: Option<usize>,
    renewed: Vec<usize>,
}

/// Returns all grants in a history.
fn grants(records: &[Record]) -> Vec<Grant> {
    let mut by_key: BTreeMap<ClaimKey, Vec<usize>> = BTreeMap::new();
    for (at, record) in records.iter().enumerate() {
        by_key.entry((record.process, record.claim)).or_default().push(at);
    }
    let grant = |(key, all): (ClaimKey, Vec<usize>)| {
        let indices = |wanted: fn(&EventKind) -> bool| -> Vec<usize> {
            all.iter().copied().filter(|at| wanted(&records[*at].what)).collect()
        };
        Some(Grant {
            key,
            granted: *indices(|what| matches!(what, EventKind::Granted { .. })).first()?,
            asked: indices(|what| matches!(what, EventKind::Asked { .. })),
            queued: indices(|what| *what == EventKind::Queued).first().copied(),
            released: indices(|what| *what == EventKind::ReleaseCalled).first().copied(),
            renewed: indices(|what| matches!(what, EventKind::Renewed { .. })),
        })
    };
    let mut grants: Vec<Grant> = by_key.into_iter().filter_map(grant).collect();
    grants.sort_by_key(|grant| grant.granted);
    grants
}

impl Corruptor {
    fn grants(&self) -> Vec<Grant> {
        self.grants.clone()
    }

    fn request(&self, grant: &Grant) -> (LockName, QueuePolicy, LockMode) {
        match &self.records[grant.asked[0]].what {
            EventKind::Asked { name, queue_policy, lock_mode, .. } => {
                (name.clone(), *queue_policy, *lock_mode)
            }
            other => panic!("{other:?}"),
        }
    }

    fn at(&self, index: usize) -> BootTime {
        self.records[index].at
    }

    fn token(&self, grant: &Grant) -> Token {
        match self.records[grant.granted].what {
            EventKind::Granted { token, .. } => token,
            ref other => panic!("{other:?}"),
        }
    }

    fn set_token(&mut self, grant: &Grant, new: Token) {
        let EventKind::Granted { token, .. } = &mut self.records[grant.granted].what else { return };
        *token = new;
    }

    fn any<T: Clone>(&mut self, of: &[T]) -> Option<T> {
        self.rng.choice(of).cloned()
    }

    /// Picks a random pair of grants of one lock that satisfies `wanted`.
    fn pair(&mut self, wanted: impl Fn(&Self, &Grant, &Grant) -> bool) -> Option<(Grant, Grant)> {
        let grants = self.grants();
        let mut pairs = Vec::new();
        for (at, early) in grants.iter().enumerate() {
            for late in &grants[at + 1..] {
                if self.request(early).0 == self.request(late).0 && wanted(self, early, late) {
                    pairs.push((early.clone(), late.clone()));
                }
            }
        }
        self.any(&pairs)
    }

    fn insert(&mut self, key: ClaimKey, at: BootTime, what: EventKind) {
        self.records.push(Record { at, process: key.0, claim: key.1, what });
    }

    /// Picks two grants where the later was first requested after the earlier was returned.
    fn sequential_pair(&mut self) -> Option<(Grant, Grant)> {
        self.pair(|this, early, late| this.at(early.granted) < this.at(late.asked[0]))
    }

    /// Picks two conflicting grants where the earlier was released before the later was granted.
    fn conflicting_pair(&mut self) -> Option<(Grant, Grant)> {
        self.pair(|this, early, late| {
            let excludes = this.request(early).2.excludes(this.request(late).2);
            excludes && early.released.is_some_and(|released| this.at(released) < this.at(late.granted))
        })
    }
}

type Corruption = fn(&mut Corruptor) -> Option<()>;

fn nanos(at: BootTime, by: i64) -> BootTime {
    BootTime::from_nanos(at.as_nanos().saturating_add_signed(by))
}

/// The corruptions, each with its description.
const CORRUPTIONS: &[(&str, Corruption)] = &[
    ("two tokens swapped", |it| {
        let (early, late) = it.sequential_pair()?;
        let one = it.token(&early);
        let two = it.token(&late);
        it.set_token(&early, two);
        it.set_token(&late, one);
        Some(())
    }),
    ("a token given twice", |it| {
        let (early, late) = it.pair(|_, _, _| true)?;
        let token = it.token(&early);
        it.set_token(&late, token);
        Some(())
    }),
    ("tokens restart", |it| {
        let (_, late) = it.sequential_pair()?;
        it.set_token(&late, Token::new(1)?);
        Some(())
    }),
    ("an unreleased lease that never expires", |it| {
        let (early, _) = it.conflicting_pair()?;
        let last = early.renewed.last().copied().unwrap_or(early.granted);
        if let EventKind::Granted { valid_until, .. } | EventKind::Renewed { valid_until } =
            &mut it.records[last].what
        {
            *valid_until = BootTime::from_nanos(u64::MAX);
        }
        let key = early.key;
        it.records.retain(|record| {
            let ends = matches!(record.what, EventKind::ReleaseCalled | EventKind::Released);
            !(ends && (record.process, record.claim) == key)
        });
        Some(())
    }),
    ("a grant returned while another was valid", |it| {
        let (early, late) = it.conflicting_pair()?;
        it.records[late.granted].at = nanos(it.at(early.granted), 1);
        Some(())
    }),
    ("a grant without a request", |it| {
        let grants = it.grants();
        let key = it.any(&grants)?.key;
        it.records.retain(|record| {
            !matches!(record.what, EventKind::Asked { .. }) || (record.process, record.claim) != key
        });
        Some(())
    }),
    ("a grant before its request", |it| {
        let grants = it.grants();
        let grant = it.any(&grants)?;
        it.records[grant.granted].at = nanos(it.at(grant.asked[0]), -1);
        Some(())
    }),
    ("a renewal after the release", |it| {
        let grants: Vec<Grant> = it.grants().into_iter().filter(|grant| grant.released.is_some()).collect();
        let grant = it.any(&grants)?;
        let at = nanos(it.at(grant.released?), 1);
        it.insert(grant.key, at, EventKind::Renewed { valid_until: nanos(at, 1_000_000_000) });
        Some(())
    }),
    ("a renewal after the lease expired", |it| {
        let grants: Vec<Grant> = it.grants().into_iter().filter(|grant| !grant.renewed.is_empty()).collect();
        let grant = it.any(&grants)?;
        let renewed = it.at(grant.renewed[0]);
        let EventKind::Granted { valid_until, .. } = &mut it.records[grant.granted].what else { return None };
        *valid_until = nanos(renewed, -1);
        Some(())
    }),
    ("a claim granted twice", |it| {
        let grants = it.grants();
        let grant = it.any(&grants)?;
        let at = nanos(it.at(grant.granted), 1);
        let token = it.token(&grant).after(1_000_000)?;
        it.insert(grant.key, at, EventKind::Granted { token, valid_until: nanos(at, 1) });
        Some(())
    }),
    ("two waiters served out of order", |it| {
        let (early, late) = it.pair(|this, early, late| {
            let strict =
                this.request(early).1 == QueuePolicy::Fifo || this.request(late).1 == QueuePolicy::Fifo;
            // Keep the wait short, because an expired queue entry would excuse the reordering.
            let kept = early.asked.len() > 1
                && this.at(early.granted).since(this.at(early.asked[0])) < Duration::from_millis(1800);
            let was_queued = early.queued.is_some_and(|queued| this.at(queued) < this.at(late.asked[0]));
            strict && was_queued && kept && this.request(early).2.excludes(this.request(late).2)
        })?;
        let one = it.token(&early);
        let two = it.token(&late);
        it.set_token(&early, two);
        it.set_token(&late, one);
        Some(())
    }),
    ("a reader turned into a writer", |it| {
        let (early, late) = it.pair(|this, early, late| {
            let readers = [early, late].map(|grant| this.request(grant).2) == [LockMode::SHARED; 2];
            let end = early.released.map(|released| this.at(released));
            readers && early.renewed.is_empty() && end.is_some_and(|end| this.at(late.granted) < end)
        })?;
        // The first lease must still be valid when the second is granted.
        let EventKind::Granted { valid_until, .. } = it.records[early.granted].what else { return None };
        if valid_until <= it.at(late.granted) {
            return None;
        }
        for asked in late.asked {
            let EventKind::Asked { lock_mode, .. } = &mut it.records[asked].what else { return None };
            *lock_mode = LockMode::EXCLUSIVE;
        }
        Some(())
    }),
    ("a claim that changed its name", |it| {
        let grants: Vec<Grant> = it.grants().into_iter().filter(|grant| grant.asked.len() > 1).collect();
        let grant = it.any(&grants)?;
        let EventKind::Asked { name, .. } = &mut it.records[grant.asked[1]].what else { return None };
        *name = LockName::parse("another").ok()?;
        Some(())
    }),
    ("a release without its call", |it| {
        let grants: Vec<Grant> = it.grants().into_iter().filter(|grant| grant.released.is_some()).collect();
        let grant = it.any(&grants)?;
        it.records.remove(grant.released?);
        Some(())
    }),
    ("a loss before the grant", |it| {
        let grants = it.grants();
        let grant = it.any(&grants)?;
        let at = nanos(it.at(grant.granted), -1);
        it.insert(grant.key, at, EventKind::Lost);
        Some(())
    }),
    ("two claims under one number", |it| {
        let (early, late) = it.sequential_pair()?;
        for record in &mut it.records {
            if (record.process, record.claim) == late.key {
                (record.process, record.claim) = early.key;
            }
        }
        Some(())
    }),
    ("queued after the grant", |it| {
        let grants = it.grants();
        let grant = it.any(&grants)?;
        let at = nanos(it.at(grant.granted), 1);
        it.insert(grant.key, at, EventKind::Queued);
        Some(())
    }),
    ("the clock of one process a minute behind", |it| {
        // Process 1's leases then overlap those of other processes.
        for record in &mut it.records {
            if record.process == 1 {
                record.at = nanos(record.at, -60_000_000_000);
            }
        }
        Some(())
    }),
    ("most records missing", |it| {
        it.records.truncate(it.records.len() / 8);
        Some(())
    }),
    ("no faults", |it| {
        it.records.retain(|record| !matches!(record.what, EventKind::Fault(FaultKind::Other(_))));
        Some(())
    }),
    ("no contention", |it| {
        // Give each claim its own lock.
        for record in &mut it.records {
            if let EventKind::Asked { name, .. } = &mut record.what {
                *name = LockName::parse(&format!("{}:{}", record.process, record.claim)).ok()?;
            }
        }
        Some(())
    }),
];

#[test]
fn every_corruption_is_rejected() {
    let mut counts: BTreeMap<&str, u32> = BTreeMap::new();
    for seed in 0..40 {
        let records = valid_history(seed);
        let report = check(&records);
        if seed == 0 {
            println!("{report}");
        }
        report.judge(&MIN_ACTIVITY).unwrap();
        let grants = grants(&records);
        for (what, corruption) in CORRUPTIONS {
            let rng = fastrand::Rng::with_seed(seed);
            let mut corrupt = Corruptor { records: records.clone(), grants: grants.clone(), rng };
            if corruption(&mut corrupt).is_none() {
                continue;
            }
            let report = check(&corrupt.records);
            assert!(report.judge(&MIN_ACTIVITY).is_err(), "seed {seed}, {what}: {report}");
            *counts.entry(what).or_default() += 1;
        }
    }
    println!("{} corruptions of 40 histories rejected: {counts:?}", counts.values().sum::<u32>());
    for (what, _) in CORRUPTIONS {
        assert!(counts.get(what).is_some_and(|times| *times >= 5), "{what} must be tried: {counts:?}");
    }
}
