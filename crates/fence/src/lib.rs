//! Checks fencing tokens at the protected resource, to reject writes from stale lock holders.
//!
//! No lock can stop a holder that pauses in the middle of a write and resumes after its lease has expired.
//! The resource that it writes to can. Each lease has a [`Token`](leasehold_core::Token), which increases
//! with every grant of the lock. The resource stores the highest token that it has seen and rejects lower
//! ones. That stored token is the *fence*.
//!
//! | Resource | Use |
//! |---|---|
//! | PostgreSQL | [`postgres::SHOW_TOKEN`], in your own transaction |
//! | MySQL, MariaDB | [`mysql::SHOW_TOKEN`] and [`mysql::HIGHEST_TOKEN`], in your own transaction |
//! | SQLite | [`sqlite::SHOW_TOKEN`], in your own transaction |
//! | Redis, Valkey | [`redis::SCRIPT`], which runs one command |
//! | An HTTP service | [`http::FenceLayer`], with headers that any client can send |
//!
//! If the lock is stored in the same database as the data, [`postgres::KEEP_LEASE`] and [`mysql::KEEP_LEASE`]
//! give a stronger guarantee: the lock is not granted to another client until the transaction ends.
//!
//! This crate does not connect to a database. It provides statements to run on your own connection. In other
//! languages, get the table from `leasehold init --print fence.sql` and copy the statements from here.
//!
//! # Three rules
//!
//! 1. **Check the token before you read the data that your write depends on**, not only before you write.
//!    Until the fence has seen your token, the previous holder can still write, and you would overwrite that
//!    change based on an outdated read.
//! 2. **Read and write in the same transaction as the check**, or check in each transaction. The second check
//!    then rejects a holder that paused between the two.
//! 3. **Use one lock per resource.** All writers of the data must present tokens of the same lock. Tokens of
//!    different locks are not comparable.
//!
//! # Limitations
//!
//! - A fence stops stale holders and is not access control. It does not stop a client that skips the check or
//!   invents a token.
//! - It cannot distinguish two tasks that write under the same lease, because they have the same token.
//! - It cannot undo a stale holder's other side effects, such as a sent email.
//! - Rows are never removed automatically. You can delete the row of a lock that is no longer used, but only
//!   once no stale holder can still write, because its token would be accepted again.
//! - Before moving to a store with lower tokens, such as from Redis to etcd, stop all writers and clear the
//!   fences.
//!
//! # Features
//!
//! | Feature | Adds |
//! |---|---|
//! | `http` | [`http`]: lease headers, and a tower layer that checks them |
#![cfg_attr(docsrs, feature(doc_cfg))]
#![forbid(unsafe_code)]

#[cfg(any(test, fuzzing))]
#[doc(hidden)]
pub mod fuzz;
#[cfg(feature = "http")]
pub mod http;
pub mod mysql;
pub mod postgres;
pub mod redis;
pub mod sqlite;
#[doc(hidden)]
pub mod work;
