//! Prepares frequent statements on direct connections. Parsing and planning are most of the server's work per
//! lock.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{BootTime, Clock};
use leasehold_sql::{Result, Statement};
use tokio_postgres::Client;

use crate::conn::{bound, numbered};

/// Disables sequential scans. A plan made for a ten-row table would use one, and stay cached after a burst of
/// locks leaves thousands of rows. Also disables JIT, which the inflated cost of an unavoidable sequential
/// scan would trigger.
const BY_INDEX: &str =
    "SELECT set_config(name, 'off', false) FROM pg_settings WHERE name IN ('enable_seqscan', 'jit')";
/// How often the cache is cleared, to make room for the statements that are frequent by then.
const KEPT: Duration = Duration::from_secs(5);
/// How many uses within `KEPT` justify the round trip to prepare a statement.
const OFTEN: u32 = 8;
/// Maximum prepared statements. Each uses server memory, and a batched statement has a different text for
/// each batch size.
const MOST: usize = 48;

#[derive(Debug)]
enum Said {
    Times(u32),
    Prepared(tokio_postgres::Statement),
}

/// One connection's use counts and prepared statements.
#[derive(Debug, Default)]
pub(crate) struct Prepared {
    said: HashMap<Arc<str>, Said>,
    /// The number of prepared entries in `said`.
    count: usize,
    /// Whether `BY_INDEX` has run in this session.
    by_index: bool,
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
            self.said.clear();
            (self.count, self.until) = (0, now.after(KEPT));
        }
        let (mut all, mut may) = (Vec::with_capacity(batch.len()), self.count < MOST);
        for Statement { text, values } in batch {
            let said = self.said.entry(text.clone()).or_insert(Said::Times(0));
            all.push(match said {
                Said::Prepared(prepared) => Some(prepared.clone()),
                Said::Times(times) if *times < OFTEN || !may => {
                    *times += 1;
                    None
                }
                Said::Times(_) => {
                    if !std::mem::replace(&mut self.by_index, true) {
                        client.batch_execute(BY_INDEX).await?;
                    }
                    let types: Vec<_> = values.iter().map(|value| bound(value).1).collect();
                    let prepared = client.prepare_typed(&numbered(text), &types).await?;
                    (*said, may) = (Said::Prepared(prepared.clone()), false);
                    self.count += 1;
                    Some(prepared)
                }
            });
        }
        Ok(all)
    }
}
