//! Distributed locks with leases and fencing tokens, on SQLite, Redis, etcd, ZooKeeper, SQL servers, Kubernetes and MongoDB.
//!
//! Acquiring a lock returns a lease. A lease has one owner and a TTL, and is renewed in the background. It
//! notifies its holder when renewals are failing and when it is lost, and it carries a monotonic fencing
//! token.
//!
//! ```
//! # leasehold::doc_test(async {
//! use std::time::Duration;
//!
//! let client = leasehold::Leasehold::memory(); // or Leasehold::connect("sqlite:/var/lib/app/locks.db").await?
//! client
//!     .lock("order:10017")
//!     .run_within(Duration::from_secs(5), async |lease| {
//!         println!("shipping under token {}", lease.token()); // send the token with every write
//!     })
//!     .await?;
//! # Ok(()) });
//! ```
//!
//! | Task | API |
//! |---|---|
//! | Use the library without `async` | [`blocking`] |
//! | Open a store | [`Leasehold::connect`], [`Leasehold::from_env`], [`Leasehold::memory`] |
//! | Run a closure under a lock | [`Lock::run`], [`Lock::run_within`], [`Lock::try_run`] |
//! | Acquire and release explicitly | [`Lock::acquire`], [`Lock::acquire_within`], [`Lock::try_acquire`] |
//! | Read-write lock | [`Leasehold::rwlock`], [`Lease::upgrade`], [`Lease::downgrade`] |
//! | Semaphore | [`Leasehold::semaphore`], [`Lock::permits`] |
//! | Acquire several locks, all or none | [`Leasehold::lock_all`] |
//! | Reentrant lock | [`Leasehold::scope`] |
//! | Fail open or fall back when the store is down | [`Lock::fail_open`], [`Lock::or_else`] |
//! | Migrate to another lock name or store | [`Lock::and`] |
//! | Transfer a lease to another process | [`Lease::hand_over`], [`Leasehold::take_over`] |
//! | Check that a lease is still valid | [`Lease::check`], [`Lease::ensure`], [`Lease::lost`] |
//! | Leader election | [`Leasehold::election`] |
//! | Run a job once per period, on one of several hosts | [`Leasehold::job`], [`Job::schedule`] |
//! | Do work once for a key, and share its result | [`Leasehold::idempotent`] |
//! | Fence writes to another system | [`Lease::token`] |
//! | Test how your code handles a lost lease | [`sim`] |
//! | Add a store of your own | [`backend`] |
//! | Events, `tracing` and metrics | [`Observer`] |
//!
//! # Stores and features
//!
//! The URL scheme selects the store. All Cargo features are additive. The in-memory store (`memory:`),
//! [`blocking`] and [`sim`] are always available.
//!
//! | Feature | Adds | URL schemes |
//! |---|---|---|
//! | `sqlite` (default) | SQLite, for the processes of one host | `sqlite:` |
//! | `redis` | Redis, Valkey and Tair | `redis:`, `valkey:`, `tair:`, `redis+unix:` |
//! | | Redis Sentinel and Redis Cluster | `redis+sentinel:`, `redis+cluster:` |
//! | | Redlock, a quorum of independent Redis servers | `redlock+redis:` |
//! | `etcd` | etcd | `etcd:` |
//! | `zookeeper` | ZooKeeper | `zookeeper:` |
//! | `postgres` | PostgreSQL | `postgres:` |
//! | `mysql` | MySQL and MariaDB | `mysql:`, `mariadb:` |
//! | `kubernetes` | Kubernetes Leases; `kubernetes-base` beside your own `k8s-openapi` | `kubernetes:` |
//! | `mongodb` | MongoDB; `mongodb-base` beside your own `mongodb` crate | `mongodb:`, `mongodb+srv:` |
//! | `metrics` | `Metrics`, an [`Observer`] that reports to the `metrics` crate | |
//!
//! `docs/stores/README.md` in the repository compares the stores, and links to the URL and TLS options of
//! each.
//!
//! # Executors
//!
//! Each client runs its I/O, timers, renewals and releases on its own background thread. The futures of this
//! crate do not depend on a runtime, so they work on tokio, on smol or under a plain `block_on`. Leases are
//! renewed even while the program blocks all of its own threads.
//!
//! # Guarantees
//!
//! A lock has at most one *unexpired* exclusive lease. Each holder measures expiry with its machine's boot
//! clock and subtracts one percent of the TTL for clock drift. `docs/guarantees.md` lists the exceptions for
//! each store.
//!
//! No lock can stop a process that was suspended past its expiry from sending one more write. Send
//! [`Lease::token`] with every write, and have the receiver reject tokens lower than the highest it has seen.
//!
//! # Pauses
//!
//! `leasehold pause NAME` stops a [`Job`]. Plain locks and idempotent calls read no pause, so that they stay fast.
#![cfg_attr(docsrs, feature(doc_cfg))]
#![deny(unsafe_code)]

// Layers, from top to bottom. A module imports only from those below it.

pub mod backend;

#[doc(hidden)]
pub mod bindings;

pub mod blocking;

pub mod sim;

mod doctor;

pub mod db;

#[doc(hidden)]
pub mod jobs;

mod primitives;

#[doc(hidden)]
pub mod markers;

mod lease;

mod client;

mod engine;

mod retention;

mod store;

mod telemetry;

#[doc(hidden)]
pub mod history;

pub mod config;

mod mistakes;
mod namespace;

mod sys;

pub use client::Leasehold;
pub use client::builder::Builder;
#[doc(hidden)]
pub use client::ledger::AsyncLedger;
pub use client::prune::Pruned;
pub use config::period::{Period, Zone};
pub use doctor::Baseline;
pub use engine::state::status::LeaseState;
pub use jobs::idempotent::Idempotent;
pub use jobs::job::handle::{Job, JobOutcome};
pub use jobs::job::stop::StopHandle;
pub use jobs::outcome::{Remembered, Skip};
pub use jobs::run::job_run::JobRun;
pub use lease::Lease;
pub use lease::set::LeaseSet;
pub use lease::ticket::LeaseTicket;
pub use lease::transfer::HandOver;
#[doc(hidden)]
pub use leasehold_core::store_support::shell;
// What only a store's implementation needs is documented in `backend`.
#[doc(hidden)]
pub use leasehold_core::{
    Backoff, Doctor, Ledger, Marker, MarkerKind, MarkerOutcome, Record, RecordId, RecordKind, Store, fault,
};
pub use leasehold_core::{
    BootTime, Busy, Capabilities, Check, Clock, Code, ConfigError, Cooldown, Effect, Entry, Error,
    ErrorDetail, Expiry, Fencing, Health, Holder, LockMode, LockModeSupport, LockName, Lost, LostReason,
    MemoryStore, NameError, Note, NoteError, Op, Owner, Queueing, Reach, Result, Scheme, Secret, Snapshot,
    StopDeadlines, StoreError, StoreErrorKind, StoreUrl, Token, TokenSource, Unsupported, UrlError, Wake,
};
pub use primitives::election::leader_watch::LeaderWatch;
pub use primitives::election::term::Term;
pub use primitives::election::{AfterTerm, Election};
pub use primitives::fallback::{FailOpenLock, FailOpenRun, FallbackLease, FallbackLock, Held};
pub use primitives::multi::LockAll;
pub use primitives::mutex::Lock;
pub use primitives::pair::{LeasePair, LockPair};
pub use primitives::reentrant::Scope;
pub use primitives::run::Outcome;
pub use primitives::rwlock::RwLock;
pub use store::open::{Setup, setup, store_identity};
pub use telemetry::event::{DeadlockedWaiter, Event, Observer};
#[cfg(feature = "metrics")]
pub use telemetry::metrics::Metrics;

/// Runs an async doctest.
#[doc(hidden)]
#[expect(clippy::expect_used, reason = "a failing example must fail its doctest")]
pub fn doc_test(example: impl Future<Output = Result<()>>) {
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    runtime.block_on(example).expect("the example works");
}
