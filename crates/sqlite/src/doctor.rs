//! `doctor` checks for SQLite: the file's location and the free disk space.

use leasehold_core::{Check, Code, Op, Result};

use crate::state::Client;

/// Warn below this much free space. The database needs little, but the disk is nearly full.
const LITTLE: u64 = 64 << 20;

/// Checks that the database can be read.
pub(crate) async fn ping(client: &Client) -> Result<()> {
    client.ask(Op::Check, None, |db, gone| db.read(gone, |_, _| Ok(()))).await
}

/// Returns the SQLite version and the file's location.
pub(crate) async fn describe(client: &Client) -> Result<String> {
    ping(client).await?;
    Ok(format!("SQLite {}, file {}", rusqlite::version(), client.path.display()))
}

pub(crate) fn check_room(path: &std::path::Path) -> Check {
    const NAME: &str = "room";
    let folder = path.parent().unwrap_or(path);
    match rustix::fs::statvfs(folder) {
        Ok(told) => {
            let free = told.f_bavail.saturating_mul(told.f_frsize);
            let says = format!("{} MB free on the database's file system", free >> 20);
            if free >= LITTLE {
                return Check::ok(NAME, says);
            }
            Check::warning(NAME, Code::FULL, says, "free some space: new locks fail when the disk is full")
        }
        Err(error) => {
            Check::unknown(NAME, format!("cannot check: {error}"), format!("run: df {}", folder.display()))
        }
    }
}
