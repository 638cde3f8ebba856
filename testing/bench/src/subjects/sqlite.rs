//! The cheapest lock in SQLite: two statements, without tokens, expiry or a queue.

use std::path::Path;

use leasehold_harness::BoxError;
use rusqlite::Connection;
use tokio::sync::Mutex;

use crate::round::LockClient;

/// The settings are those of Leasehold's leases.
const TABLE: &str = "PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;
    CREATE TABLE lock (name TEXT PRIMARY KEY) WITHOUT ROWID";

pub(super) struct Statements(Mutex<Connection>);

impl Statements {
    pub(super) fn open(url: &str) -> Result<Self, BoxError> {
        let path = Path::new(url.strip_prefix("sqlite:").ok_or("the URL is not SQLite's")?);
        let connection = Connection::open(path.with_extension("by-hand"))?;
        connection.execute_batch(TABLE)?;
        Ok(Self(Mutex::new(connection)))
    }

    async fn execute(&self, statement: &str, name: &str) -> Result<(), BoxError> {
        self.0.lock().await.prepare_cached(statement)?.execute([name])?;
        Ok(())
    }
}

impl LockClient for Statements {
    type Lock = String;
    type Held = ();

    fn lock(&self, name: &str) -> String {
        name.to_owned()
    }

    async fn acquire(&self, lock: &String) -> Result<(), BoxError> {
        self.execute("INSERT INTO lock VALUES (?1)", lock).await
    }

    async fn release(&self, lock: &String, (): ()) -> Result<(), BoxError> {
        self.execute("DELETE FROM lock WHERE name = ?1", lock).await
    }
}
