//! The cheapest lock in SQLite: two statements, without tokens, expiry or a queue.

use std::path::Path;

use leasehold_harness::BoxError;
use rusqlite::Connection;
use tokio::sync::Mutex;

use crate::round::LockClient;

/// The settings are those of Leasehold's leases. Each start of the process opens the same file.
const TABLE: &str = "PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;
    CREATE TABLE IF NOT EXISTS lock (name TEXT PRIMARY KEY) WITHOUT ROWID";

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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_second_start_shares_the_table() {
        let folder = tempfile::tempdir().unwrap();
        let url = format!("sqlite:{}", folder.path().join("locks.db").display());
        let first = Statements::open(&url).unwrap();
        let second = Statements::open(&url).unwrap();
        let lock = first.lock("report");
        first.acquire(&lock).await.unwrap();
        assert!(second.acquire(&lock).await.is_err());
        first.release(&lock, ()).await.unwrap();
        second.acquire(&lock).await.unwrap();
    }
}
