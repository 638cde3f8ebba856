//! Lists and inspects locks.

use leasehold_core::{LockName, Moment, Op, Result, Snapshot};

use crate::error;
use crate::schema::rows::parse_name;
use crate::schema::time::to_sql;
use crate::state::Client;
use crate::state::db::Db;

/// The page size of `list`.
const PAGE: usize = 1000;

/// Lists the locks that are held, waited for or in cooldown.
pub(crate) async fn list(client: &Client, prefix: &str, after: Option<&LockName>) -> Result<Vec<LockName>> {
    let (prefix, after) = (prefix.to_owned(), after.cloned());
    client
        .ask(Op::List, None, move |db, gone| {
            db.read(gone, |db, at| db.names(&prefix, after.as_ref(), at, PAGE))
        })
        .await
}

pub(crate) async fn inspect(client: &Client, name: &LockName) -> Result<Snapshot> {
    let asked = name.clone();
    client
        .ask(Op::Inspect, Some(name), move |db, gone| {
            db.read(gone, |db, at| Ok(db.line(&asked, at)?.snapshot(at, &asked)))
        })
        .await
}

impl Db {
    /// Returns up to `most` names in use that start with `prefix` and sort after `after`, in byte order.
    fn names(
        &self,
        prefix: &str,
        after: Option<&LockName>,
        at: Moment,
        most: usize,
    ) -> error::Result<Vec<LockName>> {
        // An expired lease may imply a cooldown that has not been stored yet.
        let mut query = self.connection.prepare_cached(
            "SELECT name, life, until > ?1 OR (anchored AND token IS NOT NULL), delay > 0 OR at_least > 0
             FROM member
             WHERE (until > ?1 OR (token IS NOT NULL
                                   AND (anchored OR until + delay > ?1 OR held_since + at_least > ?1)))
               AND name > ?2 AND name >= ?3
             UNION ALL SELECT name, NULL, TRUE, FALSE FROM closure WHERE until > ?1 AND name > ?2 AND name >= ?3
             ORDER BY name",
        )?;
        let after = after.map_or("", |name| name.as_str());
        let mut rows = query.query(rusqlite::params![to_sql(at.boot.as_nanos()), after, prefix])?;
        let mut names: Vec<LockName> = Vec::new();
        while let Some(row) = rows.next()? {
            let name = row.get_ref(0)?.as_str().unwrap_or("");
            if !name.starts_with(prefix) || names.len() >= most {
                break;
            }
            if names.last().is_some_and(|last| last.as_str() == name) {
                continue;
            }
            let name = parse_name(name)?;
            let (life, stands, leaves): (Option<String>, bool, bool) =
                (row.get(1)?, row.get(2)?, row.get(3)?);
            let lives = stands && !life.is_some_and(|life| self.lives.is_over(&life.into()));
            if lives || (leaves && self.line(&name, at)?.shut.is_some()) {
                names.push(name);
            }
        }
        Ok(names)
    }
}
