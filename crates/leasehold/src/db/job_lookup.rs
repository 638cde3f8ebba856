//! Answers the question of a job that has no lease yet: what has this database for its slot?

use std::time::Duration;

use leasehold_core::{LockName, Result};
use leasehold_fence::work::{Contention, Database, Placeholders, Row, RowAccess, RowKey, Schema, Stop};

use super::guard::connection_wait;
use super::holder::{key_text, remembered_by_job};
use super::tenant;
use crate::jobs::run::row_questions::{Occasion, RowQuery, RowState};
use crate::markers;

impl RowQuery {
    /// Prepares the access to the row.
    pub(crate) fn access(&self, placeholders: Placeholders) -> Result<RowAccess> {
        let name = key_text(self.full_name()?.as_str())?;
        let slot = key_text(&self.slot)?;
        Ok(RowAccess::new(RowKey { name, slot, keep: Duration::ZERO }, placeholders, self.is_joined))
    }

    /// Returns how long the read may wait for a connection of a pool.
    pub(crate) fn connection_wait(&self) -> Duration {
        connection_wait(self.wait, Duration::ZERO)
    }

    fn full_name(&self) -> Result<LockName> {
        Ok(self.name.within(self.client.namespace())?)
    }

    /// Reads the state of the row. `mapped` is the schema that an ORM maps the work's tables to.
    pub(crate) async fn read<D: Database>(
        &self,
        access: &mut RowAccess,
        database: &mut D,
        mapped: Option<&Schema>,
    ) -> Result<RowState, Stop<D::Error>> {
        loop {
            let mut undone = RowState::Missing;
            if matches!(self.occasion, Occasion::Busy) && access.may_be_own_claim(database, mapped).await? {
                match access.contention(database).await? {
                    Contention::Claimed => return Ok(RowState::Claimed),
                    Contention::FileLocked | Contention::Conflict => return Ok(RowState::Contended),
                    Contention::Unknown => undone = RowState::Undecided,
                    Contention::Free => {}
                }
            }
            let Some(row) = access.read(database).await? else { return Ok(undone) };
            if let Some(slot) = self.slot_beside(&row).map_err(Stop::Refused)? {
                access.move_to(slot);
                continue;
            }
            if self.is_forgotten(&row).await.map_err(Stop::Refused)? {
                return Ok(undone);
            }
            let schema = mapped.or(row.schema.as_ref());
            tenant::check_row(self.name.as_str(), &row, schema).map_err(Stop::Refused)?;
            return Ok(RowState::Done(remembered_by_job(row.result)));
        }
    }

    /// Returns the slot of the job's own row, if this one is for another period with the same key.
    fn slot_beside(&self, row: &Row) -> Result<Option<String>> {
        let now = self.client.clock().wall_micros();
        let beside = self.marker.as_ref().and_then(|marker| marker.key_beside(&row.result, now));
        Ok(beside.as_deref().map(key_text).transpose()?.filter(|slot| *slot != row.slot))
    }

    async fn is_forgotten(&self, row: &Row) -> Result<bool> {
        if matches!(&self.occasion, Occasion::Marked(run) if *run == row.run) {
            return Ok(false);
        }
        Box::pin(markers::is_forgotten(&self.client, &self.full_name()?, &row.run)).await
    }
}
