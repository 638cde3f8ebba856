//! Makes a batch fail on a read-only server, which would still accept the writes of an administrator.

use std::sync::LazyLock;

use leasehold_sql::Statement;

use crate::dialect::COMMIT;

/// Overflows if `read_only` is on, which ends the batch. Depending on the server, the setting is a number or a word.
pub(super) const GUARD: &str =
    "SELECT 9223372036854775807 + (CONCAT(@@read_only) NOT IN ('0', 'OFF')) AS writable";
/// `ER_DATA_OUT_OF_RANGE`, with which the guard fails.
pub(super) const TRIPPED: u16 = 1690;

static STATEMENT: LazyLock<Statement> = LazyLock::new(|| GUARD.into());

/// Returns the batch with guards. A commit has one before it, and one after it in case the setting changed in between.
pub(super) fn guarded(batch: &[Statement]) -> Vec<&Statement> {
    let mut all: Vec<_> = batch.iter().collect();
    match commit_index(&all) {
        Some(commit) => {
            all.insert(commit + 1, &STATEMENT);
            all.insert(commit, &STATEMENT);
        }
        None => all.insert(0, &STATEMENT),
    }
    all
}

pub(super) fn is_guard(statement: &Statement) -> bool {
    &*statement.text == GUARD
}

pub(super) fn commit_index(batch: &[&Statement]) -> Option<usize> {
    batch.iter().position(|statement| &*statement.text == COMMIT)
}
