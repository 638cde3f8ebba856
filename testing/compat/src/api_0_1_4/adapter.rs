//! `leasehold_adapter`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::fmt::Display;
use std::marker::PhantomData;
use std::time::Duration;

use leasehold_adapter::{Backend, Connection, Failure, Profile};

fn backend_failover_ttl<S: Backend>(this: &S) -> Option<Duration> { Backend::failover_ttl(this) }
fn backend_timeout_cause<S: Backend>(this: &S) -> Option<Failure> { Backend::timeout_cause(this) }
struct FullBackend<C>(PhantomData<C>);
impl<C> Display for FullBackend<C> { fn fmt(&self, _: &mut std::fmt::Formatter<'_>) -> std::fmt::Result { unreachable!() } }
#[async_trait::async_trait]
impl<C: Connection> Backend for FullBackend<C> {
    type Connection = C;
    fn profile(&self) -> Profile { unreachable!() }
    async fn connect(&self) -> leasehold_adapter::Result<Self::Connection> { unreachable!() }
    fn failover_ttl(&self) -> Option<Duration> { unreachable!() }
    fn timeout_cause(&self) -> Option<Failure> { unreachable!() }
}
