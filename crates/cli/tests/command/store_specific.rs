//! Behaviour that depends on the store: SQLite, PostgreSQL, MySQL, etcd and ZooKeeper.

mod cooldowns;
mod holders;
mod ledger;
mod logins;
mod shared_server;
mod sql;
mod vendor_tls;
