//! What a run passes on to a job inside it.

use super::handle::{Enclosing, Job};
use crate::jobs::run::job_run::JobRun;

/// Makes a job behave as it does in a program that `outer` has started with `leasehold run`. Simulations need this,
/// because their hosts are not processes.
pub fn inside(job: Job, outer: &JobRun) -> Job {
    let slot = outer.spec().slot().map(|slot| slot.key().to_owned());
    let enclosing = Enclosing { token: outer.token(), slot, work: outer.stated_work(), group: String::new() };
    Job { enclosing: Some(Box::new(enclosing)), ..job }
}
