//! A store's cheapest lock, without tokens or a queue: the baseline of `leasehold bench`. SQLite has none, so
//! it uses two hand-written statements.

use std::path::Path;
use std::time::Duration;

use leasehold::{Clock, Leasehold};
use leasehold_harness::BoxError;
use rusqlite::Connection;
use tokio::runtime::Runtime;

use crate::protocol::{RoundRequest, RoundResult};
use crate::recording;

pub(super) enum Baseline {
    Store(Leasehold),
    File(Connection),
}

const TABLE: &str = "PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;
    CREATE TABLE IF NOT EXISTS lock (name TEXT PRIMARY KEY, owner INTEGER) WITHOUT ROWID";
const ACQUIRE: &str =
    "INSERT INTO lock VALUES (?1, 1) ON CONFLICT DO UPDATE SET owner = 1 WHERE owner IS NULL RETURNING owner";
const RELEASE: &str = "UPDATE lock SET owner = NULL WHERE name = ?1 AND owner = 1";

impl Baseline {
    pub(super) async fn open(url: &str) -> Result<Self, BoxError> {
        let Some(path) = url.strip_prefix("sqlite:") else {
            return Ok(Self::Store(Leasehold::connect(url).await?));
        };
        let connection = Connection::open(Path::new(path).with_extension("by-hand"))?;
        connection.execute_batch(TABLE)?;
        Ok(Self::File(connection))
    }

    pub(super) fn run_round(
        &self,
        request: &RoundRequest,
        runtime: &Runtime,
    ) -> Result<RoundResult, BoxError> {
        let (clock, duration) = (Clock::system(), Duration::from_millis(request.millis));
        let begun = clock.now();
        let mut latencies = Vec::new();
        match self {
            Self::Store(client) => {
                let bare = runtime.block_on(client.baseline("bench-bare-", request.tasks, duration))?;
                latencies = bare.ok_or("this store has no baseline")?.took;
            }
            Self::File(connection) => {
                let [mut acquire, mut release] = [connection.prepare(ACQUIRE)?, connection.prepare(RELEASE)?];
                for lock in (0..request.tasks).cycle() {
                    let (name, since) = (recording::name(lock), clock.now());
                    if since >= begun.after(duration) {
                        break;
                    }
                    acquire.query_row([&name], |_| Ok(()))?;
                    release.execute([&name])?;
                    latencies.push(clock.now().since(since));
                }
            }
        }
        let spent_us = clock.now().since(begun).as_micros() as u64;
        let pairs = latencies.len() as u64;
        let latencies = latencies.iter().map(|latencies| latencies.as_nanos() as u64).collect();
        Ok(RoundResult { pairs, spent_us, least: pairs, most: pairs, ..RoundResult::default() }
            .with_latencies(latencies))
    }
}
