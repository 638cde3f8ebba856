//! Takes the write lock of a SQLite file, and refuses the file of a lock store.

use super::database::Database;
use super::failure::{Fault, unusable};
use super::session::{Outcome, Session};

/// The `application_id` of a lock store's file, whose renewals the transaction would block.
const STORE_FILE_ID: &str = "1279806532";
/// Takes the write lock, and changes nothing.
pub(super) const LOCK_DONE: &str = "UPDATE leasehold_done SET run = run WHERE 0";

/// Must come first in the transaction, which may be deferred. SQLite waits for the write lock only if that has read nothing.
///
/// It uses `leasehold_done` if the work `has_row`, and otherwise `leasehold_fence`.
pub(super) async fn lock<D: Database>(session: &mut Session<'_, D>, has_row: bool) -> Outcome<(), D> {
    let write = if has_row { LOCK_DONE } else { "UPDATE leasehold_fence SET token = token WHERE 0" };
    let locked = session.change(write, &[]).await.map(drop);
    // A store's file usually lacks the table, but creating it would not help.
    if let Err(Fault::Driver(..)) = locked {
        return locked;
    }
    let id = session.value("SELECT CAST(application_id AS TEXT) FROM pragma_application_id", &[]).await?;
    if id.as_deref() == Some(STORE_FILE_ID) {
        return Err(unusable("db is the lock store's own file", "keep your data in another file").into());
    }
    locked
}
