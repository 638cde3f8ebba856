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
/// scan would trigger.
const DISABLE_SEQSCAN: &str =
    "SELECT set_config(name, 'off', false) FROM pg_settings WHERE name IN ('enable_seqscan', 'jit')";
/// How often the cache is cleared, to make room for the statements that are frequent by then.
const CACHE_LIFETIME: Duration = Duration::from_secs(5);
/// How many uses within `CACHE_LIFETIME` justify the round trip to prepare a statement.
const PREPARE_AFTER: u32 = 8;
/// Maximum prepared statements. Each uses server memory, and a batched statement has a different text for
/// each batch size.
const MAX_PREPARED: usize = 48;

#[derive(Debug)]
enum Usage {
    Count(u32),
    Prepared(tokio_postgres::Statement),
}

/// One connection's use counts and prepared statements.
#[derive(Debug, Default)]
pub(crate) struct Prepared {
    usage: HashMap<Arc<str>, Usage>,
    /// The number of prepared entries in `usage`.
    count: usize,
    /// Whether `DISABLE_SEQSCAN` has run in this session.
    seqscan_disabled: bool,
    until: BootTime,
    clock: Clock,
}

impl Prepared {
    /// Returns the prepared form of each statement in a batch, if it has one. Prepares at most one per call,
    /// because other clients may be waiting for this transaction.
    pub(crate) async fn of(
        &mut self,
        client: &Client,
        batch: &[Statement],
    ) -> Result<Vec<Option<tokio_postgres::Statement>>, tokio_postgres::Error> {
        let now = self.clock.now();
        if now >= self.until {
            self.usage.clear();
            (self.count, self.until) = (0, now.after(CACHE_LIFETIME));
        }
        let (mut all, mut may_prepare) = (Vec::with_capacity(batch.len()), self.count < MAX_PREPARED);
        for Statement { text, values } in batch {
            let usage = self.usage.entry(text.clone()).or_insert(Usage::Count(0));
            all.push(match usage {
                Usage::Prepared(prepared) => Some(prepared.clone()),
                Usage::Count(uses) if *uses < PREPARE_AFTER || !may_prepare => {
                    *uses += 1;
                    None
                }
                Usage::Count(_) => {
                    if !std::mem::replace(&mut self.seqscan_disabled, true) {
                        client.batch_execute(DISABLE_SEQSCAN).await?;
                    }
                    let types: Vec<_> = values.iter().map(|value| to_param(value).1).collect();
                    let prepared = client.prepare_typed(&number_placeholders(text), &types).await?;
                    (*usage, may_prepare) = (Usage::Prepared(prepared.clone()), false);
                    self.count += 1;
                    Some(prepared)
                }
            });
        }
        Ok(all)
    }
}
