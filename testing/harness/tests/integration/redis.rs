//! Tests that apply only to Redis: one server, Sentinel or Cluster.

mod cancelled;
mod cluster_servers;
mod interop_release;
mod restart;
mod sentinel;
mod waiting;
