//! `leasehold_mysql`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::fmt::Debug;

use leasehold_mysql::{MySql, MySqlStore};
use leasehold_sql::{Database, SqlStore};

implements!(MySql: Send + Sync + Unpin + Debug + Clone + Database);

same_type!(MySqlStore, SqlStore<MySql>);
