//! Simulation of jobs: five hosts fire the same schedules through the real jobs layer, on the in-memory store.
//!
//! A seed gives a [plan](plan::Plan). The [`fleet`] starts a process for each firing, as cron does, and its
//! link to the store injects the faults. The [checker](check) then reads only the plan and the [`log`], and
//! takes its periods from a calendar that shares no code with the library.
//!
//! The scenarios of [`operators`], [`deployments`] and [`alerts`] share the store, its links and the model of
//! `leasehold cron`, and have their own plans and checks.

pub mod alerts;
mod calendar;
pub mod check;
mod cron;
pub mod deployments;
pub mod fleet;
mod link;
pub mod log;
pub mod operators;
mod pause;
pub mod plan;
mod process;
