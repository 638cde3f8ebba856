//! Leasehold's SQLite store: locks for the processes of one host, with no server. It runs on Linux, macOS and
//! Windows.
//!
//! This crate is internal to Leasehold, and has no stable API. Use the feature `sqlite` of the `leasehold` crate.
//!
//! ```no_run
//! use leasehold_sqlite::SqliteStore;
//!
//! let store = SqliteStore::open(&"sqlite:/var/lib/app/locks.db".parse()?)?;
//! # Ok::<(), leasehold_core::Error>(())
//! ```
//!
//! # Guarantees
//!
//! - **Mutual exclusion** holds among all processes on one kernel that use the same file, in any container or
//!   time namespace. Expiry uses the boot clock, so wall-clock steps do not affect it.
//! - **A dead holder's lease is freed immediately.** Each client keeps a file next to the database open and
//!   locked. Linux notifies waiters when it closes; elsewhere they check every 25 ms. A frozen holder keeps
//!   its lease until the TTL expires.
//! - **Tokens increase**, even across a power cut after which the clock went back. No token is issued above a
//!   high-water mark that has been synced to disk. Tokens can fall only if the file is deleted or restored
//!   while the clock is behind.
//! - **Markers and cooldowns** are synced to disk before the call returns, and survive a reboot. Leases do
//!   not.
//! - **Waiters are notified** through a socket rather than by polling. On Windows, and on macOS with a path
//!   of more than 77 bytes, they poll every 50 ms, or up to every 250 ms on an overloaded machine.
//! - **The program may open the files itself**, even with another copy of SQLite. On Unix the store uses open
//!   file description locks, which closing another descriptor does not drop.
//! - **Two versions that use one file** are either compatible, or the older one refuses the file. Two schemas
//!   never coexist.
//!
//! # Limitations
//!
//! - It does not lock across hosts. Network and shared file systems are refused if their type identifies
//!   them. A disk that two kernels share in some other way is detected by the boot id, but too late for the
//!   first lease.
//! - It cannot protect the file from its owner. If the file, its `-wal` or its `-shm` is removed or replaced
//!   while locks are held, each holder notices within a second. Until then a lock can have two holders, which
//!   the fencing token tells apart.
//! - A process that is frozen in the middle of a write (normally well under a millisecond) blocks all other
//!   writers until it resumes or dies. They get an error saying that another process keeps writing, and
//!   retry.
//! - To restore a backup, stop all clients, remove the `-wal` and `-shm`, and put the file in place. A WAL
//!   from another copy corrupts the file, which is then refused, not repaired.
//! - A forked child that keeps the liveness descriptor open keeps the holder alive. The lease then ends when
//!   the TTL expires or the last of these processes exits.
//! - A lock with very many waiters is slow, because each claim reads the whole queue.
//!
//! # Files and permissions
//!
//! | file | contents | mode |
//! |---|---|---|
//! | `FILE` | the database | 0600, with `?group=` 0660 |
//! | `FILE-wal`, `FILE-shm` | SQLite's write-ahead log and shared memory | the same |
//! | `FILE-run/` | a liveness file and a socket per client; space reserved for a full disk | 0700, with `?group=` 0770 |
//!
//! A client needs write access to these files and to the directory that contains them. Any user with that
//! access can break any lock. A database file that is world-writable or is a symbolic link is refused.
//!
//! On Windows the files inherit the access list of their directory, which is not checked, and `?group=` is
//! refused.
#![cfg_attr(docsrs, feature(doc_cfg))]
#![deny(unsafe_code)]

mod config;
mod conn;
mod doctor;
mod error;
mod ledger;
mod ops;
mod schema;
mod state;
mod store;
mod sys;
mod watch;

pub use config::store_identity;
pub use state::fork::ForkPause;
pub use store::SqliteStore;
