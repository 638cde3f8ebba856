//! `leasehold_sqlite`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::fmt::{Debug, Display};
use std::path::Path;

use leasehold_core::{Clock, Doctor, Ledger, Store, StoreUrl};
use leasehold_sqlite::SqliteStore;

fn sqlite_store_open(url: &StoreUrl) -> leasehold_core::Result<SqliteStore> { SqliteStore::open(url) }
fn sqlite_store_open_with(url: &StoreUrl, clock: Clock) -> leasehold_core::Result<SqliteStore> { SqliteStore::open_with(url, clock) }
fn sqlite_store_created(this: &SqliteStore) -> bool { SqliteStore::created(this) }
fn sqlite_store_path(this: &SqliteStore) -> &Path { SqliteStore::path(this) }
fn sqlite_store_detached(this: &SqliteStore) -> SqliteStore { SqliteStore::detached(this) }
implements!(SqliteStore: Send + Sync + Unpin + Doctor + Ledger + Clone + Store + Display + Debug);
