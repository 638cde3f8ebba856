//! Facts about a store failure that callers act on, so that they need not parse its message.

use std::time::Duration;

/// Structured information about a [`StoreError`](crate::StoreError).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorDetail {
    /// The connection to the server failed.
    Connection {
        /// The reason that the driver or the operating system gave.
        reason: String,
    },
    /// The server grants nothing yet, because it started recently and may have lost its leases.
    RestartDelay {
        /// The time until it grants locks again.
        left: Duration,
    },
    /// Too few nodes of a quorum executed the request.
    NoMajority {
        /// The message without the list of nodes.
        summary: String,
        /// The result from each node.
        nodes: Vec<String>,
    },
    /// A majority of a quorum's nodes executed a request that needs all of them.
    MissedNodes,
    /// The store did not acknowledge a release, so a lock may remain until it expires.
    Unreleased,
    /// The server responds, but another session has locked the store's tables, as a backup may.
    TableLock,
    /// The server responds, but another session's open transaction has locked some of the store's rows.
    RowLock,
}
