//! Reports keys that do not keep tenants apart, and work that changes its tenant.

use leasehold_core::Result;
use leasehold_fence::work::Schema;

use crate::client::Leasehold;
use crate::jobs::idempotent::lock_name;
use crate::lease::Lease;
use crate::mistakes::{Mistake, Situation, tenants};
use crate::primitives::kept::Kept;

/// What identifies the row of a call or a job.
pub(super) struct Key<'a> {
    pub(super) client: &'a Leasehold,
    /// The lock's name, without its namespace.
    pub(super) name: &'a str,
    pub(super) slot: &'a str,
}

impl Key<'_> {
    /// Reports a table that serves a second schema with such keys. An error means that no work must begin, nor be replayed.
    pub(super) fn check_schema(&self, schema: &Schema) -> Result<()> {
        let Some(text) = self.text() else { return Ok(()) };
        let client = &self.client.client;
        let other = client.tenants.find_other(self.client.namespace(), &schema.table, &schema.name, &text);
        let Some(first) = other else { return Ok(()) };
        let details = [("first", first.as_str()), ("second", schema.name.as_str())];
        let situation = Situation::before_work(client.shared.is_strict);
        let place = client.warned.place(&schema.table);
        if let Some(warning) = Mistake::SharedDoneTable.report(situation, Some(place), &details)? {
            tracing::warn!(target: "leasehold::db", name = self.name, "{warning}");
        }
        Ok(())
    }

    /// Reports work that has selected another schema after its claim, unless the key names that schema. An error rolls it back.
    pub(super) fn check_schema_change(
        &self,
        kept: &Kept,
        lease: &Lease,
        first: &str,
        second: &str,
    ) -> Result<()> {
        let Some(text) = self.text() else { return Ok(()) };
        if tenants::names(self.client.namespace(), second) || tenants::names(&text, second) {
            return Ok(());
        }
        let details = [("setting", "the schema"), ("first", first), ("second", second)];
        kept.refuse(lease, Mistake::ChangedTenant, &details)?;
        let place = self.client.client.warned.place("anywhere");
        if let Some(warning) = Mistake::ChangedTenant.warning(Some(place), &details) {
            tracing::warn!(target: "leasehold::db", name = self.name, "{warning}");
        }
        Ok(())
    }

    /// Returns `None` if a hash stands for a part of the key, because that part may name the tenant.
    fn text(&self) -> Option<String> {
        if lock_name(self.name).ok()?.as_str() != self.name {
            return None;
        }
        Some(format!("{} {}", self.name, self.slot))
    }
}
