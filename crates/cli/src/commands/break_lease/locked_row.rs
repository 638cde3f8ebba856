//! `leasehold break` on a lock that has no lease, but whose row a database session has locked.

use leasehold::{Error, ErrorDetail, Scheme};

use super::{Breaker, NOTHING_DONE};
use crate::context::{connect, settings};
use crate::output::error::Failure;

pub(super) fn is_row_lock(error: &Error) -> bool {
    error.detail() == Some(&ErrorDetail::RowLock)
}

impl Breaker<'_> {
    /// Fails if an open transaction keeps everyone from a lock that looks free. Reading the lock does not show that.
    pub(super) async fn check_row_is_free(&self) -> Result<(), Failure> {
        let Self { client, name, .. } = self;
        if !self.scheme.is_sql() {
            return Ok(());
        }
        // This process has started no cooldown, so the request only waits for the row.
        match client.end_cooldown(name, client.owner()).await {
            Err(error) if is_row_lock(&error) => {
                let mut failure = connect::failure(&error, NOTHING_DONE, false).hint(self.session_hint());
                failure.message = format!(
                    "{name} has no lease, but nobody can acquire it: another session's open transaction has locked its row"
                );
                Err(failure)
            }
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Returns how to find the session that has locked the row.
    pub(super) fn session_hint(&self) -> String {
        if self.scheme != Scheme::Postgres {
            return "information_schema.innodb_trx lists the open transactions, and KILL ends one".to_owned();
        }
        let doctor = settings::command(self.global, &["doctor"]);
        format!("{doctor}   names a stalled session, and prints the statement that ends it")
    }
}
