//! The stored attempts at one slot, and the limits that they set for the next.
//!
//! An attempt is two markers under `lh:attempts:..`: `TOKEN` from its start, and `TOKEN.end`. Each has the counts of all
//! attempts before it, so only the newest matters, and the next attempt removes the others. A marker cannot be changed,
//! so the first ending stands, and a holder that wakes late cannot affect another attempt.

use std::fmt;
use std::time::Duration;

use leasehold_core::{LockName, Marker, MarkerKind, Result};
use serde::{Deserialize, Serialize};

use super::Recovery;
use crate::client::Leasehold;
use crate::history::digest;
use crate::markers::{self, PeriodSlot, Relation, Work};

/// How often a slot is taken over from a run that died, so that a job that kills its host cannot kill the fleet.
const MAX_TAKEOVERS: u32 = 2;

/// How an attempt has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum End {
    /// The work is done.
    Succeeded,
    /// It was stopped in order or cancelled, or its work never began.
    Stopped,
    /// It was killed, or lost its lease.
    Lost,
    /// It left no ending, and another run has found its lock free.
    Vanished,
    /// An operator has broken its lease.
    Broken,
    /// The work failed or reached its time limit. An ending of a later version counts as this.
    #[serde(other)]
    Failed,
}

/// The place of an attempt among those at its slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Count {
    /// It starts at 1.
    pub(crate) number: u32,
    /// The earlier attempts that failed.
    failures: u32,
    /// The earlier attempts that were lost or vanished.
    losses: u32,
    /// Whether the attempt before it ended without a result.
    pub(crate) is_takeover: bool,
}

impl Count {
    pub(super) const FIRST: Self = Self { number: 1, failures: 0, losses: 0, is_takeover: false };

    /// Returns the count of the attempt that follows this one.
    pub(super) fn after(self, end: End) -> Self {
        let is_loss = matches!(end, End::Lost | End::Vanished);
        Self {
            number: self.number.saturating_add(1),
            failures: self.failures.saturating_add((end == End::Failed).into()),
            losses: self.losses.saturating_add(is_loss.into()),
            is_takeover: is_loss || end == End::Stopped,
        }
    }

    /// Returns how long after this attempt's end the next may start, or why none may.
    pub(super) fn next_delay(self, end: End, recovery: &Recovery) -> Result<Duration, GiveUp> {
        match end {
            End::Succeeded | End::Stopped => Ok(Duration::ZERO),
            End::Lost | End::Vanished if self.losses < MAX_TAKEOVERS => Ok(Duration::ZERO),
            End::Lost | End::Vanished => Err(GiveUp::NoTakeoverLeft { attempts: self.number }),
            End::Failed if self.failures < recovery.retries => Ok(recovery.delay(self.failures)),
            End::Failed => Err(GiveUp::NoRetryLeft { attempts: self.number }),
            End::Broken => Err(GiveUp::Broken),
        }
    }
}

/// Why a run ends without starting, although its work may not be done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GiveUp {
    /// The last attempt failed.
    NoRetryLeft {
        /// The number of attempts.
        attempts: u32,
    },
    /// The last attempt died, as did two before it.
    NoTakeoverLeft {
        /// The number of attempts.
        attempts: u32,
    },
    /// An operator has broken the lease of the last run.
    Broken,
    /// A run for a later period has begun.
    Superseded,
    /// The next attempt may start only after the end of the standby.
    OutOfTime,
    /// Another run may have done the work, and its marker would have expired unseen.
    Unverified,
}

impl fmt::Display for GiveUp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoRetryLeft { attempts } => write!(f, "attempt {attempts} failed, and no retry is left"),
            Self::NoTakeoverLeft { attempts } => {
                write!(
                    f,
                    "attempt {attempts} died too, and a job is taken over at most {MAX_TAKEOVERS} times"
                )
            }
            Self::Broken => f.write_str("the lease of its last run was broken"),
            Self::Superseded => f.write_str("a later period has begun to run"),
            Self::OutOfTime => f.write_str("its next attempt is not due before the standby ends"),
            Self::Unverified => f.write_str(
                "its period is over, and the marker of a run during the wait may have expired unseen",
            ),
        }
    }
}

/// The text of an attempt's marker.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Stored {
    pub(super) work: Work,
    pub(super) token: u64,
    #[serde(flatten)]
    pub(super) count: Count,
    /// The id of its holder.
    pub(super) holder: String,
    /// `None` in the marker of its start.
    pub(super) end: Option<End>,
}

impl Stored {
    pub(super) fn marker(&self, name: LockName, by: String, lasting: Duration) -> Marker {
        let key = if self.end.is_some() { format!("{}.end", self.token) } else { self.token.to_string() };
        let mut text = serde_json::to_value(self).unwrap_or_default();
        text["v"] = 1.into();
        Marker { kind: MarkerKind::Once, name, key, by, text: text.to_string(), lasting, age: Duration::ZERO }
    }
}

/// A marker of an attempt, as it was read.
#[derive(Debug, Clone)]
pub(super) struct Found {
    pub(super) stored: Stored,
    pub(super) marker: Marker,
    /// What its work is to the slot of the reader.
    pub(super) relation: Relation,
}

/// Returns the name under which a job has its attempts at a slot. Each key has its own, because there may be many.
pub(super) fn name(client: &Leasehold, job: &LockName, key: Option<&str>) -> Result<LockName> {
    let suffix = key.map_or_else(String::new, |key| format!(":{}", digest(key)));
    Ok(LockName::parse(&format!("lh:attempts:{}{suffix}", digest(job.as_str())))?
        .within(client.namespace())?)
}

/// Reads the attempts under a name.
pub(super) async fn read(client: &Leasehold, name: &LockName, slot: &PeriodSlot) -> Result<Vec<Found>> {
    let found = |marker: Marker| {
        let stored: Stored = serde_json::from_str(&marker.text).ok()?;
        Some(Found { relation: slot.relation_to(&stored.work), stored, marker })
    };
    Ok(markers::list(client, MarkerKind::Once, name).await?.into_iter().filter_map(found).collect())
}
