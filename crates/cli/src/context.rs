//! What every subcommand needs: global flags, settings and a connection to the store.

pub(crate) mod all_stores;
pub(crate) mod connect;
pub(crate) mod crontab;
pub(crate) mod followed;
pub(crate) mod global;
pub(crate) mod leases;
pub(crate) mod missing_file;
pub(crate) mod multi_store;
pub(crate) mod namespace;
pub(crate) mod observer;
pub(crate) mod settings;
pub(crate) mod similar_job;
pub(crate) mod store_activity;
pub(crate) mod value_parsers;
