//! Runs random programs against the lock primitives and checks that each history is linearizable.
//!
//! To add a store, provide a [`Backend`], which creates a fresh environment of several hosts for each run. Their
//! tasks randomly acquire, try, wait, cancel, hold, check and release while hosts die or are partitioned. All
//! calls and results are recorded, and each lock's history must have a sequential order that its primitive
//! allows.
//!
//! `LEASEHOLD_SEED` reruns one run. Thread scheduling is not deterministic, so a failure also prints its
//! whole history.

#[cfg(test)]
mod brute_force;
mod driver;
mod environment;
mod history;
mod host_faults;
#[cfg(test)]
mod known_histories;
mod model;
#[cfg(test)]
mod mutate;
mod record;
mod stores;
mod suite;
mod tasks;
mod wgl;

pub use driver::NAMES;
pub use environment::{Backend, ByUrl, Environment, Host, RemoteWithFaults, WithFaults};
pub use history::{ExpiryBounds, History, histories};
pub use model::{Kind, LeaseId, Mode, Model, State, Step};
pub use record::{Event, EventKind, Recorder, Records};
pub use stores::{
    cluster, etcd, etcd_with_faults, memory_with_faults, mysql, mysql_with_faults, postgres,
    postgres_with_faults, quorum, quorum_with_faults, redis, redis_with_faults, sqlite, zookeeper,
    zookeeper_with_faults,
};
pub use suite::{Coverage, check, check_seeds, check_store, run_seed};
pub use wgl::{NEVER, Operation, Stamp, Verdict, search};
