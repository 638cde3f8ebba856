//! Lists and inspects locks.

use std::sync::Arc;

use leasehold_core::store_support::PAGE_SIZE;
use leasehold_core::{LockName, Snapshot};

use crate::conn::Client;
use crate::conn::database::Database;
use crate::error::{Failure, Result};
use crate::schema::rows::{Loaded, number};
use crate::schema::statement::{Row, Statement, Value};
use crate::state::read::read_queue;

/// Returns a page of the names in use that start with `prefix` and sort after `after`, in byte order.
pub(crate) async fn list<D: Database>(
    client: &Arc<Client<D>>,
    prefix: &str,
    after: Option<&LockName>,
) -> Result<Vec<LockName>> {
    let now: i64 = client.server_time().await?;
    let after: Value = after.map_or("", LockName::as_str).into();
    let prefixed: Value = prefix.into();
    let now: Value = now.into();
    let limit = number(PAGE_SIZE as u64);
    let range = [after.clone(), prefixed.clone(), upper_bound(prefix).as_str().into()];
    let values =
        [&range[..], &[now.clone(), now.clone(), now.clone()], &range[..], &[now, limit.clone()]].concat();
    let rows = client.read(Statement::new(&client.queries.list, values)).await?;
    let mut names = rows.into_iter().map(decode_name).collect::<Result<Vec<_>>>()?;
    if let Some(query) = client.shedlock.as_ref().and_then(|table| table.list.as_ref()) {
        let rows = client.read(Statement::new(query, vec![after, prefixed, limit])).await?;
        // ShedLock allows names that no Leasehold lock can have.
        names.extend(rows.into_iter().filter_map(|row| decode_name(row).ok()));
        names.sort_unstable_by(|one, other| one.as_str().cmp(other.as_str()));
        names.dedup();
        names.truncate(PAGE_SIZE);
    }
    Ok(names.into_iter().take_while(|name| name.as_str().starts_with(prefix)).collect())
}

/// Returns a text that no name with this prefix follows in byte order.
fn upper_bound(prefix: &str) -> String {
    // A name has at most 512 bytes, and the highest character has four.
    let mut bound = prefix.to_owned();
    bound.extend(std::iter::repeat_n(char::MAX, 512_usize.saturating_sub(prefix.len()).div_ceil(4)));
    bound
}

pub(crate) async fn inspect<D: Database>(client: &Arc<Client<D>>, name: &LockName) -> Result<Snapshot> {
    let (Loaded { queue, at, .. }, _) = read_queue(client, name).await?;
    Ok(queue.snapshot(at, name))
}

pub(crate) fn decode_name(mut row: Row) -> Result<LockName> {
    LockName::parse(&row.text()?).map_err(|error| Failure::invalid_data(&error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn upper_bound_covers_the_last_name_with_a_prefix() {
        for prefix in ["", "a", "job:", "\u{e9}", "\u{10ffff}"] {
            let mut name = prefix.to_owned();
            // Grow the name for as long as it is valid, so that a higher limit on names fails this test.
            for last in [char::MAX, 'z'] {
                while LockName::parse(&format!("{name}{last}")).is_ok() {
                    name.push(last);
                }
            }
            assert!(name.len() > prefix.len() && name <= upper_bound(prefix), "{prefix}");
        }
        assert!(upper_bound("job:").as_str() < "job;");
    }
}
