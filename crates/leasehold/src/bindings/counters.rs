//! A client's metrics as counters, which Python and Node.js read on demand.

use crate::client::Leasehold;
use crate::client::builder::Builder;
pub use crate::telemetry::totals::Counter;
use crate::telemetry::totals::Totals;

/// Makes the client count.
pub fn enable(builder: Builder) -> Builder {
    builder.with_totals()
}

/// Returns all counters. They have no series without a client, or if the client does not count.
#[must_use]
pub fn read(client: Option<&Leasehold>) -> Vec<Counter> {
    if let Some(client) = client
        && let Some(totals) = client.client.shared.events.totals()
    {
        return totals.read(client.client.scheme());
    }
    Totals::describe()
}
