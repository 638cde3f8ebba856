//! Asks whether a server receives the lock tables by logical replication. Every user may see that by default.

use leasehold_sql::{Replication, Result};
use tokio_postgres::Client;

use super::probe::select;

/// What to tell a user who cannot see the subscription's settings.
const DISABLE_ANY: &str = "ALTER SUBSCRIPTION .. DISABLE";

/// The state of a database's subscriptions to the lock tables.
#[derive(Debug)]
pub(crate) struct Subscription {
    pub(crate) replication: Replication,
    /// The statements after which the server counts as promoted.
    pub(crate) stop: String,
}

impl Subscription {
    /// Takes one round trip, and a second if there is a subscription. `tables` is the prefix of the tables' names.
    pub(super) async fn of(client: &Client, tables: &str) -> Result<Self> {
        // `pg_subscription_rel` has only this database's rows, and the view has one for each subscription.
        let ours = format!(
            "pg_catalog.pg_stat_subscription s JOIN pg_catalog.pg_subscription_rel r ON r.srsubid = s.subid
             WHERE r.srrelid IN (to_regclass('{tables}name'), to_regclass('{tables}claim'),
                                 to_regclass('{tables}ended'), to_regclass('{tables}mark'))"
        );
        let is_receiving = format!("SELECT bool_or(s.received_lsn IS NOT NULL) FROM {ours}");
        let Some(is_receiving) = value(client, &is_receiving).await? else {
            return Ok(Self { replication: Replication::Off, stop: String::new() });
        };
        let stop = value(client, &stop_query(&ours)).await?;
        let replication = if is_receiving == "true" {
            Replication::Connected
        } else if stop.is_some() {
            Replication::Interrupted
        } else {
            Replication::Disconnected
        };
        Ok(Self { replication, stop: stop.unwrap_or_else(|| DISABLE_ANY.to_owned()) })
    }
}

/// Returns a query for the statements that stop the subscriptions in `ours`. It gives null if all are stopped.
///
/// A subscription with `disable_on_error` disables itself when its source restarts, so it does not count as stopped.
/// Before PostgreSQL 15 that column is missing, and its name refers to the outer query. The join is by name, because
/// before version 14 only a superuser may read a subscription's `oid`.
fn stop_query(ours: &str) -> String {
    format!(
        "SELECT (SELECT string_agg(concat_ws('; ',
                   CASE WHEN subenabled THEN format('ALTER SUBSCRIPTION %I DISABLE', subname) END,
                   CASE WHEN subdisableonerr
                        THEN format('ALTER SUBSCRIPTION %I SET (disable_on_error = false)', subname) END), '; ')
                 FROM pg_catalog.pg_subscription
                 WHERE (subenabled OR subdisableonerr) AND subname IN (SELECT s.subname FROM {ours})
                   AND subdbid = (SELECT oid FROM pg_catalog.pg_database WHERE datname = current_database()))
         FROM (SELECT false AS subdisableonerr) older"
    )
}

/// Returns a query's only value, or `None` if that is null or the server refuses the query.
async fn value(client: &Client, query: &str) -> Result<Option<String>> {
    Ok(select(client, &[query]).await?.and_then(|mut row| row.pop()).flatten())
}
