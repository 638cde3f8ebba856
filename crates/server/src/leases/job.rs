//! Jobs: the slot of a once lease, and the marker and history record that a release writes.

use std::sync::Arc;
use std::time::Duration;

use leasehold::bindings::detached;
use leasehold::markers::{self, OnceSpec, PeriodSlot, Written};
use leasehold::{Entry, Error, LockName, RecordKind, Token};
use leasehold_query::format::{host_of, micros, millis, utc};
use leasehold_query::ledger::{self, RecordOutcome};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::Leases;
use super::handle::Handle;
use crate::problem::{Problem, Result};

/// What identifies a slot, in the words of the request.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct OnceJob {
    once: String,
    is_key: bool,
    tz: Option<String>,
    /// The wall-clock time of the acquire, in microseconds.
    at: u64,
}

impl OnceJob {
    pub(super) fn new(
        period: Option<String>,
        key: Option<String>,
        tz: Option<String>,
        at: u64,
    ) -> Result<Option<(Self, PeriodSlot)>> {
        let job = match (period, key) {
            (Some(_), Some(_)) => return Err(Problem::invalid("once and once_key cannot be combined")),
            (Some(once), None) => Self { once, is_key: false, tz, at },
            (None, _) if tz.is_some() => return Err(Problem::invalid("tz needs once")),
            (None, Some(once)) => Self { once, is_key: true, tz, at },
            (None, None) => return Ok(None),
        };
        job.slot().map(|slot| Some((job, slot)))
    }

    fn slot(&self) -> Result<PeriodSlot> {
        let spec = if self.is_key { OnceSpec::key(&self.once) } else { self.once.parse() };
        let spec = spec.map_err(|error| Problem::from(error).in_field("once"))?;
        let zone = self.tz.as_deref().map_or_else(|| Ok(spec.period().default_zone()), str::parse);
        Ok(spec.slot(self.at, &zone.map_err(|error| Problem::from(error).in_field("tz"))?))
    }

    /// Moves the job of a retry to the time of the grant, whose period may be over by now. Returns its slot.
    pub(super) fn backdate(&mut self, age: Duration) -> Result<PeriodSlot> {
        let now = self.slot()?;
        let earlier = Self { at: self.at.saturating_sub(micros(age)), ..self.clone() };
        if earlier.slot()?.key() != now.key() {
            *self = earlier;
        }
        self.slot()
    }
}

impl Leases {
    /// Marks a successful once job as done, releases the lease, and records the run.
    pub(super) async fn finish_job(&self, name: &LockName, handle: &Handle, succeeded: bool) -> Result<()> {
        let slot = handle.once.as_ref().map(OnceJob::slot).transpose()?;
        // The renewal proves that the lease is held, and keeps it while the marker is written.
        let renewed = detached::renew(&self.client, name, handle.id).await;
        let (entry, _) =
            renewed.inspect_err(|error| self.stats.released(name, handle.token, &Err(error.clone())))?;
        let full_name = ledger::full_name(&self.client, name)?;
        if let Some(slot) = slot.as_ref().filter(|_| succeeded) {
            let token = entry.token.unwrap_or(handle.token);
            self.mark_done(&full_name, slot, &entry, token).await?;
        }
        let released = self.release_claim(name, handle).await;
        let record = self.run_record(full_name, &entry, slot.as_ref(), succeeded);
        match self.client.read_ledger(record).await {
            Ok(_) | Err(Error::Unsupported(_)) => {}
            Err(error) => self.log.warn(&format!("{name}: a run may be missing from the history: {error}")),
        }
        released
    }

    /// After an error the lease stays held, so that the client can repeat the release.
    async fn mark_done(&self, name: &LockName, slot: &PeriodSlot, entry: &Entry, token: Token) -> Result<()> {
        let marker = slot.marker(name.clone(), entry.owner.id(), token, slot.keep(), None);
        match markers::write(&self.client, &marker, |_| false).await? {
            Written::Already(other) => {
                self.log.warn(&format!(
                    "{name} ran twice: {} has marked the same slot as done",
                    host_of(&other.by)
                ));
            }
            Written::WithoutAlias(error) => {
                self.log.warn(&format!("{name} is marked as done, but an older version may run it: {error}"));
            }
            Written::Made => {}
        }
        Ok(())
    }

    /// Builds a record in the format of `leasehold run`.
    fn run_record(
        &self,
        name: LockName,
        entry: &Entry,
        slot: Option<&PeriodSlot>,
        succeeded: bool,
    ) -> RecordOutcome {
        let started = self.client.clock().wall_micros().saturating_sub(micros(entry.age));
        let host = entry.owner.host.clone();
        let text = json!({
            "v": 1, "host": host, "outcome": if succeeded { "ok" } else { "failed" }, "ok": succeeded,
            "token": entry.token.map(Token::get), "started_at": utc(started), "ms": millis(entry.age),
            "slot": slot.map(PeriodSlot::key),
        });
        let (kind, by) = (RecordKind::Run, entry.owner.id());
        RecordOutcome { kind, name, by, host, text, limit: None, after: Arc::default() }
    }
}
