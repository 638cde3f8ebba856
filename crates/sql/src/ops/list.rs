//! Lists and inspects locks.

use leasehold_core::{LockName, Snapshot};

use crate::conn::Client;
use crate::conn::database::Database;
use crate::error::{Fail, Result};
use crate::schema::rows::Loaded;
use crate::schema::statement::{Row, Statement, Value};
use crate::state::read::read_queue;

/// The page size of `list`.
const PAGE: i64 = 1000;

/// Returns a page of the names in use that start with `prefix` and sort after `after`, in byte order.
pub(crate) async fn list<D: Database>(
    client: &Client<D>,
    prefix: &str,
    after: Option<&LockName>,
) -> Result<Vec<LockName>> {
    let now: i64 = client.server_time().await?;
    let after: Value = after.map_or("", LockName::as_str).into();
    let (prefixed, now): (Value, Value) = (prefix.into(), now.into());
    let holders = [after.clone(), prefixed.clone(), now.clone(), now.clone(), now.clone()];
    let values = holders.into_iter().chain([after, prefixed, now, PAGE.into()]).collect();
    let rows = client.read(Statement::new(&client.texts.names, values)).await?;
    let names = rows.into_iter().map(name_of).collect::<Result<Vec<_>>>()?;
    Ok(names.into_iter().take_while(|name| name.as_str().starts_with(prefix)).collect())
}

pub(crate) async fn inspect<D: Database>(client: &Client<D>, name: &LockName) -> Result<Snapshot> {
    let (Loaded { line, at, .. }, _) = read_queue(client, name).await?;
    Ok(line.snapshot(at, name))
}

pub(crate) fn name_of(mut row: Row) -> Result<LockName> {
    LockName::parse(&row.text()?).map_err(|error| Fail::garbled(&error.to_string()))
}
