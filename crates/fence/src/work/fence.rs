//! Checks a lease's token in `leasehold_fence`.

use leasehold_core::{Code, ConfigError, LockName, Op, StoreError, StoreErrorKind, Token};

use super::database::{Database, Dialect};
use super::fate::{WRITER, Writer};
use super::limits::Limits;
use super::session::{Outcome, Session};
use super::sql::{MYSQL_ISOLATION, MYSQL_SNAPSHOT_LEVEL};
use crate::{mysql, postgres, sqlite};

const READ: &str = "SELECT CAST(token AS {TEXT}) FROM leasehold_fence WHERE resource = {text}";
/// Locks the row without changing it, so a plain read still shows the snapshot's version.
const MYSQL_LOCK: &str = "INSERT INTO leasehold_fence (resource, token) VALUES ({text}, {number}) ON DUPLICATE KEY UPDATE token = token";

/// One lock that the work holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fence {
    /// The lock's name, as the user would pass it to a fence of their own.
    pub resource: String,
    /// The token of its lease.
    pub token: Token,
}

/// What [`Fence::pass`] has learnt.
pub(super) struct Passed {
    pub(super) writer: Option<Writer>,
    /// Whether a session of MySQL reads from one snapshot.
    pub(super) has_snapshot: bool,
}

impl Fence {
    /// Records the token, and fails if a higher one is recorded. Other holders then wait until the transaction ends.
    pub(super) async fn pass<D: Database>(
        &self,
        session: &mut Session<'_, D>,
        limits: Limits,
    ) -> Outcome<Passed, D> {
        let resource = self.resource.as_str();
        let token = self.token.get().to_string();
        let mut writer = None;
        let mut has_snapshot = false;
        let passes = match session.dialect() {
            Dialect::Postgres => {
                let record =
                    postgres::SHOW_TOKEN.replace("VALUES ($1, $2)", "SELECT {text}, {number} FROM limits");
                let record = format!("{record} RETURNING {WRITER} AS writer");
                writer = limits.upsert(session, &record, &[resource, &token], &[]).await?.writer;
                writer.is_some()
            }
            Dialect::Sqlite => {
                let record = sqlite::SHOW_TOKEN.replace("?, ?", "{text}, {number}");
                session.change(&record, &[resource, &token]).await? == 1
            }
            Dialect::MySql => {
                session.change(mysql::SHOW_TOKEN, &[resource, &token, &token]).await?;
                let read = READ.replace(" FROM", &format!(", {MYSQL_ISOLATION} AS isolated FROM"));
                let rows = session.rows(&format!("{read} FOR UPDATE"), &[resource]).await?;
                let mut cells = rows.into_iter().flatten();
                let highest = cells.next().flatten();
                has_snapshot = cells.next().flatten().as_deref() == Some(MYSQL_SNAPSHOT_LEVEL);
                highest.is_some_and(|highest| highest == token)
            }
        };
        if passes {
            return Ok(Passed { writer, has_snapshot });
        }
        let message = format!("the token {token} is stale: a newer holder has already written to {resource}");
        Err(ConfigError::new(message).code(Code::STALE_TOKEN).help("acquire the lock again").into())
    }

    /// Returns whether the fence has this token, or a higher one.
    pub(super) async fn is_reached<D: Database>(&self, session: &mut Session<'_, D>) -> Outcome<bool, D> {
        Ok(self.highest(session).await? >= Some(self.token.get()))
    }

    /// Returns whether the fence has exactly this token.
    pub(super) async fn is_recorded<D: Database>(&self, session: &mut Session<'_, D>) -> Outcome<bool, D> {
        Ok(self.highest(session).await? == Some(self.token.get()))
    }

    async fn highest<D: Database>(&self, session: &mut Session<'_, D>) -> Outcome<Option<u64>, D> {
        let lock = if session.dialect() == Dialect::MySql { " FOR UPDATE" } else { "" };
        let token = session.value(&format!("{READ}{lock}"), &[&self.resource]).await?;
        Ok(token.and_then(|token| token.parse().ok()))
    }

    /// Fails if a holder has committed since the snapshot of a MySQL transaction, which would go on reading older data.
    /// PostgreSQL reports that by itself.
    pub(super) async fn check_snapshot<D: Database>(
        &self,
        session: &mut Session<'_, D>,
        name: &LockName,
    ) -> Outcome<(), D> {
        let current = self.highest(session).await?;
        let seen = session.value(READ, &[&self.resource]).await?;
        if seen.and_then(|token| token.parse().ok()) == current {
            return Ok(());
        }
        Err(StoreError::new(StoreErrorKind::Unavailable, Op::Claim, "this transaction")
            .about(name)
            .with_message("it read its data before the lock's last holder committed, so it must be retried")
            .code(Code::STALE_SNAPSHOT)
            .help("retry the whole transaction; take the lock before its first read, or use READ COMMITTED")
            .into())
    }

    /// Waits for the transactions of earlier holders on MySQL, without starting a snapshot.
    pub(super) async fn lock_row<D: Database>(&self, session: &mut Session<'_, D>) -> Outcome<(), D> {
        session.change(MYSQL_LOCK, &[&self.resource, &self.token.get().to_string()]).await.map(drop)
    }
}
