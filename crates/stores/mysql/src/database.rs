//! The `Database` implementation for MySQL and MariaDB.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use leasehold_core::{Check, StoreErrorKind, StoreUrl, UrlError};
use leasehold_sql::{
    Database, Dialect, Failure, Hosts, ListenCallback, Pace, Result, SingleShortcuts, Statement,
};

use crate::config::Settings;
use crate::conn::{self, MySqlLink, lock_wait_timeout};
use crate::dialect::{DIALECT, SHORTCUTS, TABLES};
use crate::doctor;

/// Well below the 60 s after which common load balancers drop idle connections. sqlx cannot enable TCP keepalive.
const MAX_IDLE: Duration = Duration::from_secs(25);

/// The MySQL and MariaDB back end, with its connection settings.
#[derive(Debug, Clone)]
pub struct MySql {
    settings: Settings,
    hosts: Arc<Hosts>,
}

#[async_trait]
impl Database for MySql {
    type Connection = MySqlLink;

    const DIALECT: Dialect = DIALECT;
    const HAS_LISTENER: bool = false;
    const SINGLE_SHORTCUTS: Option<SingleShortcuts> = Some(SHORTCUTS);
    const SLOW_LINK: &'static [&'static str] = &["SET SESSION wait_timeout = 3"];

    const LIST_SHEDLOCK: Option<&'static str> = Some(
        "SELECT name FROM (SELECT CAST(name AS BINARY) AS name FROM {shedlock} WHERE lock_until > UTC_TIMESTAMP(6)) taken
         WHERE name > ? AND name >= ? ORDER BY name LIMIT ?",
    );

    const FIND_LAYOUT_TABLE: Option<&'static str> = Some("SHOW TABLES LIKE '{t}layout'");

    fn from_url(url: &StoreUrl) -> Result<Self, UrlError> {
        Ok(Self { settings: Settings::parse(url)?, hosts: Arc::new(Hosts::for_url(url)) })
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
        self.hosts.pace().clone()
    }

    fn tables(&self) -> &str {
        TABLES
    }

    fn shedlock(&self) -> Option<String> {
        self.settings.shedlock.then(|| "shedlock".to_owned())
    }

    fn max_idle(&self) -> Option<Duration> {
        Some(MAX_IDLE)
    }

    fn with_short_lock_waits(&self, mut batch: Vec<Statement>) -> Vec<Statement> {
        let second = Duration::from_secs(1);
        batch.insert(0, lock_wait_timeout(second));
        batch.push(lock_wait_timeout(self.settings.timeout + second));
        batch
    }

    async fn connect(&self) -> Result<MySqlLink> {
        conn::connect(&self.settings, &self.hosts).await
    }

    async fn log_in(&self) -> Result<MySqlLink> {
        conn::log_in(&self.settings, &self.hosts).await
    }

    async fn hear(&self, _listener_id: &str, _callback: ListenCallback<'_>) -> Result<()> {
        Err(Failure::new(StoreErrorKind::Unavailable, "MySQL has no notifications: its waiters poll"))
    }

    async fn greet(&self, connection: &mut MySqlLink) -> Result<String> {
        doctor::describe(&self.settings, connection).await
    }

    async fn checkup(&self, connection: &mut MySqlLink) -> Vec<Check> {
        doctor::checkup(&self.settings, connection).await
    }

    fn warnings(&self) -> Vec<Check> {
        self.settings.warning.iter().cloned().collect()
    }
}
