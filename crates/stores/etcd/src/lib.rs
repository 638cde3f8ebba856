//! Leasehold store for etcd, compatible with `etcdctl lock`.
//!
//! This crate is internal to Leasehold, and has no stable API. Use the feature `etcd` of the `leasehold` crate.
//!
//! ```no_run
//! use leasehold_etcd::EtcdStore;
//!
//! let store = EtcdStore::open(&"etcd://e1,e2,e3/app".parse()?)?;
//! # Ok::<(), leasehold_core::Error>(())
//! ```
//!
//! # Guarantees
//!
//! - **Interoperable locks.** A claim is a key `PREFIX/NAME/<lease id>`, as in `etcdctl lock`, v3lock and
//!   Go's `concurrency.Mutex` and `Election`, so all these clients share one queue. The key with the lowest
//!   create revision holds the lock, and that revision is its token.
//! - **Tokens increase**, because they are revisions. The client rejects a token lower than one it has seen.
//!   Restoring a snapshot lowers the revision, unless `--bump-revision` and `--mark-compacted` are used.
//! - **One key per claim.** A free lock is acquired in the transaction that verifies it is free. A
//!   waiter is granted it by a write that is conditional on its key. A renewal is valid only if a transaction in
//!   the same Raft term follows its keep-alive. One transaction confirms up to 64 renewals.
//! - **First attempts are batched.** They and woken waiters share etcd leases until their first renewal. A holder
//!   that dies before then blocks others for up to a second longer than its TTL.
//! - **Waiters are notified** through a watch, and only when they can be admitted. A dead waiter delays the
//!   others by 2 s, plus up to 0.5 s that etcd may need to expire its lease.
//! - **Every request has a timeout** and fails over to the next member. Requests are safe to repeat.
//!
//! # Limitations
//!
//! - **Old servers can end leases early.** etcd before 3.4.31 and 3.5.13 may do so after its leader was
//!   paused. `doctor` reports these versions. The protected resource must check the token.
//! - TTLs are whole seconds and no shorter than the cluster's minimum, which is 2 s by default. A leader
//!   change restarts every lease's countdown.
//! - Leases cannot be upgraded, downgraded or transferred.
//! - etcd does not expose its time, so a delayed claim is detected only by its tombstone.
//! - At most 64 names can be claimed atomically.
//! - The host and process of a third-party holder are unknown.
#![cfg_attr(docsrs, feature(doc_cfg))]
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
pub use store::EtcdStore;
