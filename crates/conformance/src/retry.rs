//! Repeats a claim until it is granted, as the engine does.

use std::cell::RefCell;

use leasehold_core::{Claim, Grant, State};

use crate::Check;
use crate::client::Client;
use crate::context::Context;

/// A claim that is repeated until it is granted. In a quorum store, a partial grant that is rolled back
/// spends the id, so the claim then continues under a new one.
pub(crate) struct RetryingClaim<'a> {
    ctx: &'a Context,
    client: &'a Client,
    claim: RefCell<Claim>,
}

impl<'a> RetryingClaim<'a> {
    pub(crate) fn new(ctx: &'a Context, client: &'a Client, claim: Claim) -> Self {
        Self { ctx, client, claim: RefCell::new(claim) }
    }

    /// Returns the claim as it was last sent.
    pub(crate) fn claim(&self) -> Claim {
        self.claim.borrow().clone()
    }

    /// Makes one attempt.
    pub(crate) async fn attempt(&self) -> Check<State> {
        let claim = self.claim();
        let state = self.client.claim(&claim).await?.state;
        if state != State::Spent || !self.ctx.features.quorum {
            return Ok(state);
        }
        let next = Claim { id: self.ctx.claim(&claim.name).id, ..claim };
        self.claim.replace(next.clone());
        Ok(self.client.claim(&next).await?.state)
    }

    /// Makes one attempt, and returns the grant if there is one.
    pub(crate) async fn granted(&self) -> Check<Option<Grant>> {
        Ok(if let State::Granted(grant) = self.attempt().await? { Some(grant) } else { None })
    }

    /// Makes one attempt, which must be granted.
    pub(crate) async fn expect_grant(&self) -> Check<Grant> {
        match self.attempt().await? {
            State::Granted(grant) => Ok(grant),
            other => Err(crate::Failure::new(format!("it should be granted: {other:?}"))),
        }
    }
}
