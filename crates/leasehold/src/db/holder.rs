//! What a transaction needs from the lock store: its leases, and the meaning of an earlier run's row.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use leasehold_core::{BootTime, LockName, Lost, Result};
use leasehold_fence::work::{self, Row, RowKey, Schema, Verdict};

use super::tenant::{self, Key};
use crate::client::Leasehold;
use crate::jobs::idempotent::stored::{Replay, Request, Stored, Value};
use crate::jobs::idempotent::{lock_name, start_time_limit};
use crate::jobs::outcome::{Committed, Remembered};
use crate::jobs::run::row_lookup::is_forever;
use crate::jobs::run::running::SharedCommit;
use crate::jobs::run::spec::{RunSpec, Runner};
use crate::lease::{Lease, check_all};
use crate::markers::{self, SlotMarker};
use crate::mistakes::Mistake;
use crate::primitives::kept::Kept;

/// The longest name or slot of a row.
const MAX_KEY_BYTES: usize = 200;
/// The field of a row's result that names the request of `trigger --again` that it was written for.
const RERUN: &str = "rerun";

#[derive(Debug)]
pub(super) struct Holder {
    /// Views, of which there is at least one.
    pub(super) leases: Vec<Lease>,
    pub(super) run: Option<Run>,
    /// The leases of the locks inside the work.
    pub(super) kept: Arc<Kept>,
    /// The work's schema: one that an ORM maps its tables to, or else that of the claim.
    pub(super) schema: OnceLock<Schema>,
}

/// The job or idempotent call that the leases belong to.
#[derive(Debug)]
pub(super) struct Run {
    pub(super) client: Leasehold,
    pub(super) spec: Arc<RunSpec>,
    pub(super) commit: SharedCommit,
    /// Set for an idempotent call.
    pub(super) request: Option<Request>,
}

/// Returns a text as the table stores it.
pub(super) fn key_text(text: &str) -> Result<String> {
    let fits = text.is_ascii() && text.len() <= MAX_KEY_BYTES;
    Ok(if fits { text.to_owned() } else { lock_name(text)?.to_string() })
}

impl Holder {
    pub(super) fn new(leases: Vec<Lease>, run: Option<Run>) -> Self {
        Self { leases, run, kept: Arc::default(), schema: OnceLock::new() }
    }

    pub(super) fn lease(&self) -> &Lease {
        &self.leases[0]
    }

    /// Starts the `at_most` of a call again, so that its wait for another caller's transaction does not count.
    pub(super) fn restart_time_limit(&self) {
        if let Some(Run { spec, request: Some(_), .. }) = &self.run
            && let Some(own) = self.leases.last()
        {
            start_time_limit(spec.settings(), own, Duration::ZERO);
        }
    }

    /// Returns the marker that a success would write.
    fn marker(&self, remembered: Option<String>) -> Result<Option<SlotMarker>> {
        let Some(Run { client, spec, .. }) = &self.run else { return Ok(None) };
        spec.slot_marker(client, &Runner::of(client, self.lease().token(), Duration::ZERO), remembered, None)
    }

    /// Returns the row of work that has a period or a key.
    pub(super) fn row_key(&self) -> Result<Option<RowKey>> {
        let Some(Run { client, spec, .. }) = &self.run else { return Ok(None) };
        let Some(slot) = spec.slot() else { return Ok(None) };
        let name = key_text(spec.full_name(client)?.as_str())?;
        Ok(Some(RowKey { name, slot: key_text(slot.key())?, keep: spec.lifetime_of_row(None) }))
    }

    /// Returns the text to remember for the value of finished work.
    pub(super) fn remembered(&self, value: Option<Value>) -> Option<String> {
        match (self.request(), value) {
            (Some(request), value) => {
                let value = value.unwrap_or(Value::Unencodable);
                Stored::of_call(self.lease().name().as_str(), request.clone(), value).text()
            }
            (None, Some(Value::Json(text) | Value::Text(text))) => Some(text),
            (None, Some(Value::Unencodable | Value::TooLarge) | None) => None,
        }
    }

    /// Returns what the row stores: a call's remembered text, or the whole text of a job's marker, which names its period.
    pub(super) fn result(&self, remembered: Option<String>) -> Result<String> {
        Ok(tenant::with_schema(self.result_for_any_schema(remembered)?, self.schema.get()))
    }

    fn result_for_any_schema(&self, remembered: Option<String>) -> Result<String> {
        if self.request().is_some() {
            return Ok(remembered.unwrap_or_default());
        }
        let text = self.marker(remembered)?.map(|marker| marker.text().to_owned()).unwrap_or_default();
        let Some(id) = self.run.as_ref().and_then(|run| run.spec.rerun_id()) else { return Ok(text) };
        let mut fields: serde_json::Map<_, _> = serde_json::from_str(&text).unwrap_or_default();
        fields.insert(RERUN.to_owned(), id.into());
        Ok(serde_json::Value::Object(fields).to_string())
    }

    /// Returns the result in a row, if this is an idempotent call.
    pub(super) fn replay(&self, row: &Row) -> Result<Option<Replay>> {
        let Some(Run { spec, request: Some(request), .. }) = &self.run else { return Ok(None) };
        Replay::of_text(spec.name().as_str(), Some(&row.result), request).map(Some)
    }

    /// Describes the work of an earlier run, and logs if it has no marker.
    pub(super) fn recover(&self, key: &RowKey, row: Row) -> Committed {
        let Row { slot, run, result, left, schema: _ } = row;
        let name = self.lease().name();
        if self.run.as_ref().is_some_and(|own| own.spec.overruled_row().is_some()) {
            tracing::debug!(target: "leasehold::db", %name, "the claim has found a row, as a marker had suggested");
        } else if self.request().is_some() || is_forever(left) {
            tracing::info!(target: "leasehold::db", %name, "the result was found in the database");
        } else {
            tracing::warn!(
                target: "leasehold::db",
                %name,
                "skipped, because the work has already committed; to run it again, use forget, or run \
                 DELETE FROM leasehold_done WHERE name = {} AND slot = {}",
                quoted(&key.name),
                quoted(&slot)
            );
        }
        let remembered = if self.request().is_some() { Some(result) } else { remembered_by_job(result) };
        Committed { row: Some(run), remembered: remembered.map(Remembered), recovered_for: Some(left) }
    }

    fn key(&self) -> Option<Key<'_>> {
        let Run { client, spec, .. } = self.run.as_ref()?;
        Some(Key { client, name: spec.name().as_str(), slot: spec.slot()?.key() })
    }

    fn request(&self) -> Option<&Request> {
        self.run.as_ref()?.request.as_ref()
    }

    async fn was_forgotten(&self, name: &LockName, row: &Row) -> Result<bool> {
        let Some(Run { client, .. }) = &self.run else { return Ok(false) };
        markers::is_forgotten(client, name, &row.run).await
    }
}

/// Returns the text that a job finds remembered in a row's result. A call with the same key may have written that.
pub(super) fn remembered_by_job(result: String) -> Option<String> {
    let fields: serde_json::Value = serde_json::from_str(&result).unwrap_or_default();
    if fields["idempotent"].is_null() {
        fields["remembered"].as_str().map(str::to_owned)
    } else {
        Some(result)
    }
}

fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

impl work::Holder for Holder {
    fn now(&self) -> BootTime {
        self.lease().client().clock().now()
    }

    async fn sleep(&self, time: Duration) -> Result<()> {
        self.lease().client().sleep(time).await
    }

    fn check(&self) -> Result<(), Lost> {
        check_all(&self.leases)
    }

    fn check_kept(&self) -> Result<(), Lost> {
        self.kept.check()
    }

    fn note_schema(&self, schema: &Schema) {
        self.schema.get_or_init(|| schema.clone());
    }

    fn schema_to_announce(&self) -> Option<&str> {
        // A second call waits for the row, but a second job would be skipped.
        let is_job = self.run.as_ref().is_some_and(|run| run.request.is_none());
        let schema = self.schema.get()?;
        if is_job && !schema.has_own_table { Some(&schema.name) } else { None }
    }

    fn check_schema_change(&self, first: &str, second: &str) -> Result<()> {
        if self.key().is_none_or(|key| key.may_name(second)) {
            return Ok(());
        }
        let details = [("setting", "the schema"), ("first", first), ("second", second)];
        Ok(self.kept.refuse(self.lease(), Mistake::ChangedTenant, &details)?)
    }

    async fn judge(&self, row: &Row) -> Result<Verdict> {
        let Some(Run { client, spec, .. }) = &self.run else { return Ok(Verdict::Done) };
        let now = client.clock().wall_micros();
        let beside = self.marker(None)?.and_then(|marker| marker.key_beside(&row.result, now));
        if let Some(slot) = beside.as_deref().map(key_text).transpose()?.filter(|slot| *slot != row.slot) {
            return Ok(Verdict::OtherSlot(slot));
        }
        if Box::pin(self.was_forgotten(&spec.full_name(client)?, row)).await? {
            return Ok(Verdict::Forgotten);
        }
        tenant::check_row(spec.name().as_str(), row, self.schema.get())?;
        let written_for = serde_json::from_str::<serde_json::Value>(&row.result).unwrap_or_default();
        if let Some(id) = spec.rerun_id().filter(|id| written_for[RERUN] != *id) {
            // The firing's row stays, and the rerun commits once under its own.
            return Ok(Verdict::OtherSlot(key_text(&format!("{}~{id}", row.slot))?));
        }
        // A row for another request must fail here, where the transaction is still rolled back.
        self.replay(row).map(|_| Verdict::Done)
    }
}
