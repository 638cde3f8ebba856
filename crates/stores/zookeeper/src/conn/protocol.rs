//! A client for the part of ZooKeeper's wire protocol that the store uses.
//!
//! Its sockets, timers and tasks belong to the current Tokio runtime, so a forked child with a runtime of its own
//! can connect. The `zookeeper-client` crate uses one reactor for the whole process, which a child cannot restart.

mod digest;
mod driver;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzz;
mod link;
mod multi;
mod node;
mod requests;
mod servers;
mod traffic;
mod watches;
mod wire;

pub(crate) use driver::SessionState;
pub(crate) use link::{Dialer, SessionOptions};
pub(crate) use multi::{MultiReadResult, MultiWriteError};
pub(crate) use node::{Acl, CreateMode, Permission, Stat};
pub(crate) use requests::Client;
pub(crate) use servers::Server;
pub(crate) use watches::Watcher;

pub(crate) use crate::error::Error;
