//! The advisory locks of PostgreSQL, MySQL and MariaDB. They belong to a session, and write nothing to disk.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use leasehold_harness::BoxError;
use sqlx::{Connection as _, MySqlConnection};
use tokio::sync::Mutex;
use tokio_postgres::{Client, NoTls, Statement};

use crate::round::LockClient;

/// A pool with a session for each concurrent caller.
pub(super) struct Advisory {
    url: String,
    idle: Mutex<Vec<Session>>,
}

/// Its statements are prepared, so that each takes one round trip.
pub(super) enum Session {
    Postgres { client: Box<Client>, lock: Statement, unlock: Statement },
    Mysql(MySqlConnection),
}

impl Advisory {
    pub(super) fn new(url: &str) -> Self {
        Self { url: url.to_owned(), idle: Mutex::default() }
    }

    async fn session(&self) -> Result<Session, BoxError> {
        if let Some(session) = self.idle.lock().await.pop() {
            return Ok(session);
        }
        if self.url.starts_with("mysql:") {
            return Ok(Session::Mysql(MySqlConnection::connect(&self.url).await?));
        }
        let (client, connection) = tokio_postgres::connect(&self.url, NoTls).await?;
        tokio::spawn(connection);
        let lock = client.prepare("SELECT pg_advisory_lock($1)").await?;
        let unlock = client.prepare("SELECT pg_advisory_unlock($1)").await?;
        Ok(Session::Postgres { client: Box::new(client), lock, unlock })
    }
}

impl LockClient for Advisory {
    type Lock = i64;
    type Held = Session;

    fn lock(&self, name: &str) -> i64 {
        let mut hasher = DefaultHasher::new();
        name.hash(&mut hasher);
        hasher.finish().cast_signed()
    }

    async fn acquire(&self, key: &i64) -> Result<Session, BoxError> {
        let mut session = self.session().await?;
        match &mut session {
            Session::Postgres { client, lock, unlock: _ } => drop(client.query_one(&*lock, &[key]).await?),
            Session::Mysql(connection) => {
                // The timeout is longer than any round.
                sqlx::query("SELECT GET_LOCK(?, 3600)").bind(key.to_string()).execute(connection).await?;
            }
        }
        Ok(session)
    }

    async fn release(&self, key: &i64, mut session: Session) -> Result<(), BoxError> {
        match &mut session {
            Session::Postgres { client, lock: _, unlock } => drop(client.query_one(&*unlock, &[key]).await?),
            Session::Mysql(connection) => {
                sqlx::query("SELECT RELEASE_LOCK(?)").bind(key.to_string()).execute(connection).await?;
            }
        }
        self.idle.lock().await.push(session);
        Ok(())
    }
}
