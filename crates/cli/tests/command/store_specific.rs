//! Behaviour that depends on the store: SQLite, PostgreSQL, MySQL, etcd and ZooKeeper.
#![cfg_attr(xtask, tier(full))]

mod cooldowns;
mod holders;
mod job_list;
mod ledger;
mod logins;
mod shared_server;
mod sql;
mod vendor_tls;
