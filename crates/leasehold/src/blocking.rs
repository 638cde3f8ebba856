//! The blocking API, for programs without an async executor.
//!
//! ```
//! # fn main() -> leasehold::Result<()> {
//! use std::time::Duration;
//! use leasehold::blocking::Leasehold;
//!
//! let client = Leasehold::memory(); // or Leasehold::connect("sqlite:/var/lib/app/locks.db")?
//! let shipped = client
//!     .lock("order:10017")
//!     .run_within(Duration::from_secs(5), |lease| format!("shipped under {}", lease.token()))?;
//! assert!(shipped.starts_with("shipped"));
//! client.close()
//! # }
//! ```
//!
//! # Differences from the async API
//!
//! - Each call blocks the calling thread. The client's background thread still does the I/O, and renews
//!   leases while the caller computes or sleeps.
//! - **Closures cannot be interrupted.** The async [`run`](crate::Lock::run) cancels its closure when the
//!   lease is lost, but the blocking [`run`](Lock::run) can only report the loss afterwards. Call
//!   [`check`](Lease::check) before each critical step, and send the [`token`](Lease::token) with each write.
//! - For the same reason, the closure of [`Election::lead`] must check its [`Term`] and return when the term
//!   ends.
//! - Long waits have variants with a timeout: [`Lease::lost_within`], [`Term::ends_within`],
//!   [`LeaderWatch::changed_within`] and [`HandOver::taken_within`]. [`Lease::is_lost`] does not wait.
//! - Calls cannot be cancelled. To bound an acquire, use [`acquire_within`](Lock::acquire_within).
//!
//! # Use in async programs
//!
//! These methods can be called on a runtime's thread, because the futures of this crate do not use the
//! runtime. Like any blocking call, they block that thread and the tasks scheduled on it.
//!
//! Clients, lock handles and leases convert [`From`] their async counterparts, and back with `into_async`.

mod builder;
mod client;
mod election;
mod fallback;
mod idempotent;
mod job;
mod leader_watch;
mod lease;
mod lease_set;
mod mirror;
mod multi;
mod mutex;
mod pair;
mod reentrant;
mod run;
mod rwlock;
mod term;
mod transfer;

use std::pin::pin;
use std::time::Duration;

use futures_util::future::{Either, select};

use crate::client::Client;
use crate::engine::state::caller;

pub use builder::Builder;
pub use client::Leasehold;
pub use election::Election;
pub use fallback::{FailOpenLock, FallbackLease, FallbackLock, Held};
pub use idempotent::Idempotent;
pub use job::{Job, JobRun};
pub use leader_watch::LeaderWatch;
pub use lease::Lease;
pub use lease_set::LeaseSet;
pub use multi::LockAll;
pub use mutex::Lock;
pub use pair::{LeasePair, LockPair};
pub use reentrant::Scope;
pub use rwlock::RwLock;
pub use term::Term;
pub use transfer::HandOver;

/// Blocks this thread until the future completes.
fn wait<T>(future: impl Future<Output = T>) -> T {
    // `pollster` tracks wake-ups separately from the thread's park token, so an enclosing runtime or a `park`
    // call in the program cannot consume one.
    pollster::block_on(caller::poll_as_thread(future))
}

/// Blocks on the future for up to `timeout` by the client's clock. On timeout, drops it and returns `None`.
fn wait_within<T>(client: &Client, timeout: Duration, future: impl Future<Output = T>) -> Option<T> {
    wait(async {
        match select(pin!(future), pin!(client.sleep(timeout))).await {
            Either::Left((value, _)) => Some(value),
            Either::Right(_) => None,
        }
    })
}
