//! Runs random programs against the lock primitives and checks that each history is linearizable.
//!
//! To add a store, provide a [`Site`], which creates a fresh environment of several hosts for each run. Their
//! tasks randomly acquire, try, wait, cancel, hold, check and release while hosts die or are partitioned. All
//! calls and results are recorded, and each lock's history must have a sequential order that its primitive
//! allows.
//!
//! `LEASEHOLD_SEED` reruns one run. Thread scheduling is not deterministic, so a failure also prints its
//! whole history.

#[cfg(test)]
mod brute_force;
mod driver;
mod host_faults;
mod history;
mod model;
#[cfg(test)]
mod mutate;
#[cfg(test)]
mod known_histories;
mod record;
mod environment;
mod stores;
mod suite;
mod tasks;
mod wgl;

pub use driver::NAMES;
pub use history::{History, Lingers, histories};
pub use model::{Hold, Kind, Rules, State, Step, Want};
pub use record::{Event, Recorder, Records, Told};
pub use environment::{ByUrl, FarWithFaults, Host, Scene, Site, WithFaults};
pub use stores::{
    cluster, etcd, etcd_with_faults, memory_with_faults, mysql, mysql_with_faults, postgres,
    postgres_with_faults, quorum, quorum_with_faults, redis, redis_with_faults, sqlite, zookeeper,
    zookeeper_with_faults,
};
pub use suite::{Traffic, check, one, prove, prove_from};
pub use wgl::{NEVER, Operation, Stamp, Verdict, search};
