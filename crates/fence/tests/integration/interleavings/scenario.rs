//! What the two callers do.

use crate::kind::Kind;

/// How a caller's work ends, if it gets to do it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Ending {
    Succeeds,
    /// It throws after its write. An outer transaction swallows that, as it does every error, and commits.
    Fails,
    /// Its connection closes after its write.
    Crashes,
    /// It commits a first write and goes on in a new transaction.
    CommitsHalfway,
    /// It rolls a first write back and goes on in a new transaction.
    RollsBackHalfway,
    /// It succeeds, but its lease is then known to be lost.
    LosesLease,
    /// It succeeds, but the outer transaction rolls back, and its framework reports a commit.
    IsUndone,
}

impl Ending {
    /// Returns whether the work ends its transaction.
    pub(super) fn is_halfway(self) -> bool {
        matches!(self, Self::CommitsHalfway | Self::RollsBackHalfway)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Script {
    /// Whether it joins an outer transaction, which has already read and written.
    pub(super) is_joined: bool,
    pub(super) ending: Ending,
    /// Whether it sends the statements of release 0.1.4.
    pub(super) is_released: bool,
}

impl Script {
    pub(super) const PLAIN: Self = Self { is_joined: false, ending: Ending::Succeeds, is_released: false };

    /// Returns it for a released client, if that would commit something in a transaction of its own.
    fn released(self) -> Option<Self> {
        if self.is_joined || !matches!(self.ending, Ending::Succeeds | Ending::CommitsHalfway) {
            return None;
        }
        Some(Self { is_released: true, ..self })
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Scenario {
    pub(super) kind: Kind,
    /// Whether an earlier run, since forgotten, has left its rows.
    pub(super) has_past: bool,
    /// The caller with the lower token.
    pub(super) older: Script,
    pub(super) newer: Script,
}

impl Scenario {
    pub(super) fn commits_halfway(self) -> bool {
        [self.older, self.newer].iter().any(|script| script.ending == Ending::CommitsHalfway)
    }

    /// Returns it as it is, and with each caller that can be a released client as one. Those differ only in the rows that
    /// they leave, so both callers must get to their last statements.
    pub(super) fn with_releases(self) -> Vec<Self> {
        let mut variants = vec![self];
        let finishes = |script: Script| script.ending == Ending::Succeeds || script.ending.is_halfway();
        if !finishes(self.older) || !finishes(self.newer) {
            return variants;
        }
        variants.extend(self.older.released().map(|older| Self { older, ..self }));
        variants.extend(self.newer.released().map(|newer| Self { newer, ..self }));
        variants
    }
}

fn scripts(kind: Kind) -> Vec<Script> {
    let mut scripts = vec![Script { is_joined: true, ending: Ending::IsUndone, is_released: false }];
    for is_joined in [false, true] {
        let endings = [
            Ending::Succeeds,
            Ending::Fails,
            Ending::Crashes,
            Ending::CommitsHalfway,
            Ending::RollsBackHalfway,
        ];
        let endings = endings.into_iter().chain(kind.has_fence().then_some(Ending::LosesLease));
        scripts.extend(endings.map(|ending| Script { is_joined, ending, is_released: false }));
    }
    scripts
}

/// Returns every script against a caller that succeeds. Two that succeed also start from the rows of an earlier run.
pub(super) fn all() -> Vec<Scenario> {
    let mut all = Vec::new();
    for kind in Kind::ALL {
        for older in scripts(kind) {
            // Without tokens, the two callers are interchangeable.
            for newer in scripts(kind).into_iter().filter(|newer| kind.has_fence() || older <= *newer) {
                let successes = [older, newer].iter().filter(|it| it.ending == Ending::Succeeds).count();
                let pasts = [false, true].into_iter().take(successes);
                all.extend(pasts.map(|has_past| Scenario { kind, has_past, older, newer }));
            }
        }
    }
    all
}
