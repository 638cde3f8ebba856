//! Leasehold store for Redis, Valkey and Tair, compatible with existing Redis locks in any language.
//!
//! This crate is internal to Leasehold, and has no stable API. Use the feature `redis` of the `leasehold` crate.
//!
//! ```no_run
//! use leasehold_redis::RedisStore;
//!
//! let store = RedisStore::open(&"redis://redis-1:6379/0".parse()?)?;
//! let found = RedisStore::open(&"redis+sentinel://s1,s2,s3/main?min_replicas=2".parse()?)?;
//! # Ok::<(), leasehold_core::Error>(())
//! ```
//!
//! # Guarantees
//!
//! - **Interoperable locks.** An exclusive lease is the plain key `lock:NAME`, written with `SET NX`
//!   semantics and a TTL, as in redis-py, redlock, redsync and most hand-written locks. These clients and
//!   Leasehold exclude each other. Shared leases, permits and cooldowns also occupy that key. A third-party
//!   value is never modified, whatever its TTL.
//! - **Redisson's locks.** With `layout=redisson` or `layout=redisson-fenced`, a lock is instead the hash of
//!   Redisson's `RLock`. Such locks are exclusive and have no queue; see docs/stores/redisson.md.
//! - **One script per operation**: up to 64 acquires (with fencing token, owner and note), as many releases, or
//!   up to 100 renewals. Renewals and releases need no extra memory, so they work on a server that has reached
//!   `maxmemory`.
//! - **Tokens increase** across a flush, a restart without data and a failover to a stale replica. The
//!   exception is a server whose clock is behind by more than the time since the last grant, when no running
//!   client has seen the last token.
//! - **Waiters are notified.** A release wakes only the waiters that can now be admitted. A handoff costs two
//!   scripts and one notification, regardless of the number of waiters.
//! - **Every request has a timeout** and is never resent implicitly. A silent connection is replaced, and
//!   each kind of server error has its own message.
//! - Passwords are never printed. docs/stores/redis.md lists the minimum permissions.
//!
//! # Limitations
//!
//! - **Replication is asynchronous.** A master can fail before any replica has received a lease, and the lock
//!   can then have two holders. `min_replicas=n` makes this less likely. The protected resource must check
//!   the token.
//! - A server without persistence loses all leases when it restarts. Holders find out when their connection
//!   closes, which is too late to exclude the next holder, unless that was already waiting. If every client
//!   sets `restart_delay=` to the longest TTL in use, nothing is granted until the old leases have expired.
//! - Leases expire by the server's wall clock. A forward step ends them early. After a backward step, a
//!   Leasehold lease is shortened again on the next claim for its lock.
//! - Replicas are rejected. With Sentinel (`redis+sentinel://s1,s2,s3/main`), the client discovers the master
//!   and drops its connection to the old one as soon as a sentinel reports a failover; see
//!   docs/stores/redis.md. [`Quorum`] combines several independent servers instead (Redlock).
//! - In a cluster, locks in a migrating slot cannot be acquired or released, and names in different slots
//!   cannot be claimed atomically. docs/stores/redis.md lists the other differences.
//! - Third-party holders send no notification on release, so the first waiter polls every 0.1 s or less. With
//!   keyspace events enabled (`notify-keyspace-events Kgx`), it notices immediately.
//! - A lock with thousands of concurrent holders is slow, because each claim reads them all. Listing scans
//!   all keys.
//! - Renewals of a plain lease are not counted, because they only extend the key's TTL.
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
mod redlock;
mod schema;
mod state;
mod store;
mod sys;
mod watch;

pub use config::implied_prefix;
pub use config::store_identity;
pub use conn::dial::{Dial, Transport};
pub use redlock::{Quorum, QuorumBuilder, RedisNodes};
pub use store::RedisStore;
