//! Reads the error of a session's last statement from MySQL's diagnostics area, where it stays until the next statement that
//! uses a table, or on MySQL itself until any next statement.

use super::database::{Database, Dialect, Failure};
use super::failure::Cause;
use super::session::{Outcome, Session};

/// Returns whether the last statement has lost a conflict, such as a deadlock.
pub(super) async fn has_conflict<D: Database>(session: &mut Session<'_, D>) -> Outcome<bool, D> {
    // `SHOW ERRORS` would return a column that is not text. Without an error, this leaves the variable as it is.
    session.change("GET DIAGNOSTICS CONDITION 1 @leasehold_error = MYSQL_ERRNO", &[]).await?;
    let number = session.value("SELECT CAST(@leasehold_error AS CHAR)", &[]).await?;
    let Some(number) = number.and_then(|number| number.parse().ok()) else { return Ok(false) };
    session.change("SET @leasehold_error = NULL", &[]).await?;
    Ok(Cause::of(&Failure::new(None, number, String::new()), Dialect::MySql) == Cause::Conflict)
}

/// Puts a conflict back, as a warning, after our own statements have replaced it.
pub(super) async fn restore_conflict<D: Database>(session: &mut Session<'_, D>) -> Outcome<(), D> {
    session.change("SIGNAL SQLSTATE '01000' SET MYSQL_ERRNO = 1213", &[]).await.map(drop)
}
