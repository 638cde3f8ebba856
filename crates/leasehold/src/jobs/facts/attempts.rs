//! The stored attempts at one slot, and the firings that a scheduler has skipped.
//!
//! An attempt is two markers under `lh:attempts:..`: `TOKEN` from its start, and `TOKEN.end`. Each has the counts of all
//! attempts before it, so only the newest matters, and the next attempt removes the others. A marker cannot be changed,
//! so the first ending stands, and a holder that wakes late cannot affect another attempt.

use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::try_join_all;
use leasehold_core::{Error, LockName, Marker, MarkerKind, MarkerOutcome, Removal, Result};
use serde::{Deserialize, Serialize};

use super::retry::RetryBudget;
use super::target::Target;
use crate::client::Leasehold;
use crate::history::{SkipReason, digest};
use crate::jobs::outcome::AttemptEnd;
use crate::markers::{self, PeriodSlot, Put, Relation, Remove, Work};

/// The place of an attempt among those at its slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Count {
    /// It starts at 1.
    pub(crate) number: u32,
    /// The earlier attempts that failed.
    pub(crate) failures: u32,
    /// The earlier attempts that were lost or vanished.
    pub(crate) losses: u32,
    /// Whether the attempt before it ended without a result.
    pub(crate) is_takeover: bool,
}

impl Count {
    pub(crate) const FIRST: Self = Self { number: 1, failures: 0, losses: 0, is_takeover: false };
}

/// The text of an attempt's marker.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct AttemptText {
    pub(crate) work: Work,
    pub(crate) token: u64,
    #[serde(flatten)]
    pub(crate) count: Count,
    /// The id of its holder.
    pub(crate) holder: String,
    /// `None` in the marker of its start.
    pub(crate) end: Option<AttemptEnd>,
    /// Set in the marker that says that its lease lasts until its time limit, unless it stores an ending first.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) reaches_limit: bool,
}

impl AttemptText {
    pub(crate) fn marker(&self, name: LockName, lasting: Duration) -> Marker {
        let suffix = match (self.end, self.reaches_limit) {
            (Some(_), _) => ".end",
            (None, true) => ".limit",
            (None, false) => "",
        };
        versioned(name, format!("{}{suffix}", self.token), self.holder.clone(), self, lasting)
    }
}

/// A firing for which a scheduler has stopped standing by, although its work was not done.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct SkippedFiring {
    pub(crate) work: Work,
    pub(crate) skipped: SkipReason,
    /// The token of the newest attempt at that time, or 0.
    pub(crate) after_token: u64,
    /// Whether that attempt had ended.
    pub(crate) after_end: bool,
}

impl SkippedFiring {
    /// Returns whether it is the firing that the slot was computed for.
    pub(super) fn is_for(&self, slot: &PeriodSlot) -> bool {
        (self.work.at_ms == slot.work().at_ms || slot.is_one_firing())
            && slot.relation_to(&self.work) == Relation::Same
    }
}

fn versioned(name: LockName, key: String, by: String, text: &impl Serialize, lasting: Duration) -> Marker {
    let mut text = serde_json::json!(text);
    text["v"] = 1.into();
    Marker { kind: MarkerKind::Once, name, key, by, text: text.to_string(), lasting, age: Duration::ZERO }
}

/// A marker of an attempt, as it was read.
#[derive(Debug, Clone)]
pub(crate) struct StoredAttempt {
    pub(crate) text: AttemptText,
    pub(crate) marker: Marker,
    /// What its work is to the slot of the reader.
    pub(crate) relation: Relation,
}

impl StoredAttempt {
    fn of(marker: Marker, slot: &PeriodSlot) -> Option<Self> {
        let text: AttemptText = serde_json::from_str(&marker.text).ok()?;
        Some(Self { relation: slot.relation_to(&text.work), text, marker })
    }
}

/// The attempts of one job at its slots.
#[derive(Debug, Clone)]
pub(crate) struct Series<'a> {
    client: &'a Leasehold,
    name: LockName,
    slot: &'a PeriodSlot,
}

impl<'a> Series<'a> {
    /// Each key has its own name, because there may be many. So has each request of `leasehold trigger`.
    pub(crate) fn of(client: &'a Leasehold, target: &Target, slot: &'a PeriodSlot) -> Result<Self> {
        let request = target.trigger.as_ref().map(|trigger| trigger.id.as_str());
        Self::under(client, &target.name, slot, request.or(slot.constant_key()))
    }

    fn under(client: &'a Leasehold, job: &LockName, slot: &'a PeriodSlot, key: Option<&str>) -> Result<Self> {
        let suffix = key.map_or_else(String::new, |key| format!(":{}", digest(key)));
        let name = LockName::parse(&format!("lh:attempts:{}{suffix}", digest(job.as_str())))?;
        Ok(Self { client, name: name.within(client.namespace())?, slot })
    }

    /// Returns what tells it from the job's other series.
    pub(crate) fn id(&self) -> String {
        digest(self.name.as_str())
    }

    async fn markers(&self) -> Result<Vec<Marker>> {
        markers::list(self.client, MarkerKind::Once, &self.name).await
    }

    /// Returns the attempts at every slot, and the skips of every firing.
    pub(crate) async fn read(&self) -> Result<(Vec<StoredAttempt>, Vec<SkippedFiring>)> {
        let markers = self.markers().await?;
        let skips = markers.iter().filter_map(|marker| serde_json::from_str(&marker.text).ok()).collect();
        Ok((markers.into_iter().filter_map(|marker| StoredAttempt::of(marker, self.slot)).collect(), skips))
    }

    /// Stores a marker of an attempt. Returns the one that was there first, if that says something else.
    pub(crate) async fn put(
        &self,
        text: &AttemptText,
        lasting: Duration,
        budget: RetryBudget<'_>,
        may_retry: impl Fn() -> bool,
    ) -> Result<Option<StoredAttempt>> {
        let marker = self.marker(text, lasting);
        Ok(match budget.put(marker.clone(), may_retry).await? {
            MarkerOutcome::Already(first) if first.text != marker.text => {
                StoredAttempt::of(*first, self.slot)
            }
            MarkerOutcome::Already(_) | MarkerOutcome::Made => None,
        })
    }

    /// Stores that a firing was skipped. It makes one request.
    pub(crate) fn put_skip(
        &self,
        skipped: SkipReason,
        (after_token, after_end): (u64, bool),
        lasting: Duration,
    ) -> impl Future<Output = Result<()>> + Send + use<> {
        let skip = SkippedFiring { work: self.slot.work(), skipped, after_token, after_end };
        let key = format!("skip-{}", digest(&serde_json::json!(skip).to_string()));
        let marker = versioned(self.name.clone(), key, self.client.owner().id(), &skip, lasting);
        let client = self.client.clone();
        async move { client.with_ledger(Put(marker)).await.map(drop) }
    }

    /// Returns the marker of an attempt.
    pub(crate) fn marker(&self, text: &AttemptText, lasting: Duration) -> Marker {
        text.marker(self.name.clone(), lasting)
    }

    /// Returns the removals of the markers that the attempt with this token replaces.
    pub(crate) fn outdated(attempts: Vec<StoredAttempt>, token: u64) -> Vec<Removal> {
        let is_outdated = |attempt: &StoredAttempt| {
            attempt.text.token != token && matches!(attempt.relation, Relation::Same | Relation::Earlier)
        };
        let markers = attempts.into_iter().filter(is_outdated).map(|attempt| attempt.marker);
        markers.map(|marker| Removal::of_key(marker.kind, marker.name, marker.key)).collect()
    }

    /// Makes those removals in the background. A marker that stays is harmless.
    pub(crate) fn remove(&self, outdated: Vec<Removal>) {
        for Removal { name, key, .. } in outdated {
            drop(self.client.with_ledger(Remove(name, key)).now_or_never());
        }
    }
}

/// The markers of the attempts and the skipped firings of one slot.
#[derive(Debug, Default)]
pub(crate) struct SlotHistory {
    markers: Vec<Marker>,
    pub(crate) has_attempts: bool,
}

impl SlotHistory {
    pub(crate) async fn read(client: &Leasehold, job: &LockName, slot: &PeriodSlot) -> Result<Self> {
        let mut history = Self::default();
        // A key may spell out the slot of a period.
        for key in std::iter::once(None).chain(slot.constant_key().map(Some)) {
            for marker in Series::under(client, job, slot, key)?.markers().await? {
                let attempt = serde_json::from_str::<AttemptText>(&marker.text).ok().map(|text| text.work);
                let skip = || serde_json::from_str::<SkippedFiring>(&marker.text).ok().map(|skip| skip.work);
                let is_attempt = attempt.is_some();
                if attempt.or_else(skip).is_some_and(|work| slot.relation_to(&work) == Relation::Same) {
                    history.has_attempts |= is_attempt;
                    history.markers.push(marker);
                }
            }
        }
        Ok(history)
    }

    pub(crate) async fn remove(self, client: &Leasehold) -> Result<()> {
        let remove = |marker: Marker| client.with_ledger(Remove(marker.name, marker.key));
        try_join_all(self.markers.into_iter().map(remove)).await.map(drop).map_err(|error| match error {
            // Other markers may have been removed.
            Error::Store(error) => Error::from((*error).unknown()),
            error => error,
        })
    }
}
