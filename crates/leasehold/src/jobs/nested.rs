//! What a run passes on to a job inside it.

use leasehold_core::{Result, Token};

use super::job::Job;
use super::run::JobRun;
use crate::lease::outer::{self, OuterLease};

/// An enclosing run that is given to a job, instead of being found among the process's ancestors.
#[derive(Debug, Clone)]
pub(super) struct Enclosing {
    pub(super) token: Token,
    pub(super) slot: Option<String>,
    pub(super) work: Option<serde_json::Value>,
}

/// Makes a job behave as it does in a program that `outer` has started with `leasehold run`. Simulations need this,
/// because their hosts are not processes.
pub fn inside(job: Job, outer: &JobRun) -> Job {
    Job { enclosing: Some(Box::new(outer.enclosing())), ..job }
}

impl Job {
    /// Returns the lease that an enclosing run has on the job's lock.
    pub(super) async fn find_outer(&self) -> Result<Option<OuterLease>> {
        let Some(Enclosing { token, slot, work }) = self.enclosing.as_deref() else {
            return outer::find(&self.client.client, self.lock.full_name()?).await;
        };
        let mut found = OuterLease::with_token(&self.client, &self.name, *token).await?;
        if let Some(outer) = &mut found {
            outer.slot.clone_from(slot);
            outer.work.clone_from(work);
        }
        Ok(found)
    }
}
