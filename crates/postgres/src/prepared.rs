//! Statements that are said often are prepared, on connections that reach the server itself: to read and plan them is most of
//! what it does for a lock.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{BootTime, Clock};
use leasehold_sql::Statement;
use tokio_postgres::Client;

use crate::link::{bound, numbered};

/// A plan that is made for a table of ten rows reads all of it, and is kept when a burst of locks has left thousands: that took a
/// third of the rate. Where there is no index a plan then looks so dear that it would be compiled.
const BY_INDEX: &str =
    "SELECT set_config(name, 'off', false) FROM pg_settings WHERE name IN ('enable_seqscan', 'jit')";
/// Then all are forgotten, which makes room for what is said by then.
const KEPT: Duration = Duration::from_secs(5);
/// What is said less often in that time is not worth the round trip that prepares it.
const OFTEN: u32 = 8;
/// So many at a time: each takes memory of the server, and what is about many names has a text for each number of them.
const MOST: usize = 48;

#[derive(Debug)]
enum Said {
    Times(u32),
    Prepared(tokio_postgres::Statement),
}

/// What one connection has said lately.
#[derive(Debug, Default)]
pub(crate) struct Prepared {
    said: HashMap<Arc<str>, Said>,
    /// How many of them are prepared.
    count: usize,
    /// Whether the session was told to go by indexes.
    by_index: bool,
    until: BootTime,
    clock: Clock,
}

impl Prepared {
    /// Each statement of a batch as it was prepared, if it was. One at most is prepared now: others may wait for the transaction.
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
