//! The `Database` implementation for PostgreSQL.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use leasehold_core::{Check, StoreUrl, UrlError};
use leasehold_sql::{Database, Dialect, ListenCallback, Pace, Result, Shortcuts, Statement};

use crate::config::Settings;
use crate::conn::{Connector, PostgresLink};
use crate::dialect::{CHANNEL, DIALECT, SHORTCUTS};
use crate::{doctor, watch};

/// The PostgreSQL back end, with its connection settings.
pub struct Postgres {
    settings: Settings,
    connector: Connector,
}

#[async_trait]
impl Database for Postgres {
    type Connection = PostgresLink;

    const DIALECT: Dialect = DIALECT;
    const SHORTCUTS: Option<Shortcuts> = Some(SHORTCUTS);
    const SLOW_LINK: &'static [&'static str] =
        &["SELECT set_config('idle_in_transaction_session_timeout', '3000', true)"];

    const LIST_SHEDLOCK: Option<&'static str> = Some(
        r#"SELECT name FROM (SELECT name::text COLLATE "C" AS name FROM {shedlock}
             WHERE lock_until > timezone('utc', clock_timestamp())) taken
           WHERE name > ? AND name >= ? ORDER BY name LIMIT ?"#,
    );

    const FIND_LAYOUT_TABLE: Option<&'static str> = Some(
        r#"SELECT 1 FROM pg_catalog.pg_tables WHERE '"' || schemaname || '".' || tablename = '{t}layout'"#,
    );

    fn from_url(url: &StoreUrl) -> Result<Self, UrlError> {
        let settings = Settings::parse(url)?;
        let connector = Connector::new(url, &settings)?;
        Ok(Self { settings, connector })
    }

    fn label(&self) -> &str {
        &self.settings.label
    }

    fn timeout(&self) -> Duration {
        self.settings.timeout
    }

    fn connect_timeout(&self) -> Duration {
        self.settings.connect_timeout
    }

    fn pace(&self) -> Arc<Pace> {
        self.connector.pace().clone()
    }

    fn tables(&self) -> &str {
        &self.settings.tables
    }

    fn shedlock(&self) -> Option<String> {
        self.settings.shedlock.clone()
    }

    fn create_schema(&self) -> Option<String> {
        self.settings.create_schema.clone()
    }

    fn with_short_lock_waits(&self, mut batch: Vec<Statement>) -> Vec<Statement> {
        batch.insert(0, "SELECT set_config('lock_timeout', '1000', true)".into());
        batch
    }

    async fn connect(&self) -> Result<PostgresLink> {
        self.connector.connect(&self.settings, None).await
    }

    async fn log_in(&self) -> Result<PostgresLink> {
        self.connector.log_in(&self.settings).await
    }

    async fn hear(&self, listener_id: &str, callback: ListenCallback<'_>) -> Result<()> {
        watch::listen(&self.settings, &self.connector, &format!("{CHANNEL}{listener_id}"), callback).await
    }

    async fn greet(&self, conn: &mut PostgresLink) -> Result<String> {
        doctor::describe(conn).await
    }

    async fn checkup(&self, conn: &mut PostgresLink) -> Vec<Check> {
        doctor::checkup(conn, &self.settings).await
    }

    fn warnings(&self) -> Vec<Check> {
        self.settings.tls.warnings.clone()
    }
}

impl fmt::Debug for Postgres {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Postgres").field("settings", &self.settings).finish_non_exhaustive()
    }
}
