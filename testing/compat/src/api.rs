//! Pins generated from the rustdoc JSON of commit 45515a8, one line per item.

mod cli;
mod conformance;
mod core_a_l;
mod core_m_s;
mod core_t_z;
mod etcd;
mod fence;
#[cfg(feature = "http")]
mod fence_http;
mod leasehold_a_n;
mod leasehold_blocking;
mod leasehold_config;
mod leasehold_o_z;
mod leasehold_sim;
mod mysql;
mod postgres;
mod redis;
mod reexports;
mod sql;
mod sqlite;
mod witness;
mod zookeeper;
