//! Prepares frequent statements on direct connections. Parsing and planning are most of the server's work per
//! lock.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{BootTime, Clock};
use leasehold_sql::{Result, Statement};
use tokio_postgres::Client;

use crate::conn::{number_placeholders, to_param};

/// Disables sequential scans. A plan made for a ten-row table would use one, and stay cached after a burst of
/// locks leaves thousands of rows. Also disables JIT, which the inflated cost of an unavoidable sequential
/// scan would trigger. Makes the server keep one plan, because it would plan again for each length of an array.
const PLAN_SETTINGS: &str =
    "SELECT set_config(name, CASE name WHEN 'plan_cache_mode' THEN 'force_generic_plan' ELSE 'off' END, false)
     FROM pg_settings WHERE name IN ('enable_seqscan', 'jit', 'plan_cache_mode')";
/// How often statements that are no longer frequent are dropped, to make room for others.
const CACHE_LIFETIME: Duration = Duration::from_secs(5);
/// How many uses within `CACHE_LIFETIME` justify the round trip to prepare a statement.
const PREPARE_AFTER: u32 = 8;
/// Maximum prepared statements. Each uses server memory, and a batched statement has a different text for
/// each batch size.
const MAX_PREPARED: usize = 48;

#[derive(Debug, Default)]
struct Usage {
    /// The uses in this period of `CACHE_LIFETIME`.
    uses: u32,
    prepared: Option<tokio_postgres::Statement>,
}

/// One connection's use counts and prepared statements.
#[derive(Debug, Default)]
pub(crate) struct Prepared {
    usage: HashMap<Arc<str>, Usage>,
    /// The number of prepared entries in `usage`.
    count: usize,
    /// Whether `PLAN_SETTINGS` has run in this session.
    has_plan_settings: bool,
    until: BootTime,
    clock: Clock,
}

impl Prepared {
    /// Returns the prepared form of each statement in a batch, if it has one. Prepares at most one per call,
    /// because other clients may be waiting for this transaction, and none if the link `is_slow`.
    pub(crate) async fn of(
        &mut self,
        client: &Client,
        batch: &[Statement],
        is_slow: bool,
    ) -> Result<Vec<Option<tokio_postgres::Statement>>, tokio_postgres::Error> {
        let now = self.clock.now();
        if now >= self.until {
            self.usage.retain(|_, it| std::mem::take(&mut it.uses) >= PREPARE_AFTER && it.prepared.is_some());
            self.count = self.usage.len();
            self.until = now.after(CACHE_LIFETIME);
        }
        let mut all = Vec::with_capacity(batch.len());
        let mut may_prepare = self.count < MAX_PREPARED && !is_slow;
        for Statement { text, values } in batch {
            let usage = self.usage.entry(text.clone()).or_default();
            if usage.prepared.is_none() && usage.uses >= PREPARE_AFTER && std::mem::take(&mut may_prepare) {
                if !std::mem::replace(&mut self.has_plan_settings, true) {
                    client.batch_execute(PLAN_SETTINGS).await?;
                }
                let types: Vec<_> = values.iter().map(|value| to_param(value).1).collect();
                usage.prepared = Some(client.prepare_typed(&number_placeholders(text), &types).await?);
                self.count += 1;
            }
            usage.uses = usage.uses.saturating_add(1);
            all.push(usage.prepared.clone());
        }
        Ok(all)
    }
}
