//! `leasehold_redis`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::fmt::{Debug, Display};
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{Clock, Doctor, Ledger, Store, StoreUrl};
use leasehold_redis::{Dial, RedisNodes, RedisStore, Wire};

const _: Option<&dyn Dial> = None;
fn dial_supertraits<T: Dial>(value: T) -> impl Send + Sync { value }
struct MinimalDial;
#[async_trait::async_trait]
impl Dial for MinimalDial {
    async fn dial(&self, _: &str, _: u16) -> std::io::Result<Box<dyn Wire>> { unreachable!() }
}

fn redis_nodes_literal(stores: Vec<RedisStore>, node_timeout: Duration, longest_ttl: Duration, label: String) -> RedisNodes { RedisNodes { stores, node_timeout, longest_ttl, label } }
fn redis_nodes_open_with(url: &StoreUrl, clock: &Clock) -> leasehold_core::Result<RedisNodes> { RedisNodes::open_with(url, clock) }
implements!(RedisNodes: Send + Sync + Unpin + Debug);

fn redis_store_open(url: &StoreUrl) -> leasehold_core::Result<RedisStore> { RedisStore::open(url) }
fn redis_store_open_with(url: &StoreUrl, clock: Clock) -> leasehold_core::Result<RedisStore> { RedisStore::open_with(url, clock) }
fn redis_store_open_through(url: &StoreUrl, clock: Clock, dial: Arc<dyn Dial>) -> leasehold_core::Result<RedisStore> { RedisStore::open_through(url, clock, dial) }
implements!(RedisStore: Send + Sync + Unpin + Doctor + Ledger + Clone + Store + Display + Debug);

const _: Option<&dyn Wire> = None;
fn wire_supertraits<T: Wire>(value: T) -> impl tokio::io::AsyncRead + tokio::io::AsyncWrite + Send + Unpin { value }
