//! `leasehold_fence::http`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::panic::{RefUnwindSafe, UnwindSafe};

use leasehold_core::{LockName, Token};
use leasehold_fence::http::{
    BadHeaders, FenceLayer, FenceService, Keeper, KeeperError, LEASE_NAME, LEASE_TOKEN, LeaseHeaders,
    MemoryKeeper,
};

implements!(BadHeaders: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Display + std::error::Error);

fn fence_layer_new<K: Keeper>(keeper: K) -> FenceLayer<K> { FenceLayer::<K>::new(keeper) }
fn fence_layer_required<K: Keeper>(this: FenceLayer<K>) -> FenceLayer<K> { FenceLayer::<K>::required(this) }
implements!(FenceLayer<u8>: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone);
implements!(FenceLayer: Default);

implements!(FenceService<u8, u8>: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone);

fn keeper_supertraits<T: Keeper>(value: T) -> impl Send + Sync + 'static { value }
struct MinimalKeeper;
impl Keeper for MinimalKeeper {
    fn show(&self, _: &LockName, _: Token) -> impl Future<Output = Result<Token, KeeperError>> + Send { async { unreachable!() } }
}

same_type!(KeeperError, Box<dyn std::error::Error + Send + Sync>);

const _: http::HeaderName = LEASE_NAME;

const _: http::HeaderName = LEASE_TOKEN;

const fn lease_headers_new(name: LockName, token: Token) -> LeaseHeaders { LeaseHeaders::new(name, token) }
const fn lease_headers_name(this: &LeaseHeaders) -> &LockName { LeaseHeaders::name(this) }
const fn lease_headers_token(this: &LeaseHeaders) -> Token { LeaseHeaders::token(this) }
fn lease_headers_add_to(this: &LeaseHeaders, headers: &mut http::HeaderMap) { LeaseHeaders::add_to(this, headers) }
fn lease_headers_read(headers: &http::HeaderMap) -> Result<Option<LeaseHeaders>, BadHeaders> { LeaseHeaders::read(headers) }
implements!(LeaseHeaders: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq + Hash);

fn memory_keeper_new(locks: usize) -> MemoryKeeper { MemoryKeeper::new(locks) }
implements!(MemoryKeeper: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Default + Keeper);
