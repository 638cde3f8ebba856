//! The two commits that any durable lock needs in a SQL server: an insert and a delete, without tokens or expiry.

use leasehold_harness::BoxError;
use sqlx::{Connection as _, MySqlConnection};
use tokio::sync::{Mutex, Semaphore};
use tokio_postgres::{Client, NoTls, Statement};

use crate::round::LockClient;

/// As many as a Leasehold client opens at most for its requests.
const CONNECTIONS: usize = 11;
const TABLE: &str = "CREATE TABLE IF NOT EXISTS written (name VARCHAR(64) PRIMARY KEY)";

/// A pool of sessions, with a permit for each idle one.
pub(super) struct SqlWrites {
    idle: Mutex<Vec<Session>>,
    permits: Semaphore,
}

/// Its statements are prepared, so that each takes one round trip.
enum Session {
    Postgres { client: Box<Client>, insert: Statement, delete: Statement },
    Mysql(MySqlConnection),
}

impl Session {
    async fn open(url: &str) -> Result<Self, BoxError> {
        if url.starts_with("mysql:") {
            let mut connection = MySqlConnection::connect(url).await?;
            sqlx::query(TABLE).execute(&mut connection).await?;
            return Ok(Self::Mysql(connection));
        }
        let (client, connection) = tokio_postgres::connect(url, NoTls).await?;
        tokio::spawn(connection);
        client.batch_execute(TABLE).await?;
        let insert = client.prepare("INSERT INTO written VALUES ($1)").await?;
        let delete = client.prepare("DELETE FROM written WHERE name = $1").await?;
        Ok(Self::Postgres { client: Box::new(client), insert, delete })
    }

    async fn insert_and_delete(&mut self, name: &str) -> Result<(), BoxError> {
        match self {
            Self::Postgres { client, insert, delete } => {
                client.execute(&*insert, &[&name]).await?;
                client.execute(&*delete, &[&name]).await?;
            }
            Self::Mysql(connection) => {
                sqlx::query("INSERT INTO written VALUES (?)").bind(name).execute(&mut *connection).await?;
                sqlx::query("DELETE FROM written WHERE name = ?").bind(name).execute(connection).await?;
            }
        }
        Ok(())
    }
}

impl SqlWrites {
    pub(super) async fn open(url: &str) -> Result<Self, BoxError> {
        let mut sessions = Vec::new();
        for _ in 0..CONNECTIONS {
            sessions.push(Session::open(url).await?);
        }
        Ok(Self { idle: Mutex::new(sessions), permits: Semaphore::new(CONNECTIONS) })
    }
}

impl LockClient for SqlWrites {
    type Lock = String;
    type Held = ();

    fn lock(&self, name: &str) -> String {
        name.to_owned()
    }

    /// Makes both writes. Nothing is done while a lock is held, so that costs the same.
    async fn acquire(&self, name: &String) -> Result<(), BoxError> {
        let _permit = self.permits.acquire().await?;
        let mut session = self.idle.lock().await.pop().ok_or("no session is idle")?;
        let written = session.insert_and_delete(name).await;
        self.idle.lock().await.push(session);
        written
    }

    async fn release(&self, _name: &String, (): ()) -> Result<(), BoxError> {
        Ok(())
    }
}
