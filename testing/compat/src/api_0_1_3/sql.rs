//! Methods of `leasehold_sql` that a database may replace.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::time::Duration;

use leasehold_core::{Check, StoreUrl, UrlError};
use leasehold_sql::{Connection, Database, Dialect, ListenCallback, Row, Statement};

#[derive(Debug)]
struct FullConnection;
#[async_trait::async_trait]
impl Connection for FullConnection {
    async fn run(&mut self, _: &[Statement]) -> leasehold_sql::Result<Vec<Vec<Row>>> { unreachable!() }
    fn server(&self) -> &str { unreachable!() }
    fn is_closed(&self) -> bool { unreachable!() }
    fn may_be_pooled(&self) -> bool { unreachable!() }
}

#[derive(Debug)]
struct FullDatabase;
#[async_trait::async_trait]
impl Database for FullDatabase {
    type Connection = FullConnection;
    const DIALECT: Dialect = unreachable!();
    fn from_url(_: &StoreUrl) -> leasehold_sql::Result<Self, UrlError> { unreachable!() }
    fn label(&self) -> &str { unreachable!() }
    fn timeout(&self) -> Duration { unreachable!() }
    fn tables(&self) -> &str { unreachable!() }
    fn shedlock(&self) -> Option<String> { unreachable!() }
    async fn connect(&self) -> leasehold_sql::Result<Self::Connection> { unreachable!() }
    async fn hear(&self, _: &str, _: ListenCallback<'_>) -> leasehold_sql::Result<()> { unreachable!() }
    async fn greet(&self, _: &mut Self::Connection) -> leasehold_sql::Result<String> { unreachable!() }
    async fn checkup(&self, _: &mut Self::Connection) -> Vec<Check> { unreachable!() }
    fn create_schema(&self) -> Option<String> { unreachable!() }
    fn warnings(&self) -> Vec<Check> { unreachable!() }
}
