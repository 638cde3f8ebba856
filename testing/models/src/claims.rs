//! Builds claims on the single lock that the models use.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use leasehold_core::{Claim, ClaimId, LockDelay, LockMode, LockName, Note, QueuePolicy};

/// A claim id: client number and claim number.
pub(crate) type Id = (u8, u8);

#[expect(clippy::expect_used, reason = "the literal is a valid name")]
static NAME: LazyLock<LockName> = LazyLock::new(|| LockName::parse("a").expect("a name"));

pub(crate) fn claim_id((client, claim): Id) -> ClaimId {
    ClaimId::from_bytes((u128::from(client) << 8 | u128::from(claim)).to_be_bytes())
}

/// Returns an exclusive claim with default options.
pub(crate) fn claim(id: Id, ttl: Duration) -> Claim {
    Claim {
        name: NAME.clone(),
        id: claim_id(id),
        owner: Arc::default(),
        lock_mode: LockMode::EXCLUSIVE,
        mode_sequence: 0,
        queue_policy: QueuePolicy::Any,
        ttl,
        note: Note::NONE,
        anchored: false,
        lock_delay: LockDelay::NONE,
        succeeds: None,
        tokens: 1,
        seen: None,
        proposed: None,
        not_after: None,
    }
}
