//! Regression tests for wrong outcomes: a job that is skipped, run twice, killed or misreported. Each test runs the
//! real binary against real servers.

mod once;
mod process;
mod redis;
mod redlock;
mod run;
mod scripts;
mod slow_links;
mod stores;
