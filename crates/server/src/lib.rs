//! The HTTP service of `leasehold serve`: locks, metrics and the dashboard.
//!
//! A server keeps no lease state. Each lease is known only to the store, so any server can renew or release it.
//!
//! This crate is internal to the CLI, and has no stable API. Its routes and their JSON are stable. Like the CLI,
//! it is not built for Windows.
#![cfg(unix)]

mod access;
mod leases;
mod monitor;
mod net;
mod notify;
mod options;
mod outage;
mod problem;
mod routes;
mod server;
mod stats;
mod sys;

pub use options::{Action, Address, Log, NotifyCommand, NotifyFormat, NotifyUrl, Options};
pub use server::Server;
