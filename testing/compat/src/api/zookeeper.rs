//! `leasehold_zookeeper`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::fmt::{Debug, Display};

use leasehold_core::{Clock, Doctor, Ledger, Store, StoreUrl};
use leasehold_zookeeper::ZooKeeperStore;

fn zoo_keeper_store_open(url: &StoreUrl) -> leasehold_core::Result<ZooKeeperStore> { ZooKeeperStore::open(url) }
fn zoo_keeper_store_open_with(url: &StoreUrl, clock: Clock) -> leasehold_core::Result<ZooKeeperStore> { ZooKeeperStore::open_with(url, clock) }
implements!(ZooKeeperStore: Send + Sync + Unpin + Doctor + Ledger + Clone + Store + Display + Debug);
