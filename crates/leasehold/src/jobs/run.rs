//! Takes one run of a job from its request to its record. It reads the facts, asks for a decision, and acts on that.
//!
//! | stage | module | when |
//! |---|---|---|
//! | watch | [`watch`] | before the claim, and again after one that was busy or postponed |
//! | claim | the front end | each has its own kind of lease |
//! | confirm | [`start`] | under the lease, before the work |
//! | work | the front end | |
//! | settle and release | [`finish`] | after the work, however it has ended |
//! | record | [`record`] | after the release, and after a skip |
//!
//! [`begin`] takes the first three stages with this library's leases, and returns a [`JobRun`](job_run::JobRun). The command
//! and the service loop over the same stages with their own claims. All of them end a run through [`finish`].

pub(crate) mod attempt;
pub(crate) mod begin;
pub(crate) mod busy;
mod committed;
pub(crate) mod finish;
pub(crate) mod hint;
pub(crate) mod job_run;
mod keyed;
mod leases;
pub(crate) mod record;
mod running;
pub(crate) mod saved;
mod start;
mod triggered;
pub(crate) mod watch;
