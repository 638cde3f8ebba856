//! `leasehold_sql`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::time::Duration;

use leasehold_core::{Check, ErrorDetail, StoreUrl, UrlError};
use leasehold_sql::{
    Connection, Database, Dialect, Failure, ListenCallback, Recovery, Row, SqlStore, Statement,
};

#[derive(Debug)]
struct FullConnection;
#[async_trait::async_trait]
impl Connection for FullConnection {
    async fn listen(&mut self, _: &str) -> leasehold_sql::Result<Option<tokio::sync::mpsc::UnboundedReceiver<String>>> { unreachable!() }
    async fn query_row(&mut self, _: Statement) -> leasehold_sql::Result<Row> { unreachable!() }
    async fn run(&mut self, _: &[Statement]) -> leasehold_sql::Result<Vec<Vec<Row>>> { unreachable!() }
    fn build_lock_name(&self, _: &str) -> String { unreachable!() }
    fn is_closed(&self) -> bool { unreachable!() }
    fn lock_name(&self, _: &str) -> String { unreachable!() }
    fn server(&self) -> &str { unreachable!() }
}

#[derive(Debug)]
struct FullDatabase;
#[async_trait::async_trait]
impl Database for FullDatabase {
    type Connection = FullConnection;
    const DIALECT: Dialect = unreachable!();
    const FIND_LAYOUT_TABLE: Option<&'static str> = None;
    const SLOW_LINK: &'static [&'static str] = &[];
    async fn checkup(&self, _: &mut Self::Connection) -> Vec<Check> { unreachable!() }
    async fn connect(&self) -> leasehold_sql::Result<Self::Connection> { unreachable!() }
    async fn greet(&self, _: &mut Self::Connection) -> leasehold_sql::Result<String> { unreachable!() }
    async fn hear(&self, _: &str, _: ListenCallback<'_>) -> leasehold_sql::Result<()> { unreachable!() }
    fn connect_timeout(&self) -> Duration { unreachable!() }
    fn from_url(_: &StoreUrl) -> leasehold_sql::Result<Self, UrlError> { unreachable!() }
    fn label(&self) -> &str { unreachable!() }
    fn max_idle(&self) -> Option<Duration> { unreachable!() }
    fn shedlock(&self) -> Option<String> { unreachable!() }
    fn tables(&self) -> &str { unreachable!() }
    fn timeout(&self) -> Duration { unreachable!() }
    fn with_short_lock_waits(&self, _: Vec<Statement>) -> Vec<Statement> { unreachable!() }
}

fn dialect_expand(this: &Dialect, sql: &str, tables: &str) -> String { Dialect::expand(this, sql, tables) }

fn failure_detail(this: Failure, detail: ErrorDetail) -> Failure { Failure::detail(this, detail) }
fn failure_disconnected(message: impl Into<String>) -> Failure { Failure::disconnected(message) }
fn failure_invalid_data(detail: &str) -> Failure { Failure::invalid_data(detail) }
fn failure_server_full(this: Failure) -> Failure { Failure::server_full(this) }
fn failure_with_recovery(this: Failure, recovery: Recovery) -> Failure { Failure::with_recovery(this, recovery) }
fn failure_recovery(this: &Failure) -> Recovery { Failure::recovery(this) }
fn failure_or_later(this: Failure, later: Failure) -> Failure { Failure::or_later(this, later) }

fn sql_store_few_connections<D: Database>(this: SqlStore<D>) -> SqlStore<D> { SqlStore::few_connections(this) }

fn shares_shedlock(url: &StoreUrl) -> Result<bool, UrlError> { leasehold_sql::shares_shedlock(url) }
