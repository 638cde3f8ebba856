//! What the engine knows about a lease's claim and its renewals.

use std::time::Duration;

use leasehold_core::{BootTime, Claim, ClaimId, Error};

use crate::engine::claim::Record;
use crate::engine::options::Validity;

/// The state of a claim that all of its tenures share.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RenewalState {
    pub(crate) claim_id: ClaimId,
    /// The sequence number of the claim's mode.
    pub(crate) mode_sequence: u32,
    pub(crate) record: Record,
    /// When the granted claim was sent.
    pub(crate) since: BootTime,
    /// The TTL of the last grant or renewal.
    pub(crate) granted: Duration,
    /// When the last successful request was sent.
    pub(crate) sent: BootTime,
    /// The number of successful renewals.
    pub(crate) renewals: u32,
    /// The number of consecutive failed renewals.
    pub(crate) failures: u32,
    /// Whether other tasks of this client queue behind the lease until it vacates its name.
    pub(crate) occupies_name: bool,
    /// Whether the lease is being handed over, so that another owner may take it at any time.
    pub(crate) transferring: bool,
    /// Whether a ticket for the lease exists, so that another process may be working under it.
    pub(crate) has_ticket: bool,
}

impl RenewalState {
    /// Creates the state for a claim that has just been granted.
    pub(crate) fn begun(claim: &Claim, Validity { sent, ttl }: Validity) -> Self {
        Self {
            claim_id: claim.id,
            mode_sequence: claim.mode_sequence,
            record: Record::Kept,
            since: sent,
            granted: ttl,
            sent,
            renewals: 0,
            failures: 0,
            occupies_name: false,
            transferring: false,
            has_ticket: false,
        }
    }
}

/// The result of the last grant or renewal of a detached lease, for the program that holds it.
#[derive(Debug, Clone)]
pub(crate) struct Report {
    pub(crate) id: ClaimId,
    /// Whether other clients may have given out the same lease.
    pub(crate) has_shared_id: bool,
    pub(crate) validity: Validity,
    pub(crate) error: Option<Error>,
}
