//! `leasehold_postgres`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::fmt::Debug;

use leasehold_core::{Error, LockName, StoreUrl};
use leasehold_postgres::{Postgres, PostgresStore};
use leasehold_postgres::advisory::{LOCK, SessionLock, TRY_LOCK};
use leasehold_sql::{Database, SqlStore};

const _: &str = LOCK;

implements!(Postgres: Send + Sync + Unpin + Database + Debug);

same_type!(PostgresStore, SqlStore<Postgres>);

fn session_lock_lock(url: &StoreUrl, name: &LockName) -> impl Future<Output = leasehold_core::Result<SessionLock>> + Send { SessionLock::lock(url, name) }
fn session_lock_try_lock(url: &StoreUrl, name: &LockName) -> impl Future<Output = leasehold_core::Result<Option<SessionLock>>> + Send { SessionLock::try_lock(url, name) }
fn session_lock_lost(this: &SessionLock) -> impl Future<Output = Error> + Send { SessionLock::lost(this) }
fn session_lock_release(this: SessionLock) -> impl Future<Output = leasehold_core::Result<()>> + Send { SessionLock::release(this) }
implements!(SessionLock: Send + Sync + Unpin + Debug);

const _: &str = TRY_LOCK;
