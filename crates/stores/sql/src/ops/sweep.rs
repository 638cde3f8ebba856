//! Removes expired rows, one page of one table at a time.

use std::sync::Arc;

use leasehold_core::store_support::hex_id;
use leasehold_core::store_support::stages::{MARKER_KINDS, Position};
use leasehold_core::{ClaimId, LockName, MarkerKind, StoreErrorKind, Swept};

use crate::conn::database::Database;
use crate::conn::pool::Priority;
use crate::error::Result;
use crate::ops::Context;
use crate::ops::transaction::WaitFor;
use crate::schema::statement::{Statement, Value};
use crate::schema::sweep::{LARGE_PAGE, PAGE};

/// The most queues that one transaction sweeps. Their users wait for it.
const QUEUES_AT_ONCE: usize = 25;

#[derive(Debug, Clone, Copy)]
enum Stage {
    Claims,
    Tombstones,
    Markers(MarkerKind),
    Records,
    Names,
}

impl<D: Database> Context<D> {
    pub(crate) async fn sweep(&self, from: &str, dry_run: bool) -> Result<Swept> {
        let markers = MARKER_KINDS.map(Stage::Markers);
        let stages =
            [&[Stage::Claims, Stage::Tombstones], &markers[..], &[Stage::Records, Stage::Names]].concat();
        let position = Position::parse(&stages, from);
        let Step { swept, queues, deletes } = match position.stage() {
            Stage::Claims => self.expired_claims(position.after).await?,
            Stage::Tombstones => self.expired_tombstones(position.after).await?,
            Stage::Markers(kind) => self.expired_markers(kind, position.after).await?,
            Stage::Records => self.excess_records(position.after).await?,
            Stage::Names => self.unused_names(position.after).await?,
        };
        if !dry_run {
            // A name that another program wrote has no queue that this one could read.
            let names: Vec<_> = queues.iter().filter_map(|name| LockName::parse(name).ok()).collect();
            for batch in names.chunks(QUEUES_AT_ONCE) {
                // An empty operation sweeps a queue, starts its lock delay and notifies its waiters.
                let batch: Vec<_> = batch.iter().collect();
                let sweep =
                    || self.update_unpinned(Priority::Normal, false, &batch, WaitFor::Nothing, |_, _, _| ());
                match self.client.retry(sweep).await {
                    // A queue that cannot be read must not stop every pass.
                    Err(failure) if failure.kind() != StoreErrorKind::Protocol => return Err(failure),
                    _ => {}
                }
            }
            self.client.write(deletes).await?;
        }
        Ok(position.advance(swept))
    }

    async fn expired_claims(&self, after: &str) -> Result<Step> {
        let (swept, queues) = self.expired_by_name(&self.client.sweeps.claims, vec![after.into()]).await?;
        Ok(Step { swept, queues, deletes: Vec::new() })
    }

    async fn expired_markers(&self, kind: MarkerKind, after: &str) -> Result<Step> {
        let sql = &self.client.sweeps;
        let (swept, names) =
            self.expired_by_name(&sql.markers, vec![kind.as_str().into(), after.into()]).await?;
        let delete =
            |name: &String| Statement::new(&sql.delete_markers, vec![kind.as_str().into(), name.into()]);
        Ok(Step { swept, queues: Vec::new(), deletes: names.iter().map(delete).collect() })
    }

    /// Also returns the names that have an expired row.
    async fn expired_by_name(&self, query: &Arc<str>, values: Vec<Value>) -> Result<(Swept, Vec<String>)> {
        let rows = self.client.read(Statement::new(query, values)).await?;
        let mut swept = Swept::default();
        let mut names = Vec::new();
        let is_full = rows.len() == PAGE;
        for mut row in rows {
            let name = row.text()?;
            let all = row.count::<u64>()?;
            let expired = row.count::<u64>()?;
            names.extend((expired > 0).then(|| name.clone()));
            swept = Swept::new(swept.examined + all, swept.removed + expired, is_full.then_some(name));
        }
        Ok((swept, names))
    }

    async fn expired_tombstones(&self, after: &str) -> Result<Step> {
        let sql = &self.client.sweeps;
        let first = u128::from_str_radix(after, 16).map_or(Vec::new(), |id| id.to_be_bytes().to_vec());
        let rows =
            self.client.read(Statement::new(&sql.tombstones, vec![Value::Bytes(first.clone())])).await?;
        let examined = rows.len();
        let mut removed = 0;
        let mut last = [0; 16];
        for mut row in rows {
            last = row.id()?;
            removed += row.count::<u64>()?;
        }
        let delete = Statement::new(&sql.delete_tombstones, vec![Value::Bytes(first), last.into()]);
        Ok(Step::of_range(examined, removed, hex_id(ClaimId::from_bytes(last)), delete))
    }

    /// The position also holds the newest run that can go, because finding it reads all records that are kept.
    async fn excess_records(&self, after: &str) -> Result<Step> {
        let sql = &self.client.sweeps;
        let page = |first: i64, newest_run: i64| {
            self.client.read(Statement::new(&sql.excess, vec![newest_run.into(), first.into()]))
        };
        let known = after.split_once(' ').and_then(|(id, run)| id.parse().ok().zip(run.parse().ok()));
        let (first, newest_run) = match known {
            Some(known) => known,
            None if page(0, 0).await?.is_empty() => return Ok(Step::default()),
            None => {
                let mut found = self.client.read(Statement::new(&sql.newest_excess, Vec::new())).await?;
                (0, found.pop().map_or(Ok(0), |mut row| row.int())?)
            }
        };
        let rows = page(first, newest_run).await?;
        let examined = rows.len();
        let mut removed = 0;
        let mut last = first;
        for mut row in rows {
            last = row.int()?;
            removed += row.count::<u64>()?;
        }
        let delete = Statement::new(&sql.delete_excess, vec![newest_run.into(), first.into(), last.into()]);
        Ok(Step::of_range(examined, removed, format!("{last} {newest_run}"), delete))
    }

    async fn unused_names(&self, after: &str) -> Result<Step> {
        let sql = &self.client.sweeps;
        let mut page = self.client.read(Statement::new(&sql.names_end, vec![after.into()])).await?;
        let Some(mut page) = page.pop() else { return Ok(Step::default()) };
        let (Some(end), size) = (page.maybe_text()?, page.count::<usize>()?) else {
            return Ok(Step::default());
        };
        let rows = self.client.read(Statement::new(&sql.names, vec![after.into(), (&end).into()])).await?;
        let found = rows.len();
        let swept = Swept::new(size as u64, found as u64, (size == LARGE_PAGE).then_some(end));
        let mut step = Step { swept, ..Step::default() };
        for mut row in rows {
            let name = row.text()?;
            let has_cooled = row.int()? == 1;
            if found == PAGE {
                // The rest of the page is left to the next step.
                step.swept = Swept::new(found as u64, found as u64, Some(name.clone()));
            }
            if has_cooled {
                step.queues.push(name);
            } else {
                // One row at a time. For several, MySQL may scan the table and wait for any row that is locked.
                step.deletes.push(Statement::new(&sql.delete_name, vec![(&name).into()]));
            }
        }
        Ok(step)
    }
}

/// What one step has found, and how to remove it. Each statement checks again that its rows have expired.
#[derive(Default)]
struct Step {
    swept: Swept,
    queues: Vec<String>,
    deletes: Vec<Statement>,
}

impl Step {
    fn of_range(examined: usize, removed: u64, last: String, delete: Statement) -> Self {
        let swept = Swept::new(examined as u64, removed, (examined == LARGE_PAGE).then_some(last));
        Self { swept, queues: Vec::new(), deletes: Vec::from_iter((removed > 0).then_some(delete)) }
    }
}
