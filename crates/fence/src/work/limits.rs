//! Limits how long a transaction waits for others, and how long others wait for it. Neither loosens a server's own limit.

use std::time::Duration;

use super::database::{Database, Dialect};
use super::fate::Writer;
use super::session::{Cells, Outcome, Session};

/// The most that both servers accept: 2^31 milliseconds, in whole days.
const MAX_LIMIT: Duration = Duration::from_secs(24 * 24 * 3600);
/// Zero would mean no limit, and MySQL counts whole seconds.
const MIN_LIMIT: Duration = Duration::from_secs(1);

/// The settings are local to the transaction, so they work behind a pooler. `OFFSET 0` makes the read come first.
const POSTGRES_SET: &str = "\
SELECT wait, \
set_config('lock_timeout', CAST(LEAST(NULLIF(CAST(date_part('epoch', CAST(wait AS interval)) * 1000 AS bigint), 0), {number}) AS text), true), \
set_config('idle_in_transaction_session_timeout', \
CAST(LEAST(NULLIF(CAST(date_part('epoch', CAST(idle AS interval)) * 1000 AS bigint), 0), {number}) AS text), true) \
FROM (SELECT current_setting('lock_timeout') AS wait, \
current_setting('idle_in_transaction_session_timeout') AS idle OFFSET 0) AS settings";

/// The session remembers its own values, so several calls in one transaction may restore them in any order.
const MYSQL_SAVE: &str = "\
@leasehold_wait = CAST(COALESCE(@leasehold_wait, @@SESSION.innodb_lock_wait_timeout) AS UNSIGNED), \
@leasehold_idle = CAST(COALESCE(@leasehold_idle, @@SESSION.wait_timeout) AS UNSIGNED)";
/// Is 1 if the session's own wait was within our limit, as it is by default. That leaves nothing for [`restore_wait`] to do.
///
/// The variable is the session's without the prefix `SESSION.`, which Druid's `wall` filter rejects inside a query's expression.
pub(super) const MYSQL_HAS_OWN_WAIT: &str = "CAST(@leasehold_wait = @@innodb_lock_wait_timeout AS CHAR)";
const MYSQL_RESTORE_WAIT: &str = "\
SESSION innodb_lock_wait_timeout = CAST(COALESCE(@leasehold_wait, @@SESSION.innodb_lock_wait_timeout) AS UNSIGNED)";
const MYSQL_RESTORE_IDLE: &str = "\
SESSION wait_timeout = CAST(COALESCE(@leasehold_idle, @@SESSION.wait_timeout) AS UNSIGNED), \
@leasehold_wait = NULL, @leasehold_idle = NULL";

/// The limits of one transaction. SQLite has only the connection's own busy timeout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// How long the claim and the fence wait for another transaction.
    pub wait: Duration,
    /// How long the transaction may be idle between two statements.
    pub max_idle: Duration,
}

/// What an upsert on PostgreSQL has done.
pub(super) struct Upserted {
    /// It is set if a row was inserted or updated.
    pub(super) writer: Option<Writer>,
    /// The values of the expressions that were asked for.
    pub(super) values: Cells,
}

impl Limits {
    /// Returns the idle limit that the server is given, if it can have one.
    #[must_use]
    pub fn idle_limit(self, dialect: Dialect) -> Option<Duration> {
        if dialect == Dialect::Sqlite { None } else { Some(self.max_idle.clamp(MIN_LIMIT, MAX_LIMIT)) }
    }

    /// Returns `max_idle` for a message. Work that leaves the limit to the work around it has none to show.
    #[must_use]
    pub fn idle_text(self) -> Option<String> {
        if self.max_idle >= MAX_LIMIT { None } else { Some(format!("{:?}", self.max_idle)) }
    }

    /// Runs an upsert on PostgreSQL under both limits, and then evaluates the expressions `values`, all in one statement.
    ///
    /// The upsert must select `FROM limits`, so that those are set before it waits, and return its [`Writer`] as `writer`.
    /// The aggregate makes it end before the user's own `lock_timeout` is restored.
    pub(super) async fn upsert<D: Database>(
        self,
        session: &mut Session<'_, D>,
        upsert: &str,
        params: &[&str],
        values: &[&str],
    ) -> Outcome<Upserted, D> {
        let columns = [&["writer"], values].concat().join(", ");
        let sql = format!(
            "WITH limits AS ({POSTGRES_SET}), upserted AS ({upsert}) \
             SELECT {columns}, set_config('lock_timeout', wait, true) \
             FROM limits, (SELECT max(writer) AS writer FROM upserted) AS finished"
        );
        let wait = millis(self.wait).to_string();
        let idle = millis(self.max_idle).to_string();
        let params = [&[wait.as_str(), idle.as_str()], params].concat();
        let mut cells = session.rows(&sql, &params).await?.into_iter().flatten();
        let writer = cells.next().flatten().map(Writer);
        Ok(Upserted { writer, values: cells.take(values.len()).collect() })
    }

    /// Applies both limits to a session of MySQL. `joined` is the run of work that joins a transaction.
    pub(super) async fn set_on_mysql<D: Database>(
        self,
        session: &mut Session<'_, D>,
        joined: Option<&str>,
    ) -> Outcome<(), D> {
        let note_first = joined
            .map(|run| format!("@leasehold_first = IF(@leasehold_idle IS NULL, '{run}', @leasehold_first), "))
            .unwrap_or_default();
        // To MySQL, the least of a signed and an unsigned number is a decimal, which these variables refuse.
        let set = format!(
            "SET {note_first}{MYSQL_SAVE}, \
             SESSION innodb_lock_wait_timeout = CAST(LEAST(@@SESSION.innodb_lock_wait_timeout, {}) AS UNSIGNED), \
             SESSION wait_timeout = CAST(LEAST(@@SESSION.wait_timeout, {}) AS UNSIGNED)",
            millis(self.wait).div_ceil(1000),
            millis(self.max_idle).div_ceil(1000)
        );
        session.change(&set, &[]).await.map(drop)
    }
}

fn millis(limit: Duration) -> u128 {
    limit.clamp(MIN_LIMIT, MAX_LIMIT).as_millis()
}

/// Lets the work's statements wait as they would without Leasehold.
pub(super) async fn restore_wait<D: Database>(session: &mut Session<'_, D>) -> Outcome<(), D> {
    if session.dialect() == Dialect::MySql {
        session.change(&format!("SET {MYSQL_RESTORE_WAIT}"), &[]).await?;
    }
    Ok(())
}

/// Restores the session's own limits, once its transaction has ended.
pub(super) async fn restore<D: Database>(session: &mut Session<'_, D>) -> Outcome<(), D> {
    if let Some(statement) = restore_limits(session.dialect()) {
        session.change(&statement, &[]).await?;
    }
    Ok(())
}

/// Restores the limits of a session of MySQL after the joined work of `run` has failed, if that work was the first to set them.
///
/// Otherwise the idle limit stays, because the transaction has other work, which restores it at the end.
pub(super) async fn restore_if_first<D: Database>(session: &mut Session<'_, D>, run: &str) -> Outcome<(), D> {
    let is_first = format!("@leasehold_first = '{run}'");
    let set = format!(
        "SET {MYSQL_RESTORE_WAIT}, \
         SESSION wait_timeout = CAST(COALESCE(IF({is_first}, @leasehold_idle, NULL), @@SESSION.wait_timeout) AS UNSIGNED), \
         @leasehold_wait = IF({is_first}, NULL, @leasehold_wait), \
         @leasehold_idle = IF({is_first}, NULL, @leasehold_idle)"
    );
    session.change(&set, &[]).await.map(drop)
}

/// Returns the statement that restores the session's own limits, if those of Leasehold outlast a transaction. An ORM gives
/// its connection back at the commit, so its adapter sends this just before that.
#[must_use]
pub fn restore_limits(dialect: Dialect) -> Option<String> {
    if dialect != Dialect::MySql {
        return None;
    }
    Some(format!("SET {MYSQL_RESTORE_WAIT}, {MYSQL_RESTORE_IDLE}"))
}
