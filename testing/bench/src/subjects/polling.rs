//! The common database lock: one row, one statement, and a sleep between attempts.

use std::time::Duration;

use leasehold_harness::BoxError;
use sqlx::MySqlPool;
use sqlx::mysql::MySqlPoolOptions;

use crate::round::LockClient;

const PAUSE: Duration = Duration::from_millis(10);
const TABLE: &str = "CREATE TABLE IF NOT EXISTS polled (name INTEGER PRIMARY KEY, held INTEGER)";
const ACQUIRE: &str = "UPDATE polled SET held = 1 WHERE name = 1 AND held = 0";
const RELEASE: &str = "UPDATE polled SET held = 0 WHERE name = 1";

pub(super) enum Polling {
    Postgres(tokio_postgres::Client),
    Mysql(MySqlPool),
}

impl Polling {
    pub(super) async fn open(url: &str) -> Result<Self, BoxError> {
        let polling = if url.starts_with("mysql:") {
            Self::Mysql(MySqlPoolOptions::new().test_before_acquire(false).connect(url).await?)
        } else {
            let (client, connection) = tokio_postgres::connect(url, tokio_postgres::NoTls).await?;
            tokio::spawn(connection);
            Self::Postgres(client)
        };
        // Processes start sequentially, so this setup does not race.
        for text in [TABLE, "DELETE FROM polled", "INSERT INTO polled VALUES (1, 0)"] {
            polling.changed_by(text).await?;
        }
        Ok(polling)
    }

    /// Executes a statement in one round trip and returns the number of affected rows.
    async fn changed_by(&self, text: &'static str) -> Result<u64, BoxError> {
        Ok(match self {
            Self::Postgres(client) => client.execute_typed(text, &[]).await?,
            Self::Mysql(pool) => sqlx::raw_sql(text).execute(pool).await?.rows_affected(),
        })
    }
}

impl LockClient for Polling {
    type Lock = ();
    type Held = ();

    fn lock(&self, _name: &str) {}

    async fn acquire(&self, (): &()) -> Result<(), BoxError> {
        while self.changed_by(ACQUIRE).await? == 0 {
            tokio::time::sleep(PAUSE).await;
        }
        Ok(())
    }

    async fn release(&self, (): &(), (): ()) -> Result<(), BoxError> {
        self.changed_by(RELEASE).await.map(drop)
    }
}
