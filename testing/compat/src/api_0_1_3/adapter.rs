//! `leasehold_adapter`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::time::Duration;

use leasehold_adapter::{Connection, Key, Page, Profile, Query, Read, Timing, Write, Written};
use leasehold_core::ServerTime;

fn connection_stamp<S: Connection>(version: &S::Version) -> Option<ServerTime> { S::stamp(version) }
#[derive(Debug)]
struct FullConnection;
#[async_trait::async_trait]
impl Connection for FullConnection {
    type Version = u8;
    async fn read(&self, _: &Key, _: bool) -> leasehold_adapter::Result<Read<Self::Version>> { unreachable!() }
    async fn write(&self, _: &Key, _: Option<&Self::Version>, _: &Write) -> leasehold_adapter::Result<Option<Written<Self::Version>>> { unreachable!() }
    async fn delete(&self, _: &Key, _: &Self::Version) -> leasehold_adapter::Result<bool> { unreachable!() }
    async fn list(&self, _: &Query) -> leasehold_adapter::Result<Page<Self::Version>> { unreachable!() }
    fn stamp(_: &Self::Version) -> Option<ServerTime> { unreachable!() }
}

fn profile_field_patience(this: &Profile) { let _: &Duration = &this.patience; }
fn profile_field_margin(this: &Profile) { let _: &Duration = &this.margin; }

fn query_field_newest_first(this: &Query) { let _: &bool = &this.newest_first; }
fn query_field_changes(this: &Query) { let _: &Option<tokio::sync::mpsc::Sender<String>> = &this.changes; }

fn timing_variants(this: &Timing) {
    match this {
        Timing::CoarseClock => {}
        _ => {}
    }
}
