//! `doctor` checks for SQLite: the file's location and the free disk space.

use async_trait::async_trait;
use leasehold_core::{Check, Code, Doctor, LockName, Op, Result, ServerTime};

use crate::store::SqliteStore;

/// Warn below this much free space. The database needs little, but the disk is nearly full.
const LITTLE: u64 = 64 << 20;

#[async_trait]
impl Doctor for SqliteStore {
    async fn greet(&self) -> Result<String> {
        self.ask(Op::Check, None, |db, gone| db.read(gone, |_, _| Ok(()))).await?;
        Ok(format!("SQLite {}, file {}", rusqlite::version(), self.path().display()))
    }

    /// Returns no server time, because all processes on a host share one clock.
    async fn ping(&self) -> Result<Option<ServerTime>> {
        self.ask(Op::Check, None, |db, gone| db.read(gone, |_, _| Ok(()))).await?;
        Ok(None)
    }

    async fn checkup(&self) -> Vec<Check> {
        vec![check_room(self.path())]
    }

    async fn bare(&self, _name: &LockName) -> Result<Option<&'static str>> {
        Ok(None)
    }
}

fn check_room(path: &std::path::Path) -> Check {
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
