//! Suspected data loss in a store.

/// A reason to suspect that a store has lost unexpired leases.
///
/// It is not proof of a loss. Holders respond by renewing immediately instead of on schedule.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum SuspectedLoss {
    /// The connection was lost, because the network or the server failed.
    Cut,
    /// The server is a different process or is no longer the primary: it restarted, with or without its data,
    /// or became a replica.
    Replaced,
}
