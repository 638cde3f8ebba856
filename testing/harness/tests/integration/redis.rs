//! Tests that apply only to Redis: one server, Sentinel or Cluster.

mod cancelled;
mod cluster_servers;
mod foreign_release;
mod identity;
mod sentinel;
mod waiting;
