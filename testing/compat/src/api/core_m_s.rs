//! `leasehold_core`, names from M to S.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::collections::BTreeMap;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::ops::RangeInclusive;
use std::os::fd::OwnedFd;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{
    Aftermath, BootTime, Capabilities, Claim, ClaimId, Clock, Closure, Code, Cursor, Doctor, Doubt, Effect,
    Endpoint, Entry, Error, Grant, Held, Leave, Ledger, LockName, MOST_LASTING, Mark, MarkKind, MarkOutcome,
    Member, MemoryStore, Minting, Moment, NameError, Note, NoteError, Op, Overruled, Owner, PLACE_LIFE,
    Process, Queueing, Reach, Record, RecordId, RecordKind, Release, Renew, Renewal, Ruling, SHORT_GRANT,
    Scheme, Secret, ServerTime, Share, ShareError, Shares, Shut, Snapshot, Standing, State, Store, StoreError,
    StoreErrorKind, StoreUrl, Tenure, Together, Token, Turn, UrlError,
};
use leasehold_core::fault::{PLANTED, Planted};

fn call_majority(nodes: usize) -> usize { leasehold_core::quorum::majority(nodes) }

fn call_margin(ttl: Duration) -> Duration { leasehold_core::margin(ttl) }

fn mark_literal(kind: MarkKind, name: LockName, key: String, by: String, text: String, lasting: Duration, age: Duration) -> Mark { Mark { kind, name, key, by, text, lasting, age } }
fn mark_to_words(this: &Mark) -> Vec<u8> { Mark::to_words(this) }
fn mark_from_words(kind: MarkKind, name: &LockName, line: &[u8]) -> Option<Mark> { Mark::from_words(kind, name, line) }
implements!(Mark: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq);

fn mark_kind_variants(this: &MarkKind) {
    match this {
        MarkKind::Once => {}
        MarkKind::Overdue => {}
        MarkKind::Pause => {}
        _ => {}
    }
}
const fn mark_kind_word(this: MarkKind) -> &'static str { MarkKind::word(this) }
implements!(MarkKind: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + PartialOrd + Ord + Hash);

fn mark_outcome_variants(this: &MarkOutcome) {
    match this {
        MarkOutcome::Made => {}
        MarkOutcome::Already(f0) => { let _: &Box<Mark> = f0; }
    }
}
implements!(MarkOutcome: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq);

fn member_literal(id: ClaimId, owner: Owner, share: Share, wanted: Option<Share>, reshape: u32, turn: Turn, ttl: Duration, aftermath: Aftermath, note: Note, place: u64, since: BootTime, until: BootTime, renewed: BootTime, held: Option<Held>, anchored: bool, life: Option<Arc<str>>) -> Member { Member { id, owner, share, wanted, reshape, turn, ttl, aftermath, note, place, since, until, renewed, held, anchored, life } }
fn member_claims(this: &Member) -> Share { Member::claims(this) }
implements!(Member: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq + Hash);

fn memory_store_new() -> MemoryStore { MemoryStore::new() }
fn memory_store_with_clock(clock: Clock) -> MemoryStore { MemoryStore::with_clock(clock) }
fn memory_store_forget(this: &MemoryStore, since: Duration) { MemoryStore::forget(this, since) }
implements!(MemoryStore: Send + Sync + Unpin + Clone + Store + Ledger + Default + Display + Debug);

fn minting_variants(this: &Minting) {
    match this {
        Minting::Revision => {}
        Minting::Counter => {}
        _ => {}
    }
}
implements!(Minting: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Hash);

fn moment_literal(boot: BootTime, wall: ServerTime) -> Moment { Moment { boot, wall } }
implements!(Moment: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy);

const _: Duration = MOST_LASTING;

fn name_error_code(this: &NameError) -> Code { NameError::code(this) }
fn name_error_help(this: &NameError) -> String { NameError::help(this) }
implements!(NameError: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq + Display + std::error::Error);
implements!(Error: From<NameError>);

const _: usize = Note::MOST_BYTES;
const _: Note = Note::NONE;
fn note_parse(text: &str) -> leasehold_core::Result<Note, NoteError> { Note::parse(text) }
fn note_text(this: &Note) -> Option<&str> { Note::text(this) }
implements!(Note: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Clone + PartialEq + Eq + Hash + Default + Debug);

fn note_error_variants(this: &NoteError) {
    match this {
        NoteError::Long { bytes } => { let _: &usize = bytes; }
        NoteError::Control { found } => { let _: &char = found; }
        _ => {}
    }
}
implements!(NoteError: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq + std::error::Error + Display);

fn op_variants(this: &Op) {
    match this {
        Op::Open => {}
        Op::Claim => {}
        Op::Wait => {}
        Op::Renew => {}
        Op::Release => {}
        Op::Inspect => {}
        Op::List => {}
        Op::Ledger => {}
        Op::Check => {}
        Op::Close => {}
        _ => {}
    }
}
implements!(Op: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Hash + Display);

fn overruled_variants(this: &Overruled) {
    match this {
        Overruled::Late => {}
        Overruled::Outdated => {}
        Overruled::Disagrees { theirs } => { let _: &Share = theirs; }
        Overruled::CannotGrow { held } => { let _: &Share = held; }
        Overruled::OtherKind { held } => { let _: &Share = held; }
        Overruled::OtherShare { stands } => { let _: &Share = stands; }
        Overruled::NamedTwice => {}
        Overruled::NoTokenLeft => {}
    }
}
fn overruled_into_error(this: Overruled, store: &str, claim: &Claim) -> Error { Overruled::into_error(this, store, claim) }
implements!(Overruled: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq);

fn owner_literal(host: String, user: String, pid: u32, program: String, tag: String) -> Owner { Owner { host, user, pid, program, tag } }
fn owner_id(this: &Owner) -> String { Owner::id(this) }
implements!(Owner: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq + Hash + Default);

const _: Duration = PLACE_LIFE;

fn planted_literal(name: &'static str, breaks: &'static str) -> Planted { Planted { name, breaks } }
implements!(Planted: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq);

const _: &[Planted] = PLANTED;

fn process_this() -> Process { Process::this() }
fn process_is_this(this: Process) -> bool { Process::is_this(this) }
implements!(Process: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq);

fn call_proposal(clocks: &mut [ServerTime], own: ServerTime, seen: Option<Token>) -> Option<Token> { leasehold_core::quorum::proposal(clocks, own, seen) }

fn queueing_variants(this: &Queueing) {
    match this {
        Queueing::Never => {}
        Queueing::OnRequest => {}
        Queueing::Always => {}
        _ => {}
    }
}
implements!(Queueing: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Hash);

fn reach_variants(this: &Reach) {
    match this {
        Reach::Process => {}
        Reach::Host => {}
        Reach::Fleet => {}
        _ => {}
    }
}
implements!(Reach: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + PartialOrd + Ord + Hash);

fn call_read(line: &[u8]) -> Option<Vec<String>> { leasehold_core::words::read(line) }

fn record_literal(kind: RecordKind, name: LockName, by: String, text: String, age: Duration) -> Record { Record { kind, name, by, text, age } }
const _: u16 = Record::MOST;
fn record_to_words(this: &Record) -> Vec<u8> { Record::to_words(this) }
fn record_from_words(line: &[u8], age: Duration) -> Option<Record> { Record::from_words(line, age) }
implements!(Record: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq);

fn record_id_literal(f0: u64) -> RecordId { RecordId(f0) }
implements!(RecordId: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + PartialOrd + Ord + Hash + Default);

fn record_kind_variants(this: &RecordKind) {
    match this {
        RecordKind::Run => {}
        RecordKind::Skip => {}
        RecordKind::Event => {}
        _ => {}
    }
}
const fn record_kind_word(this: RecordKind) -> &'static str { RecordKind::word(this) }
fn record_kind_of_word(word: &str) -> Option<RecordKind> { RecordKind::of_word(word) }
implements!(RecordKind: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + PartialOrd + Ord + Hash);

fn release_variants(this: &Release) {
    match this {
        Release::Released => {}
        Release::Withdrawn => {}
        Release::NotHeld => {}
    }
}
implements!(Release: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq);

fn renew_literal(claim: Arc<Claim>, tenure: Tenure, renewals: u32) -> Renew { Renew { claim, tenure, renewals } }
fn renew_first(claim: &Claim, token: Token) -> Renew { Renew::first(claim, token) }
implements!(Renew: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone);

fn renewal_variants(this: &Renewal) {
    match this {
        Renewal::Kept { ttl, server_time } => { let _: &Duration = ttl; let _: &Option<ServerTime> = server_time; }
        Renewal::Lost => {}
    }
}
implements!(Renewal: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq);

same_type!(leasehold_core::Result<u8, u16>, Result<u8, u16>);
same_type!(leasehold_core::Result<u8>, Result<u8, Error>);

fn ruling_variants(this: &Ruling) {
    match this {
        Ruling::Ready => {}
        Ruling::NotBefore(f0) => { let _: &BootTime = f0; }
        Ruling::NotYet => {}
    }
}
implements!(Ruling: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq);

fn scheme_variants(this: &Scheme) {
    match this {
        Scheme::Sqlite => {}
        Scheme::Memory => {}
        Scheme::Redis => {}
        Scheme::Rediss => {}
        Scheme::RedisUnix => {}
        Scheme::RedisSentinel => {}
        Scheme::RedissSentinel => {}
        Scheme::RedisCluster => {}
        Scheme::RedissCluster => {}
        Scheme::RedlockRedis => {}
        Scheme::RedlockRediss => {}
        Scheme::Valkey => {}
        Scheme::Valkeys => {}
        Scheme::Tair => {}
        Scheme::Tairs => {}
        Scheme::Zookeeper => {}
        Scheme::Zookeepers => {}
        Scheme::Etcd => {}
        Scheme::Etcds => {}
        Scheme::Postgres => {}
        Scheme::Mysql => {}
        Scheme::Mariadb => {}
        _ => {}
    }
}
const _: &[Scheme] = Scheme::ALL;
const fn scheme_as_str(this: Scheme) -> &'static str { Scheme::as_str(this) }
const fn scheme_options(this: Scheme) -> &'static [&'static str] { Scheme::options(this) }
implements!(Scheme: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + PartialOrd + Ord + Hash);

fn secret_new(text: impl Into<String>) -> Secret { Secret::new(text) }
fn secret_expose(this: &Secret) -> &str { Secret::expose(this) }
implements!(Secret: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Clone + PartialEq + Eq + Debug);

const fn server_time_from_micros(micros: u64) -> ServerTime { ServerTime::from_micros(micros) }
const fn server_time_as_micros(this: ServerTime) -> u64 { ServerTime::as_micros(this) }
fn server_time_after(this: ServerTime, duration: Duration) -> ServerTime { ServerTime::after(this, duration) }
implements!(ServerTime: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + PartialOrd + Ord + Hash);

const _: Share = Share::EXCLUSIVE;
const _: Share = Share::SHARED;
const _: Share = Share::UPGRADEABLE;
fn share_permits(take: u32, of: u32) -> Result<Share, ShareError> { Share::permits(take, of) }
fn share_from_parts(take: u32, of: u32) -> Result<Share, ShareError> { Share::from_parts(take, of) }
const fn share_take(this: Share) -> u32 { Share::take(this) }
const fn share_of(this: Share) -> u32 { Share::of(this) }
const fn share_excludes(this: Share, other: Share) -> bool { Share::excludes(this, other) }
const fn share_disagrees(this: Share, other: Share) -> bool { Share::disagrees(this, other) }
implements!(Share: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Clone + Copy + PartialEq + Eq + Hash + Display + Debug);

implements!(ShareError: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + std::error::Error + Display);

fn shares_variants(this: &Shares) {
    match this {
        Shares::Exclusive => {}
        Shares::Any => {}
        _ => {}
    }
}
implements!(Shares: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Hash);

const _: Duration = SHORT_GRANT;

fn shut_literal(until: BootTime, by: Owner, note: Note) -> Shut { Shut { until, by, note } }
fn shut_longer(this: Shut, other: Shut) -> Shut { Shut::longer(this, other) }
implements!(Shut: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq + Hash);

fn snapshot_literal(name: LockName, holders: Vec<Entry>, waiters: Vec<Entry>, closed: Option<Closure>, cursor: Cursor, server_time: Option<ServerTime>) -> Snapshot { Snapshot { name, holders, waiters, closed, cursor, server_time } }
implements!(Snapshot: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq);

fn standing_literal(state: State, cursor: Cursor, server_time: Option<ServerTime>) -> Standing { Standing { state, cursor, server_time } }
implements!(Standing: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq);

fn state_variants(this: &State) {
    match this {
        State::Granted(f0) => { let _: &Grant = f0; }
        State::Waiting { ahead, retry_after } => { let _: &Option<u32> = ahead; let _: &Option<Duration> = retry_after; }
        State::Closed(f0) => { let _: &Closure = f0; }
        State::Spent => {}
        State::Refused { counter } => { let _: &Token = counter; }
        _ => {}
    }
}
implements!(State: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq);

const _: Option<&dyn Store> = None;
fn store_supertraits<T: Store>(value: T) -> impl Debug + Display + Send + Sync + 'static { value }
#[derive(Debug)]
struct MinimalStore;
impl std::fmt::Display for MinimalStore {
    fn fmt(&self, _: &mut std::fmt::Formatter<'_>) -> std::fmt::Result { unreachable!() }
}
#[async_trait::async_trait]
impl Store for MinimalStore {
    fn capabilities(&self) -> Capabilities { unreachable!() }
    async fn claim(&self, _: &Claim) -> leasehold_core::Result<Standing> { unreachable!() }
    async fn claim_all(&self, _: &[Claim]) -> leasehold_core::Result<Together> { unreachable!() }
    async fn changed(&self, _: &LockName, _: &Cursor) -> leasehold_core::Result<()> { unreachable!() }
    async fn renew(&self, _: &[Renew]) -> Vec<leasehold_core::Result<Renewal>> { unreachable!() }
    async fn release(&self, _: &LockName, _: ClaimId, _: Leave) -> leasehold_core::Result<Release> { unreachable!() }
    async fn inspect(&self, _: &LockName) -> leasehold_core::Result<Snapshot> { unreachable!() }
    async fn list(&self, _: &str, _: Option<&LockName>) -> leasehold_core::Result<Vec<LockName>> { unreachable!() }
    async fn anchor(&self) -> leasehold_core::Result<Option<OwnedFd>> { unreachable!() }
    fn ledger(&self) -> Option<&dyn Ledger> { unreachable!() }
    async fn close(&self) -> leasehold_core::Result<()> { unreachable!() }
}
#[derive(Debug)]
struct FullStore;
impl std::fmt::Display for FullStore {
    fn fmt(&self, _: &mut std::fmt::Formatter<'_>) -> std::fmt::Result { unreachable!() }
}
#[async_trait::async_trait]
impl Store for FullStore {
    fn capabilities(&self) -> Capabilities { unreachable!() }
    async fn claim(&self, _: &Claim) -> leasehold_core::Result<Standing> { unreachable!() }
    async fn claim_all(&self, _: &[Claim]) -> leasehold_core::Result<Together> { unreachable!() }
    async fn changed(&self, _: &LockName, _: &Cursor) -> leasehold_core::Result<()> { unreachable!() }
    async fn renew(&self, _: &[Renew]) -> Vec<leasehold_core::Result<Renewal>> { unreachable!() }
    async fn release(&self, _: &LockName, _: ClaimId, _: Leave) -> leasehold_core::Result<Release> { unreachable!() }
    async fn inspect(&self, _: &LockName) -> leasehold_core::Result<Snapshot> { unreachable!() }
    async fn list(&self, _: &str, _: Option<&LockName>) -> leasehold_core::Result<Vec<LockName>> { unreachable!() }
    async fn anchor(&self) -> leasehold_core::Result<Option<OwnedFd>> { unreachable!() }
    fn ledger(&self) -> Option<&dyn Ledger> { unreachable!() }
    async fn doubt(&self) -> Doubt { unreachable!() }
    fn doctor(&self) -> Option<&dyn Doctor> { unreachable!() }
    async fn close(&self) -> leasehold_core::Result<()> { unreachable!() }
}

fn store_error_fields(this: &StoreError) {
    let _: &StoreErrorKind = &this.kind;
    let _: &Op = &this.op;
    let _: &String = &this.store;
    let _: &Option<LockName> = &this.name;
    let _: &Effect = &this.effect;
    let _: &String = &this.message;
    let _: &Code = &this.code;
    let _: &Option<String> = &this.help;
    let _: &Option<Arc<dyn std::error::Error + Send + Sync>> = &this.source;
}
fn store_error_new(kind: StoreErrorKind, op: Op, store: impl Display) -> StoreError { StoreError::new(kind, op, store) }
fn store_error_about(this: StoreError, name: &LockName) -> StoreError { StoreError::about(this, name) }
fn store_error_saying(this: StoreError, message: impl Into<String>) -> StoreError { StoreError::saying(this, message) }
fn store_error_unknown(this: StoreError) -> StoreError { StoreError::unknown(this) }
fn store_error_code(this: StoreError, code: Code) -> StoreError { StoreError::code(this, code) }
fn store_error_help(this: StoreError, help: impl Into<String>) -> StoreError { StoreError::help(this, help) }
fn store_error_because(this: StoreError, source: impl std::error::Error + Send + Sync + 'static) -> StoreError { StoreError::because(this, source) }
fn store_error_is_retryable(this: &StoreError) -> bool { StoreError::is_retryable(this) }
implements!(StoreError: Send + Sync + Unpin + Debug + Clone + Display + std::error::Error);
implements!(Error: From<StoreError>);

fn store_error_kind_variants(this: &StoreErrorKind) {
    match this {
        StoreErrorKind::Unavailable => {}
        StoreErrorKind::Denied => {}
        StoreErrorKind::Protocol => {}
        StoreErrorKind::Full => {}
        StoreErrorKind::Unexpected => {}
        _ => {}
    }
}
implements!(StoreErrorKind: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Hash);

fn store_url_literal(scheme: Scheme, user: Option<String>, password: Option<Secret>, hosts: Vec<Endpoint>, path: String, options: BTreeMap<String, String>) -> StoreUrl { StoreUrl { scheme, user, password, hosts, path, options } }
fn store_url_timeout(this: &StoreUrl) -> Result<Duration, UrlError> { StoreUrl::timeout(this) }
fn store_url_timeout_or(this: &StoreUrl, usual: Duration) -> Result<Duration, UrlError> { StoreUrl::timeout_or(this, usual) }
fn store_url_span(this: &StoreUrl, option: &str, usual: Duration, within: RangeInclusive<Duration>, help: &str) -> Result<Duration, UrlError> { StoreUrl::span(this, option, usual, within, help) }
fn store_url_file(this: &StoreUrl, option: &str) -> Result<Option<Vec<u8>>, UrlError> { StoreUrl::file(this, option) }
fn store_url_secret(this: &StoreUrl, option: &str, what: &str) -> Result<Option<Secret>, UrlError> { StoreUrl::secret(this, option, what) }
fn store_url_password_or_file(this: &StoreUrl) -> Result<Option<Secret>, UrlError> { StoreUrl::password_or_file(this) }
fn store_url_each_once(this: &StoreUrl, usual: u16, each: &str, help: &str) -> Result<Vec<Endpoint>, UrlError> { StoreUrl::each_once(this, usual, each, help) }
implements!(StoreUrl: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq + FromStr<Err = UrlError> + Display);
