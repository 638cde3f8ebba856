//! PostgreSQL advisory locks, scoped to a transaction or a session, for when a lease is not needed.
//!
//! They are independent of the leases of [`PostgresStore`](crate::PostgresStore): **neither excludes the
//! other**. They have no TTL, no token and no readable queue, and they last as long as the server considers
//! the client connected.
//!
//! Names are hashed to the 64-bit keys that PostgreSQL uses. Two names that collide are one lock, which costs
//! time but not safety. A caller that takes both in separate sessions waits for itself. Within one session,
//! PostgreSQL grants both.
//!
//! # In your own transaction
//!
//! [`LOCK`] and [`TRY_LOCK`] suit short work that is a single transaction anyway. The lock always ends with
//! the transaction, and works behind any pooler. There are two pitfalls:
//!
//! - **`ROLLBACK TO` an earlier savepoint releases the lock**, and so does an error caught in PL/pgSQL. Take
//!   the lock before the first savepoint.
//! - Under `REPEATABLE READ` and `SERIALIZABLE`, the lock statement takes the snapshot before it waits, so
//!   the previous holder's writes are invisible. Use `READ COMMITTED`.
//!
//! ```no_run
//! # async fn rebuild(client: &mut tokio_postgres::Client) -> Result<(), tokio_postgres::Error> {
//! use leasehold_postgres::advisory;
//!
//! let transaction = client.transaction().await?;
//! transaction.execute(advisory::LOCK, &[&"rebuild:totals"]).await?;
//! transaction.execute("REFRESH MATERIALIZED VIEW totals", &[]).await?;
//! transaction.commit().await?;
//! # Ok(()) }
//! ```
//!
//! # For a session
//!
//! [`SessionLock`] uses a dedicated connection. It returns an error behind a pooler in transaction mode.

mod session;

pub use session::SessionLock;

/// Waits for the lock and holds it until the transaction ends. `$1` is the lock name.
pub const LOCK: &str = "SELECT pg_advisory_xact_lock(hashtextextended($1, 0))";

/// Takes the lock if it is free, until the transaction ends. Returns a `boolean`. `$1` is the lock name.
pub const TRY_LOCK: &str = "SELECT pg_try_advisory_xact_lock(hashtextextended($1, 0))";
