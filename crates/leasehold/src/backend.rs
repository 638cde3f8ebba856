//! Everything needed to implement [`Store`] for another server, or to wrap an existing store.
//!
//! [`Store`] documents the contract, and the `leasehold-conformance` crate tests it. Pass the store to
//! [`Builder::store`](crate::Builder::store). [`Queue`] is the admission logic without I/O, for a server that can
//! update a lock's state in a transaction.
//!
//! To wrap a store, implement [`wrapper::Wrapper`], which forwards whatever you do not replace.
//!
//! ```
//! use std::{fmt, sync::Arc};
//!
//! use leasehold::backend::*;
//! use leasehold::{Leasehold, MemoryStore, Op, Result};
//!
//! /// Prints every request.
//! #[derive(Debug)]
//! struct Verbose(MemoryStore);
//!
//! impl fmt::Display for Verbose {
//!     fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result { self.0.fmt(f) }
//! }
//!
//! #[async_trait]
//! impl wrapper::Wrapper for Verbose {
//!     fn inner(&self) -> &dyn Store { &self.0 }
//!
//!     async fn around<T: Send>(
//!         &self, op: Op, name: Option<&LockName>, request: impl Future<Output = Result<T>> + Send,
//!     ) -> Result<T> {
//!         println!("{op:?} {name:?}");
//!         request.await
//!     }
//! }
//!
//! # leasehold::doc_test(async {
//! let client = Leasehold::builder().store(Arc::new(Verbose(MemoryStore::new())));
//! let lease = client.lock("order:17").acquire().await?;
//! assert!(lease.check().is_ok());
//! # Ok(()) });
//! ```

pub use async_trait::async_trait;
pub use leasehold_core::{
    Backoff, BatchResult, Capabilities, Check, Claim, ClaimId, ClaimKind, ClaimStatus, Combined, Cooldown,
    Cursor, Direct, Doctor, Entry, Expiry, Fencing, Grant, Ledger, LivenessHandle, LockDelay, LockMode,
    LockModeSupport, LockName, Marker, MarkerKind, MarkerOutcome, MarkerTransactions, Moment, OnResult,
    Owner, Queue, QueuePolicy, Queueing, Reach, Record, RecordId, RecordKind, Release, ReleaseMode, Removal,
    Renew, Renewal, SHORT_GRANT, ServerTime, Snapshot, State, Store, SuspectedLoss, Sweeper, Swept,
    TOMBSTONE_TTL, Tenure, Token, TokenSource, UnlessMarked, Verdict, WAITER_TTL, Wake, admit, wrapper,
};

pub use crate::client::ledger::AsyncLedger;
