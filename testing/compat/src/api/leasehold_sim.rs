//! `leasehold::sim`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::fmt::{Debug, Display};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::time::Duration;

use leasehold::{Builder, Lease, Leasehold};
use leasehold::sim::{Mishap, OnHost, Sim, Wire};
use leasehold_core::{Clock, Doubt, Op, Store};

fn mishap_variants(this: &Mishap) {
    match this {
        Mishap::Refused => {}
        Mishap::ReplyLost => {}
        Mishap::Late(f0) => { let _: &Duration = f0; }
        Mishap::Silent => {}
        _ => {}
    }
}
implements!(Mishap: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq);

const _: Option<&dyn OnHost> = None;
struct MinimalOnHost;
impl OnHost for MinimalOnHost {
    fn owner_id(&self) -> String { unreachable!() }
}

fn sim_sleep(this: &Sim, time: Duration) -> impl Future<Output = ()> + Send { Sim::sleep(this, time) }
fn sim_advance(this: &Sim, time: Duration) -> impl Future<Output = ()> + Send { Sim::advance(this, time) }
fn sim_until<T>(this: &Sim, future: impl Future<Output = T>) -> impl Future<Output = T> { Sim::until::<T>(this, future) }
fn sim_until_is_send<T: Send + Sync>(this: &Sim, future: impl Future<Output = T> + Send + Sync) -> impl Future<Output = T> + Send { Sim::until::<T>(this, future) }
fn sim_new() -> Sim { Sim::new() }
fn sim_client(this: &Sim) -> Leasehold { Sim::client(this) }
fn sim_host(this: &Sim, name: &str) -> Leasehold { Sim::host(this, name) }
fn sim_host_with(this: &Sim, name: &str, options: impl FnOnce(Builder) -> Builder) -> Leasehold { Sim::host_with(this, name, options) }
fn sim_clock(this: &Sim) -> &Clock { Sim::clock(this) }
fn sim_cut_off(this: &Sim, host: &impl OnHost) { Sim::cut_off(this, host) }
fn sim_pause_renewals(this: &Sim, host: &impl OnHost) { Sim::pause_renewals(this, host) }
fn sim_freeze(this: &Sim, host: &impl OnHost) { Sim::freeze(this, host) }
fn sim_lose_replies(this: &Sim, host: &impl OnHost, times: u32) { Sim::lose_replies(this, host, times) }
fn sim_wire(this: &Sim, host: &impl OnHost) -> Arc<Wire> { Sim::wire(this, host) }
fn sim_delay(this: &Sim, each: Duration) { Sim::delay(this, each) }
fn sim_mend(this: &Sim, host: &impl OnHost) -> impl Future<Output = ()> { Sim::mend(this, host) }
fn sim_mend_is_send(this: &Sim, host: &(impl OnHost + Send + Sync)) -> impl Future<Output = ()> + Send { Sim::mend(this, host) }
fn sim_expire(this: &Sim, lease: &Lease) -> impl Future<Output = ()> + Send { Sim::expire(this, lease) }
fn sim_break_lease(this: &Sim, lease: &Lease) -> impl Future<Output = ()> + Send { Sim::break_lease(this, lease) }
fn sim_fail_over(this: &Sim) -> impl Future<Output = ()> + Send { Sim::fail_over(this) }
fn sim_fail_over_losing(this: &Sim, lost: Duration) -> impl Future<Output = ()> + Send { Sim::fail_over_losing(this, lost) }
implements!(Sim: Send + Sync + Unpin + Clone + Default + Debug);

fn wire_around(store: Arc<dyn Store>) -> Wire { Wire::around(store) }
fn wire_next(this: &Wire, op: Op, mishap: Mishap, times: u32) { Wire::next(this, op, mishap, times) }
fn wire_always(this: &Wire, op: Op, mishap: Mishap) { Wire::always(this, op, mishap) }
fn wire_lose_replies(this: &Wire, times: u32) { Wire::lose_replies(this, times) }
fn wire_cut(this: &Wire) { Wire::cut(this) }
fn wire_delay(this: &Wire, each: Duration) { Wire::delay(this, each) }
fn wire_mend(this: &Wire) { Wire::mend(this) }
fn wire_doubts(this: &Wire, doubt: Doubt) { Wire::doubts(this, doubt) }
fn wire_asked(this: &Wire, op: Op) -> usize { Wire::asked(this, op) }
fn wire_store(this: &Wire) -> &Arc<dyn Store> { Wire::store(this) }
implements!(Wire: Send + Sync + Unpin + Display + Debug + Store);
