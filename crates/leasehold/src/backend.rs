//! Everything needed to implement [`Store`] for another server, or to wrap an existing store.
//!
//! [`Store`] documents the contract, and the `leasehold-conformance` crate tests it. Pass the store to
//! [`Builder::store`](crate::Builder::store). [`Queue`] is the admission logic without I/O, for a server that can
//! update a lock's state in a transaction.
//!
//! A wrapper must forward [`Store::doubt`] although it has a default. Otherwise its holders learn of a failover only
//! at their next renewal.
//!
//! ```
//! use std::{fmt, sync::Arc};
//!
//! use leasehold::backend::*;
//! use leasehold::{Leasehold, MemoryStore, Result};
//!
//! /// Prints every claim.
//! #[derive(Debug)]
//! struct Verbose(MemoryStore);
//!
//! impl fmt::Display for Verbose {
//!     fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result { self.0.fmt(f) }
//! }
//!
//! #[async_trait]
//! impl Store for Verbose {
//!     async fn claim(&self, claim: &Claim) -> Result<ClaimStatus> {
//!         println!("claiming {}", claim.name);
//!         self.0.claim(claim).await
//!     }
//!     fn capabilities(&self) -> Capabilities { self.0.capabilities() }
//!     async fn claim_all(&self, claims: &[Claim]) -> Result<BatchResult> { self.0.claim_all(claims).await }
//!     async fn changed(&self, name: &LockName, since: &Cursor) -> Result<()> { self.0.changed(name, since).await }
//!     async fn renew(&self, batch: &[Renew]) -> Vec<Result<Renewal>> { self.0.renew(batch).await }
//!     async fn release(&self, name: &LockName, id: ClaimId, mode: ReleaseMode) -> Result<Release> {
//!         self.0.release(name, id, mode).await
//!     }
//!     async fn inspect(&self, name: &LockName) -> Result<Snapshot> { self.0.inspect(name).await }
//!     async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Vec<LockName>> {
//!         self.0.list(prefix, after).await
//!     }
//!     async fn anchor(&self) -> Result<Option<LivenessHandle>> { self.0.anchor().await }
//!     fn ledger(&self) -> Option<&dyn Ledger> { self.0.ledger() }
//!     async fn doubt(&self) -> SuspectedLoss { self.0.doubt().await }
//!     async fn close(&self) -> Result<()> { self.0.close().await }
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
    BatchResult, Capabilities, Check, Claim, ClaimId, ClaimStatus, Cooldown, Cursor, Direct, DirectReply,
    Doctor, Entry, Expiry, Fencing, Grant, Ledger, LivenessHandle, LockDelay, LockMode, LockModeSupport,
    LockName, Moment, OnResult, Owner, Queue, QueuePolicy, Queueing, Reach, Release, ReleaseMode, Renew,
    Renewal, SHORT_GRANT, ServerTime, Snapshot, State, Store, SuspectedLoss, Sweeper, Swept, TOMBSTONE_TTL,
    Tenure, Token, TokenSource, Verdict, WAITER_TTL, Wake, admit,
};
