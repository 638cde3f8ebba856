//! A connection that sends each batch as one multi-statement query and splits the results.

mod encode;

use std::time::Duration;

use async_trait::async_trait;
use futures_util::TryStreamExt;
use leasehold_core::StoreErrorKind;
use leasehold_sql::{Cell, Connection, Fail, Result, Row, Statement};
use sqlx::mysql::{MySqlConnection, MySqlRow};
use sqlx::{AssertSqlSafe, Column, ConnectOptions, Either, Error, Row as _, TypeInfo};

use self::encode::encode_batch;
use crate::config::{Place, Settings};
use crate::dialect::RING;
use crate::error::fail;

/// Sets `sql_mode` first, so that statements behave the same under any server default.
const MODE: &str = "SET SESSION sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION'";
/// Sets the server's lock wait timeouts, so that it stops waiting for a row soon after the client has timed
/// out. A much shorter timeout would cost the request its place in the row's lock queue.
const PATIENCE: &str = "SET SESSION innodb_lock_wait_timeout = ?, lock_wait_timeout = ?";
/// The isolation level for statements outside an explicit transaction.
const ISOLATION: &str = "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED";
/// Identifies the server. After a failover, the host name, port or replication id differs.
const WHO: &str = "SELECT CONCAT_WS('/', @@hostname, @@port, @@server_id /*!50700 , @@server_uuid */), DATABASE(), @@read_only";

/// A connection to a writable server.
#[derive(Debug)]
pub struct MySqlLink {
    link: MySqlConnection,
    server: String,
    /// The database name as the server spells it, which may differ from the URL in case.
    database: String,
}

/// Connects to the first writable server.
pub(crate) async fn connect(settings: &Settings) -> Result<MySqlLink> {
    let places = &settings.places;
    // Split the timeout, so that an unresponsive server leaves time for the others.
    let each = settings.timeout / u32::try_from(places.len()).unwrap_or(1);
    let mut last = Fail::new(StoreErrorKind::Unavailable, "the URL has no server");
    for place in places {
        let fail = match tokio::time::timeout(each, MySqlLink::open(place, settings.timeout)).await {
            Ok(Ok(link)) => return Ok(link),
            Ok(Err(fail)) => fail,
            Err(_) => Fail::away(format!("no response from {} within {each:?}", place.name))
                .help("check the server and the network"),
        };
        last = last.or_later(fail);
    }
    Err(last)
}

impl MySqlLink {
    async fn open(place: &Place, timeout: Duration) -> Result<Self> {
        let link = place.options.connect().await.map_err(fail)?;
        let mut open = Self { link, server: String::new(), database: String::new() };
        let batch =
            [MODE.into(), lock_wait_timeout(timeout + Duration::from_secs(1)), ISOLATION.into(), WHO.into()];
        let mut row = open.run(&batch).await?.pop().and_then(|mut rows| rows.pop()).ok_or_else(unclear)?;
        open.server = row.text()?;
        open.database = row.text()?;
        if !is_off(&mut row)? {
            return Err(Fail::new(StoreErrorKind::Unavailable, format!("{} is read-only", place.name))
                .help("put the primary in the URL, or list several servers: mysql://host1,host2/database"));
        }
        Ok(open)
    }
}

/// Returns a statement that limits how long later statements wait for a row or table lock, in whole seconds.
pub(crate) fn lock_wait_timeout(limit: Duration) -> Statement {
    let seconds = i64::try_from(limit.as_secs()).unwrap_or(1);
    Statement { text: PATIENCE.into(), values: vec![seconds.into(); 2] }
}

/// Returns whether a setting is off. Depending on the server, it is a number or a word.
fn is_off(row: &mut Row) -> Result<bool> {
    let mut other = row.clone();
    match row.maybe_int() {
        Ok(number) => Ok(number == Some(0)),
        Err(_) => Ok(other.text()?.eq_ignore_ascii_case("OFF")),
    }
}

fn unclear() -> Fail {
    Fail::new(StoreErrorKind::Protocol, "unexpected response from the server")
}

impl MySqlLink {
    /// Executes a batch and appends each statement's rows to `answers`, up to the first that fails.
    pub(crate) async fn ask(
        &mut self,
        batch: &[Statement],
        answers: &mut Vec<Vec<Row>>,
    ) -> Result<(), Error> {
        let all = answers.len() + batch.len();
        let mut rows = Vec::new();
        // Safe from SQL injection: `encode_batch` hex-encodes all strings.
        let text = sqlx::raw_sql(AssertSqlSafe(encode_batch(batch)));
        let mut said = text.fetch_many(&mut self.link);
        while let Some(part) = said.try_next().await? {
            match part {
                Either::Right(row) => rows.push(read(&row)?),
                Either::Left(_) => answers.push(std::mem::take(&mut rows)),
            }
        }
        if answers.len() == all {
            return Ok(());
        }
        Err(Error::Protocol(format!("expected {all} results, got {}", answers.len())))
    }
}

#[async_trait]
impl Connection for MySqlLink {
    async fn run(&mut self, batch: &[Statement]) -> Result<Vec<Vec<Row>>> {
        let mut answers = Vec::with_capacity(batch.len());
        while let Some(rest) = batch.get(answers.len()..).filter(|rest| !rest.is_empty()) {
            match self.ask(rest, &mut answers).await {
                Ok(()) => {}
                // The connection to kill is gone or belongs to another user. The error only aborts the rest
                // of the batch: the earlier statements are committed, and the later ones are sent again.
                Err(Error::Database(_))
                    if batch.get(answers.len()).is_some_and(|it| it.text.starts_with(RING)) =>
                {
                    answers.push(Vec::new());
                }
                Err(error) => return Err(fail(error)),
            }
        }
        Ok(answers)
    }

    fn server(&self) -> &str {
        &self.server
    }

    fn is_closed(&self) -> bool {
        // An idle connection is not read, so a disconnect shows only on the next batch.
        false
    }

    fn lock_name(&self, name: &str) -> String {
        // Lock names have at most 64 characters. Version 0.1.0 calls the server's SHA1(), which MySQL 9.6 has dropped.
        sha1_smol::Sha1::from(name).digest().to_string()
    }

    fn build_lock_name(&self, tables: &str) -> String {
        // Named locks are server-wide, so include the database name.
        self.lock_name(&format!("{}.{tables}", self.database))
    }
}

fn read(row: &MySqlRow) -> Result<Row, Error> {
    let cells = row.columns().iter().enumerate().map(|(index, column)| {
        let bytes: Option<&[u8]> = row.try_get_unchecked(index)?;
        let Some(bytes) = bytes else { return Ok(Cell::Null) };
        if !column.type_info().name().contains("INT") {
            return Ok(Cell::Bytes(bytes.to_vec()));
        }
        let number = std::str::from_utf8(bytes).ok().and_then(|digits| digits.parse().ok());
        number.map(Cell::Int).ok_or_else(|| Error::Protocol("invalid value in an integer column".to_owned()))
    });
    cells.collect::<Result<_, _>>().map(Row::new)
}
