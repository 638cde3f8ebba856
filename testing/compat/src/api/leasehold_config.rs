//! `leasehold::config`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::num::NonZeroU32;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use leasehold::config::{
    Config, DEFAULT_TIMEOUT, DEFAULT_TTL, Descendants, EXAMPLE, LockSettings, LogTo, OnBusy, OnFail, OnLost,
    OnceAfter, Origin, Overrides, Pattern, Scope, Setting, StoreChoice, StoreDown, Wait,
};
use leasehold_core::{ConfigError, Reach, StoreUrl};

fn config_lock(this: &Config, name: &str) -> LockSettings { Config::lock(this, name) }
fn config_defaults(this: &Config) -> LockSettings { Config::defaults(this) }
fn config_store(this: &Config, name: Option<&str>) -> Result<StoreChoice, ConfigError> { Config::store(this, name) }
fn config_load(flags: Overrides) -> Result<Config, ConfigError> { Config::load(flags) }
fn config_files(this: &Config) -> impl Iterator<Item = &Path> + Send { Config::files(this) }
fn config_namespace(this: &Config) -> Setting<String> { Config::namespace(this) }
fn config_scope(this: &Config) -> Option<Setting<Scope>> { Config::scope(this) }
fn config_log(this: &Config, name: Option<&str>) -> Option<Setting<LogTo>> { Config::log(this, name) }
implements!(Config: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Clone + Debug);

fn call_default_database() -> Result<PathBuf, ConfigError> { leasehold::config::default_database() }

const _: Duration = DEFAULT_TIMEOUT;

const _: Duration = DEFAULT_TTL;

fn descendants_variants(this: &Descendants) {
    match this {
        Descendants::Wait => {}
        Descendants::Release => {}
        Descendants::Kill => {}
        _ => {}
    }
}
const _: &[&'static str] = Descendants::WORDS;
const fn descendants_word(this: Descendants) -> &'static str { Descendants::word(this) }
implements!(Descendants: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Hash + FromStr<Err = ConfigError> + Display + serde::de::DeserializeOwned);

fn call_exact(duration: Duration) -> String { leasehold::config::exact(duration) }

const _: &str = EXAMPLE;

fn lock_settings_fields(this: &LockSettings) {
    let _: &Option<Setting<Duration>> = &this.ttl;
    let _: &Option<Setting<Wait>> = &this.wait;
    let _: &Option<Setting<bool>> = &this.fair;
    let _: &Option<Setting<Duration>> = &this.grace;
    let _: &Option<Setting<OnBusy>> = &this.busy;
    let _: &Option<Setting<StoreDown>> = &this.store_down;
    let _: &Option<Setting<String>> = &this.note;
    let _: &Option<Setting<Duration>> = &this.at_least;
    let _: &Option<Setting<String>> = &this.once;
    let _: &Option<Setting<OnceAfter>> = &this.once_after;
    let _: &Option<Setting<Duration>> = &this.once_keep;
    let _: &Option<Setting<String>> = &this.tz;
    let _: &Option<Setting<Duration>> = &this.overdue;
    let _: &Option<Setting<OnFail>> = &this.on_fail;
    let _: &Option<Setting<bool>> = &this.only_errors;
    let _: &Option<Setting<OnLost>> = &this.on_lost;
    let _: &Option<Setting<Descendants>> = &this.descendants;
    let _: &Option<Setting<Duration>> = &this.at_most;
    let _: &Option<Setting<bool>> = &this.shared;
    let _: &Option<Setting<NonZeroU32>> = &this.slots;
    let _: &Option<Setting<Vec<String>>> = &this.also;
    let _: &Option<Setting<LogTo>> = &this.log;
}
implements!(LockSettings: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Default + PartialEq + Eq);

fn log_to_variants(this: &LogTo) {
    match this {
        LogTo::Stderr => {}
        LogTo::Journal => {}
        LogTo::Syslog => {}
        LogTo::File(f0) => { let _: &PathBuf = f0; }
        _ => {}
    }
}
implements!(LogTo: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq + Hash + FromStr<Err = ConfigError> + Display + serde::de::DeserializeOwned);

fn on_busy_variants(this: &OnBusy) {
    match this {
        OnBusy::Skip => {}
        OnBusy::Fail => {}
        OnBusy::Replace => {}
        _ => {}
    }
}
const _: &[&'static str] = OnBusy::WORDS;
const fn on_busy_word(this: OnBusy) -> &'static str { OnBusy::word(this) }
implements!(OnBusy: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Hash + FromStr<Err = ConfigError> + Display + serde::de::DeserializeOwned);

fn once_after_variants(this: &OnceAfter) {
    match this {
        OnceAfter::Success => {}
        OnceAfter::Start => {}
        _ => {}
    }
}
const _: &[&'static str] = OnceAfter::WORDS;
const fn once_after_word(this: OnceAfter) -> &'static str { OnceAfter::word(this) }
implements!(OnceAfter: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Hash + FromStr<Err = ConfigError> + Display + serde::de::DeserializeOwned);

fn on_fail_variants(this: &OnFail) {
    match this {
        OnFail::Hold => {}
        OnFail::Release => {}
        _ => {}
    }
}
const _: &[&'static str] = OnFail::WORDS;
const fn on_fail_word(this: OnFail) -> &'static str { OnFail::word(this) }
implements!(OnFail: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Hash + FromStr<Err = ConfigError> + Display + serde::de::DeserializeOwned);

fn on_lost_variants(this: &OnLost) {
    match this {
        OnLost::Stop => {}
        OnLost::Kill => {}
        OnLost::Ignore => {}
        _ => {}
    }
}
const _: &[&'static str] = OnLost::WORDS;
const fn on_lost_word(this: OnLost) -> &'static str { OnLost::word(this) }
implements!(OnLost: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Hash + FromStr<Err = ConfigError> + Display + serde::de::DeserializeOwned);

fn origin_variants(this: &Origin) {
    match this {
        Origin::Flag(f0) => { let _: &&'static str = f0; }
        Origin::Env(f0) => { let _: &&'static str = f0; }
        Origin::File { path, key } => { let _: &PathBuf = path; let _: &String = key; }
        Origin::Default => {}
        _ => {}
    }
}
implements!(Origin: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq + Hash + Display);

fn overrides_literal(store: Option<String>, namespace: Option<String>, scope: Option<Scope>, timeout: Option<Duration>, config: Option<PathBuf>, log: Option<LogTo>) -> Overrides { Overrides { store, namespace, scope, timeout, config, log } }
implements!(Overrides: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Clone + Default + Debug);

fn call_parse_duration(text: &str) -> Result<Duration, ConfigError> { leasehold::config::parse_duration(text) }

fn pattern_parse(text: &str) -> Result<Pattern, ConfigError> { Pattern::parse(text) }
fn pattern_as_str(this: &Pattern) -> &str { Pattern::as_str(this) }
fn pattern_prefix(this: &Pattern) -> &str { Pattern::prefix(this) }
fn pattern_matches(this: &Pattern, name: &str) -> bool { Pattern::matches(this, name) }
implements!(Pattern: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + serde::de::DeserializeOwned + Debug + Clone + PartialEq + Eq);

fn scope_variants(this: &Scope) {
    match this {
        Scope::Host => {}
        Scope::Fleet => {}
        _ => {}
    }
}
const _: &[&'static str] = Scope::WORDS;
const fn scope_word(this: Scope) -> &'static str { Scope::word(this) }
const fn scope_reach(this: Scope) -> Reach { Scope::reach(this) }
fn scope_check(this: Scope, reach: Reach, store: &str) -> Result<(), ConfigError> { Scope::check(this, reach, store) }
implements!(Scope: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Hash + FromStr<Err = ConfigError> + Display + serde::de::DeserializeOwned);

fn setting_literal<T>(value: T, origin: Origin) -> Setting<T> { Setting { value, origin } }
implements!(Setting<u8>: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq);

fn store_choice_fields(this: &StoreChoice) {
    let _: &StoreUrl = &this.url;
    let _: &Option<String> = &this.name;
    let _: &Origin = &this.origin;
    let _: &Setting<Duration> = &this.timeout;
}
fn store_choice_is_default(this: &StoreChoice) -> bool { StoreChoice::is_default(this) }
implements!(StoreChoice: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq + Display);

fn store_down_variants(this: &StoreDown) {
    match this {
        StoreDown::Fail => {}
        StoreDown::Skip => {}
        StoreDown::Run => {}
        _ => {}
    }
}
const _: &[&'static str] = StoreDown::WORDS;
const fn store_down_word(this: StoreDown) -> &'static str { StoreDown::word(this) }
implements!(StoreDown: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Hash + FromStr<Err = ConfigError> + Display + serde::de::DeserializeOwned);

fn wait_variants(this: &Wait) {
    match this {
        Wait::For(f0) => { let _: &Duration = f0; }
        Wait::Forever => {}
    }
}
implements!(Wait: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Hash + FromStr<Err = ConfigError> + Display + serde::de::DeserializeOwned);
