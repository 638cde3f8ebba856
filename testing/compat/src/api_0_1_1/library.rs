//! `leasehold`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::os::fd::OwnedFd;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::str::FromStr;
use std::time::Duration;

use leasehold::config::{Config, LockSettings, OnPaused, Pattern, Setting, StoreChoice};
use leasehold::sim::{OnHost, Sim, Wire};
use leasehold::{
    Baseline, Builder, DeadlockedWaiter, Event, FailOpenLock, Lease, Leasehold, Lock, Period, Quorum, Zone,
};
use leasehold_core::{
    ConfigError, Error, Holder, Ledger, LockMode, LockName, LostReason, Op, Owner, Snapshot, Token,
};

fn builder_password_callback(this: Builder, callback: impl Fn() -> leasehold_core::Result<String, Box<dyn std::error::Error + Send + Sync>> + Send + Sync + 'static) -> Builder { Builder::password_callback(this, callback) }
fn builder_few_connections(this: Builder) -> Builder { Builder::few_connections(this) }
fn builder_on_local_set(this: Builder) -> Builder { Builder::on_local_set(this) }

fn event_variants(this: &Event) {
    match this {
        Event::Waiting { name, ahead } => { let _: &LockName = name; let _: &Option<u32> = ahead; }
        Event::Acquired { name, token, waited, remaining } => { let _: &LockName = name; let _: &Token = token; let _: &Duration = waited; let _: &Duration = remaining; }
        Event::Reshaped { name, token, share } => { let _: &LockName = name; let _: &Token = token; let _: &LockMode = share; }
        Event::NotAcquired { name, waited, error } => { let _: &LockName = name; let _: &Duration = waited; let _: &Error = error; }
        Event::Renewed { name, token, left, remaining } => { let _: &LockName = name; let _: &Token = token; let _: &Duration = left; let _: &Duration = remaining; }
        Event::RenewalFailed { name, token, error, silent, remaining } => { let _: &LockName = name; let _: &Token = token; let _: &Error = error; let _: &Duration = silent; let _: &Duration = remaining; }
        Event::Endangered { name, token, remaining } => { let _: &LockName = name; let _: &Token = token; let _: &Duration = remaining; }
        Event::Lost { name, token, reason } => { let _: &LockName = name; let _: &Token = token; let _: &LostReason = reason; }
        Event::Released { name, token, held, handed_on } => { let _: &LockName = name; let _: &Token = token; let _: &Duration = held; let _: &bool = handed_on; }
        Event::ReleaseFailed { name, error } => { let _: &LockName = name; let _: &Error = error; }
        Event::WaitsForItself { name, token, held } => { let _: &LockName = name; let _: &Token = token; let _: &Duration = held; }
        Event::Deadlock { circle } => { let _: &Vec<DeadlockedWaiter> = circle; }
        Event::WithoutStore { name, error, instead } => { let _: &LockName = name; let _: &Error = error; let _: &Option<String> = instead; }
        Event::OptionsIgnored { name, options } => { let _: &LockName = name; let _: &Vec<&'static str> = options; }
        Event::Asked { op, name, took, error } => { let _: &Op = op; let _: &Option<LockName> = name; let _: &Duration = took; let _: &Option<Error> = error; }
        _ => {}
    }
}

fn lease_set_deadline(this: &Lease, after: Option<Duration>) -> leasehold_core::Result<()> { Lease::set_deadline(this, after) }
fn lease_deadline(this: &Lease) -> Option<Duration> { Lease::deadline(this) }
fn lease_release_with_cooldown(this: Lease, duration: Duration, note: &str) -> impl Future<Output = leasehold_core::Result<()>> + Send { Lease::release_with_cooldown(this, duration, note) }

fn leasehold_baseline(this: &Leasehold, prefix: &str, concurrency: usize, duration: Duration) -> impl Future<Output = leasehold_core::Result<Option<Baseline>>> + Send { Leasehold::baseline(this, prefix, concurrency, duration) }
fn leasehold_break_lease_with_cooldown(this: &Leasehold, name: impl AsRef<str>, token: Token, cooldown: Duration, note: &str) -> impl Future<Output = leasehold_core::Result<Option<Holder>>> { Leasehold::break_lease_with_cooldown(this, name, token, cooldown, note) }
fn leasehold_break_lease_with_cooldown_is_send(this: &Leasehold, name: impl AsRef<str> + Send + Sync, token: Token, cooldown: Duration, note: &str) -> impl Future<Output = leasehold_core::Result<Option<Holder>>> + Send { Leasehold::break_lease_with_cooldown(this, name, token, cooldown, note) }
fn leasehold_end_cooldown(this: &Leasehold, name: impl AsRef<str>, by: &Owner) -> impl Future<Output = leasehold_core::Result<bool>> { Leasehold::end_cooldown(this, name, by) }
fn leasehold_end_cooldown_is_send(this: &Leasehold, name: impl AsRef<str> + Send + Sync, by: &Owner) -> impl Future<Output = leasehold_core::Result<bool>> + Send { Leasehold::end_cooldown(this, name, by) }
fn leasehold_inspect_many(this: &Leasehold, names: &[impl AsRef<str>]) -> impl Future<Output = leasehold_core::Result<Vec<leasehold_core::Result<Snapshot>>>> { Leasehold::inspect_many(this, names) }
fn leasehold_inspect_many_is_send(this: &Leasehold, names: &[impl AsRef<str> + Sync]) -> impl Future<Output = leasehold_core::Result<Vec<leasehold_core::Result<Snapshot>>>> + Send { Leasehold::inspect_many(this, names) }
fn leasehold_liveness_fd(this: &Leasehold) -> impl Future<Output = leasehold_core::Result<Option<OwnedFd>>> + Send { Leasehold::liveness_fd(this) }
fn leasehold_close_within(this: Leasehold, within: Duration) -> impl Future<Output = leasehold_core::Result<()>> + Send { Leasehold::close_within(this, within) }

fn lock_fail_open(this: Lock) -> FailOpenLock { Lock::fail_open(this) }

fn period_variants(this: &Period) {
    match this {
        Period::Hourly => {}
        Period::Daily => {}
        Period::Weekly => {}
        Period::Monthly => {}
        Period::Every(f0) => { let _: &Duration = f0; }
        Period::Text(f0) => { let _: &String = f0; }
        Period::Cron(f0) => { let _: &String = f0; }
        _ => {}
    }
}
fn period_default_zone(this: &Period) -> Zone { Period::default_zone(this) }

implements!(Quorum: Ledger);

fn zone_local() -> Zone { Zone::local() }

fn blocking_builder_password_callback(this: leasehold::blocking::Builder, callback: impl Fn() -> leasehold_core::Result<String, Box<dyn std::error::Error + Send + Sync>> + Send + Sync + 'static) -> leasehold::blocking::Builder { leasehold::blocking::Builder::password_callback(this, callback) }
fn blocking_builder_few_connections(this: leasehold::blocking::Builder) -> leasehold::blocking::Builder { leasehold::blocking::Builder::few_connections(this) }

fn blocking_lease_deadline(this: &leasehold::blocking::Lease) -> Option<Duration> { leasehold::blocking::Lease::deadline(this) }
fn blocking_lease_set_deadline(this: &leasehold::blocking::Lease, after: Option<Duration>) -> leasehold_core::Result<()> { leasehold::blocking::Lease::set_deadline(this, after) }
fn blocking_lease_release_with_cooldown(this: leasehold::blocking::Lease, duration: Duration, note: &str) -> leasehold_core::Result<()> { leasehold::blocking::Lease::release_with_cooldown(this, duration, note) }

fn blocking_leasehold_inspect_many(this: &leasehold::blocking::Leasehold, names: &[impl AsRef<str>]) -> leasehold_core::Result<Vec<leasehold_core::Result<Snapshot>>> { leasehold::blocking::Leasehold::inspect_many(this, names) }
fn blocking_leasehold_baseline(this: &leasehold::blocking::Leasehold, prefix: &str, concurrency: usize, duration: Duration) -> leasehold_core::Result<Option<Baseline>> { leasehold::blocking::Leasehold::baseline(this, prefix, concurrency, duration) }
fn blocking_leasehold_break_lease_with_cooldown(this: &leasehold::blocking::Leasehold, name: impl AsRef<str>, token: Token, cooldown: Duration, note: &str) -> leasehold_core::Result<Option<Holder>> { leasehold::blocking::Leasehold::break_lease_with_cooldown(this, name, token, cooldown, note) }
fn blocking_leasehold_end_cooldown(this: &leasehold::blocking::Leasehold, name: impl AsRef<str>, by: &Owner) -> leasehold_core::Result<bool> { leasehold::blocking::Leasehold::end_cooldown(this, name, by) }
fn blocking_leasehold_close_within(this: leasehold::blocking::Leasehold, within: Duration) -> leasehold_core::Result<()> { leasehold::blocking::Leasehold::close_within(this, within) }
fn blocking_leasehold_liveness_fd(this: &leasehold::blocking::Leasehold) -> leasehold_core::Result<Option<OwnedFd>> { leasehold::blocking::Leasehold::liveness_fd(this) }

fn blocking_lock_fail_open(this: leasehold::blocking::Lock) -> leasehold::blocking::FailOpenLock { leasehold::blocking::Lock::fail_open(this) }

fn config_rule_stores(this: &Config) -> Vec<(Pattern, Result<StoreChoice, ConfigError>)> { Config::rule_stores(this) }
fn config_named_stores(this: &Config) -> Vec<StoreChoice> { Config::named_stores(this) }
fn config_ineffective_store_setting(this: &Config) -> Option<String> { Config::ineffective_store_setting(this) }

fn config_lock_settings_field_paused(this: &LockSettings) { let _: &Option<Setting<OnPaused>> = &this.paused; }
fn config_lock_settings_field_once_is_key(this: &LockSettings) { let _: &bool = &this.once_is_key; }

fn config_on_paused_variants(this: &OnPaused) {
    match this {
        OnPaused::Skip => {}
        OnPaused::Fail => {}
        _ => {}
    }
}
const _: &[&'static str] = OnPaused::WORDS;
const fn config_on_paused_word(this: OnPaused) -> &'static str { OnPaused::word(this) }
implements!(OnPaused: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Hash + FromStr + Display + serde::de::Deserialize<'static>);

fn sim_heal(this: &Sim, host: &impl OnHost) -> impl Future<Output = ()> { Sim::heal(this, host) }
fn sim_heal_is_send(this: &Sim, host: &(impl OnHost + Send + Sync)) -> impl Future<Output = ()> + Send { Sim::heal(this, host) }

fn sim_wire_heal(this: &Wire) { Wire::heal(this) }
