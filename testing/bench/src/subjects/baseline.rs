//! A store's cheapest lock, without tokens or a queue: the baseline of `leasehold bench`. SQLite has none, so
//! it uses two hand-written statements.

use std::path::Path;
use std::time::Duration;

use leasehold::{Clock, Leasehold};
use leasehold_harness::Trouble;
use rusqlite::Connection;
use tokio::runtime::Runtime;

use crate::protocol::{Order, Told};
use crate::recording;

pub(super) enum Bare {
    Store(Leasehold),
    File(Connection),
}

const TABLE: &str = "PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;
    CREATE TABLE IF NOT EXISTS lock (name TEXT PRIMARY KEY, owner INTEGER) WITHOUT ROWID";
const TAKE: &str =
    "INSERT INTO lock VALUES (?1, 1) ON CONFLICT DO UPDATE SET owner = 1 WHERE owner IS NULL RETURNING owner";
const GIVE: &str = "UPDATE lock SET owner = NULL WHERE name = ?1 AND owner = 1";

impl Bare {
    pub(super) async fn open(url: &str) -> Result<Self, Trouble> {
        let Some(path) = url.strip_prefix("sqlite:") else {
            return Ok(Self::Store(Leasehold::connect(url).await?));
        };
        let connection = Connection::open(Path::new(path).with_extension("by-hand"))?;
        connection.execute_batch(TABLE)?;
        Ok(Self::File(connection))
    }

    pub(super) fn lap(&self, order: &Order, runtime: &Runtime) -> Result<Told, Trouble> {
        let (clock, lasting) = (Clock::system(), Duration::from_millis(order.millis));
        let begun = clock.now();
        let mut took = Vec::new();
        match self {
            Self::Store(client) => {
                let bare = runtime.block_on(client.bare("bench-bare-", order.tasks, lasting))?;
                took = bare.ok_or("this store has no baseline")?.took;
            }
            Self::File(connection) => {
                let [mut take, mut give] = [connection.prepare(TAKE)?, connection.prepare(GIVE)?];
                for lock in (0..order.tasks).cycle() {
                    let (name, since) = (recording::name(lock), clock.now());
                    if since >= begun.after(lasting) {
                        break;
                    }
                    take.query_row([&name], |_| Ok(()))?;
                    give.execute([&name])?;
                    took.push(clock.now().since(since));
                }
            }
        }
        let spent_us = clock.now().since(begun).as_micros() as u64;
        let pairs = took.len() as u64;
        let took = took.iter().map(|took| took.as_nanos() as u64).collect();
        Ok(Told { pairs, spent_us, least: pairs, most: pairs, ..Told::default() }.lasting(took))
    }
}
