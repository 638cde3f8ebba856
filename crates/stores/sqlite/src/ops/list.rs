//! Lists and inspects locks.

use leasehold_core::store_support::PAGE_SIZE;
use leasehold_core::{LockName, Moment, Op, Result, Snapshot};

use crate::error;
use crate::schema::rows::parse_name;
use crate::schema::time::to_sql;
use crate::state::Client;
use crate::state::db::Db;

/// Lists the locks that are held, waited for or in cooldown.
pub(crate) async fn list(client: &Client, prefix: &str, after: Option<&LockName>) -> Result<Vec<LockName>> {
    let prefix = prefix.to_owned();
    let after = after.cloned();
    client
        .run(Op::List, None, move |db, cancelled| {
            db.read(cancelled, |db, at| db.names(&prefix, after.as_ref(), at))
        })
        .await
}

pub(crate) async fn inspect(client: &Client, name: &LockName) -> Result<Snapshot> {
    let request = name.clone();
    client
        .run(Op::Inspect, Some(name), move |db, cancelled| {
            db.read(cancelled, |db, at| Ok(db.read_queue(&request, at)?.snapshot(at, &request)))
        })
        .await
}

impl Db {
    /// Returns a page of the names in use that start with `prefix` and sort after `after`, in byte order.
    fn names(&self, prefix: &str, after: Option<&LockName>, at: Moment) -> error::Result<Vec<LockName>> {
        // An expired lease may imply a cooldown that has not been stored yet.
        let mut query = self.connection.prepare_cached(
            "SELECT name, life, until > ?1 OR (anchored AND token IS NOT NULL) AS unexpired,
                    delay > 0 OR at_least > 0 AS has_cooldown
             FROM member
             WHERE (until > ?1 OR (token IS NOT NULL
                                   AND (anchored OR until + delay > ?1 OR held_since + at_least > ?1)))
               AND name > ?2 AND name >= ?3
             UNION ALL SELECT name, NULL, TRUE, FALSE FROM closure WHERE until > ?1 AND name > ?2 AND name >= ?3
             ORDER BY name",
        )?;
        let name_column = query.column_index("name")?;
        let life_column = query.column_index("life")?;
        let unexpired_column = query.column_index("unexpired")?;
        let has_cooldown_column = query.column_index("has_cooldown")?;
        let after = after.map_or("", |name| name.as_str());
        let mut rows = query.query(rusqlite::params![to_sql(at.boot.as_nanos()), after, prefix])?;
        let mut names: Vec<LockName> = Vec::new();
        while let Some(row) = rows.next()? {
            let name = row.get_ref(name_column)?.as_str().unwrap_or("");
            if !name.starts_with(prefix) || names.len() >= PAGE_SIZE {
                break;
            }
            if names.last().is_some_and(|last| last.as_str() == name) {
                continue;
            }
            let name = parse_name(name)?;
            let life: Option<String> = row.get(life_column)?;
            let unexpired: bool = row.get(unexpired_column)?;
            let has_cooldown: bool = row.get(has_cooldown_column)?;
            let in_use = unexpired && !life.is_some_and(|life| self.liveness.is_dead(&life.into()));
            if in_use || (has_cooldown && self.read_queue(&name, at)?.cooldown.is_some()) {
                names.push(name);
            }
        }
        Ok(names)
    }
}
