//! Leasehold store for ZooKeeper, compatible with the standard lock recipe. Its tokens do not depend on a
//! clock.
//!
//! This crate is internal to Leasehold, and has no stable API. Use the feature `zookeeper` of the `leasehold` crate.
//!
//! ```no_run
//! use leasehold_zookeeper::ZooKeeperStore;
//!
//! let store = ZooKeeperStore::open(&"zookeeper://z1,z2,z3/app".parse()?)?;
//! # Ok::<(), leasehold_core::Error>(())
//! ```
//!
//! # Guarantees
//!
//! - **Interoperable locks.** A claim is a sequential node `ROOT/NAME/_c_<id>-lock-<number>`, as in Curator's
//!   `InterProcessMutex`, so both share one queue. The node with the lowest number holds the lock, and its
//!   czxid is the token.
//! - **Tokens increase.** The client rejects a token that is not higher than one it has seen.
//! - **Every lease rests on a write**, so a server that is partitioned from the ensemble cannot extend it. A
//!   session's remaining time is counted from the last heartbeat that the leader is known to have received. A
//!   woken waiter gets its full TTL with one write. Any other grant after a brief wait uses what is left of that
//!   time, and is short until its first renewal.
//! - **Waiters are notified.** A waiter watches only the node that blocks it, and submits its claim twice
//!   regardless of the number of waiters.
//! - **Lost responses are recovered.** A node whose creation was not confirmed is found by its claim id, and
//!   is adopted only by the session that created it.
//!
//! # Limitations
//!
//! - A lease belongs to a session, and all leases of a session are lost together. `session=own` gives each
//!   claim its own session. By default, servers limit session timeouts to between 2 and 20 ticks.
//! - A dead waiter stays in the queue until its waiter session expires. That takes 2 s or two ticks,
//!   whichever is longer, plus up to one tick.
//! - Cooldowns and lock delays block only Leasehold clients.
//! - Leases cannot be upgraded, downgraded or transferred, and several locks cannot be claimed atomically.
//! - SASL is limited to DIGEST-MD5; Kerberos is not supported.
#![forbid(unsafe_code)]

mod config;
mod conn;
mod doctor;
mod error;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod ledger;
mod ops;
mod schema;
mod state;
mod store;
mod watch;

pub use config::store_identity;
pub use store::ZooKeeperStore;
