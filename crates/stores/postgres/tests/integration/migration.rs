//! Creating the tables for a back end that cannot ask whether they exist.

use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::join_all;
use leasehold_conformance::direct::{claim, granted, soon};
use leasehold_core::{Check, Store as _, StoreUrl, UrlError};
use leasehold_postgres::Postgres;
use leasehold_sql::{Database, Dialect, ListenCallback, Result, SqlStore};
use leasehold_testbed::servers::or_skip;
use leasehold_testbed::servers::postgres::{self, query, url};
use leasehold_testbed::wait;

/// A back end with only the required items, so it has no [`Database::FIND_LAYOUT_TABLE`].
#[derive(Debug)]
struct Minimal(Postgres);

#[async_trait]
impl Database for Minimal {
    type Connection = <Postgres as Database>::Connection;

    const DIALECT: Dialect = Postgres::DIALECT;

    fn from_url(url: &StoreUrl) -> Result<Self, UrlError> {
        Postgres::from_url(url).map(Self)
    }

    fn label(&self) -> &str {
        self.0.label()
    }

    fn timeout(&self) -> Duration {
        self.0.timeout()
    }

    fn table_prefix(&self) -> &str {
        self.0.table_prefix()
    }

    fn shedlock_table(&self) -> Option<String> {
        None
    }

    async fn connect(&self) -> Result<Self::Connection> {
        self.0.connect().await
    }

    async fn listen_dedicated(&self, listener_id: &str, callback: ListenCallback<'_>) -> Result<()> {
        self.0.listen_dedicated(listener_id, callback).await
    }

    async fn describe(&self, connection: &mut Self::Connection) -> Result<String> {
        self.0.describe(connection).await
    }

    async fn checkup(&self, connection: &mut Self::Connection) -> Vec<Check> {
        self.0.checkup(connection).await
    }
}

#[tokio::test]
async fn second_connection_tells_which_of_several_clients_creates_the_tables() {
    let Some(server) = or_skip(postgres::Postgres::default().start()) else { return };
    let count = "CREATE SEQUENCE views; GRANT ALL ON views TO locks;
                 CREATE FUNCTION tally() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM nextval('views'); END $$;
                 CREATE EVENT TRIGGER tally ON ddl_command_end WHEN TAG IN ('CREATE VIEW') EXECUTE FUNCTION tally()";
    query(&server, count).unwrap();
    // Holding the lock on the schema makes all clients find the tables missing.
    let (db, connection) = tokio_postgres::connect(&url(&server), tokio_postgres::NoTls).await.unwrap();
    tokio::spawn(connection);
    let url: StoreUrl = format!("{}?timeout=30s", url(&server)).parse().unwrap();
    let tables = Minimal::from_url(&url).unwrap().table_prefix().to_owned();
    for statement in Minimal::DIALECT.lock_schema {
        db.batch_execute(&statement.replace("{t}", &tables)).await.unwrap();
    }
    let stores = [(); 3].map(|()| SqlStore::<Minimal>::open(&url).unwrap());
    let unlock = async {
        let waiting = "SELECT FROM pg_locks WHERE locktype = 'advisory' AND NOT granted";
        wait::until_async("all stores wait", async || {
            db.query(waiting, &[]).await.unwrap().len() >= stores.len()
        })
        .await;
        db.batch_execute("COMMIT").await.unwrap();
    };
    let lists = join_all(stores.iter().map(|store| store.list("", None)));
    for names in soon("the tables", async { tokio::join!(lists, unlock).0 }).await {
        assert_eq!(names.unwrap(), []);
    }
    assert_eq!(query(&server, "SELECT nextval('views')").unwrap(), "2", "only one client creates them");
    granted(&stores[0], &claim("job")).await;
}
