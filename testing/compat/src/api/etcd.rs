//! `leasehold_etcd`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::fmt::{Debug, Display};

use leasehold_core::{Clock, Doctor, Ledger, Store, StoreUrl};
use leasehold_etcd::EtcdStore;

fn etcd_store_open(url: &StoreUrl) -> leasehold_core::Result<EtcdStore> { EtcdStore::open(url) }
fn etcd_store_open_with(url: &StoreUrl, clock: Clock) -> leasehold_core::Result<EtcdStore> { EtcdStore::open_with(url, clock) }
implements!(EtcdStore: Send + Sync + Unpin + Doctor + Ledger + Clone + Store + Display + Debug);
