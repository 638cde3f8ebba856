//! Every resource rejects a stale token, including with two concurrent transactions in either order.

mod http;
mod innodb;
mod postgres;
mod redis;
mod sqlite;
