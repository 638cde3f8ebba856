//! `leasehold_core`, names from A to L.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::ops::RangeInclusive;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{
    Aftermath, BootTime, Busy, Called, Capabilities, Check, Claim, ClaimId, Clock, Closure, Code, Cohort,
    ConfigError, Counter, Counters, Cursor, Doctor, Doubt, Effect, Endpoint, Entry, Error, Expiry, Fencing,
    Grant, HAND_ON_FOR, Health, Held, Holder, Joint, LONG_WAIT, Leave, Ledger, Line, Listening, LockName,
    Lost, LostReason, Mark, MarkKind, MarkOutcome, Member, Minting, Moment, NameError, Note, Overruled, Owner,
    Queueing, Reach, Record, RecordId, Release, Renewal, Ruling, ServerTime, Share, Shares, Shut, Snapshot,
    State, StoreError, Tenure, Token, Told, Tombstones, Turn, Unsupported, UrlError, Verdict, Wake, Watch,
    Word,
};

fn call_admit(ahead: &[Share], mine: Share) -> Verdict { leasehold_core::admit(ahead, mine) }

fn aftermath_literal(delay: Duration, at_least: Duration) -> Aftermath { Aftermath { delay, at_least } }
const _: Aftermath = Aftermath::NONE;
implements!(Aftermath: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Hash + Default);

const fn boot_time_from_nanos(nanos: u64) -> BootTime { BootTime::from_nanos(nanos) }
const fn boot_time_as_nanos(this: BootTime) -> u64 { BootTime::as_nanos(this) }
fn boot_time_after(this: BootTime, duration: Duration) -> BootTime { BootTime::after(this, duration) }
fn boot_time_before(this: BootTime, duration: Duration) -> BootTime { BootTime::before(this, duration) }
const fn boot_time_since(this: BootTime, earlier: BootTime) -> Duration { BootTime::since(this, earlier) }
implements!(BootTime: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + PartialOrd + Ord + Hash + Default);

fn busy_fields(this: &Busy) {
    let _: &LockName = &this.name;
    let _: &Option<Holder> = &this.holder;
    let _: &Option<u32> = &this.ahead;
    let _: &Option<Closure> = &this.closed;
}
fn busy_from_snapshot(snapshot: &Snapshot, ahead: Option<u32>, me: &Owner) -> Busy { Busy::from_snapshot(snapshot, ahead, me) }
fn busy_help(this: &Busy) -> &'static str { Busy::help(this) }
fn busy_unknown(name: LockName, ahead: Option<u32>) -> Busy { Busy::unknown(name, ahead) }
implements!(Busy: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq + Display);

fn called_literal(f0: u64) -> Called { Called(f0) }
fn called_of(id: ClaimId) -> Called { Called::of(id) }
implements!(Called: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + PartialOrd + Ord + Hash);

fn capabilities_literal(fencing: Fencing, minting: Minting, shares: Shares, queueing: Queueing, expiry: Expiry, wake: Wake, closing: bool, together: bool, reshaping: bool, succession: bool, aftermath: bool, reach: Reach, ttl: RangeInclusive<Duration>) -> Capabilities { Capabilities { fencing, minting, shares, queueing, expiry, wake, closing, together, reshaping, succession, aftermath, reach, ttl } }
fn capabilities_check_all(this: &Capabilities, claims: &[Claim]) -> leasehold_core::Result<()> { Capabilities::check_all(this, claims) }
fn capabilities_check(this: &Capabilities, claim: &Claim) -> leasehold_core::Result<()> { Capabilities::check(this, claim) }
implements!(Capabilities: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq + Hash);

fn check_fields(this: &Check) {
    let _: &&'static str = &this.name;
    let _: &Health = &this.health;
    let _: &String = &this.says;
    let _: &Option<String> = &this.fix;
    let _: &Option<Code> = &this.code;
}
fn check_ok(name: &'static str, says: impl Into<String>) -> Check { Check::ok(name, says) }
fn check_unknown(name: &'static str, says: impl Into<String>, fix: impl Into<String>) -> Check { Check::unknown(name, says, fix) }
fn check_warning(name: &'static str, code: Code, says: impl Into<String>, fix: impl Into<String>) -> Check { Check::warning(name, code, says, fix) }
fn check_failed(name: &'static str, code: Code, says: impl Into<String>, fix: impl Into<String>) -> Check { Check::failed(name, code, says, fix) }
fn check_failed_by(name: &'static str, error: &Error) -> Check { Check::failed_by(name, error) }
fn check_untold(name: &'static str, error: &Error) -> Check { Check::untold(name, error) }
implements!(Check: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq);

fn claim_literal(name: LockName, id: ClaimId, owner: Arc<Owner>, share: Share, reshape: u32, turn: Turn, ttl: Duration, note: Note, anchored: bool, aftermath: Aftermath, succeeds: Option<ClaimId>, tokens: u32, seen: Option<Token>, proposed: Option<Token>, not_after: Option<ServerTime>) -> Claim { Claim { name, id, owner, share, reshape, turn, ttl, note, anchored, aftermath, succeeds, tokens, seen, proposed, not_after } }
implements!(Claim: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq);

fn claim_id_random() -> leasehold_core::Result<ClaimId> { ClaimId::random() }
const fn claim_id_from_bytes(bytes: [u8; 16]) -> ClaimId { ClaimId::from_bytes(bytes) }
const fn claim_id_to_bytes(this: ClaimId) -> [u8; 16] { ClaimId::to_bytes(this) }
implements!(ClaimId: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Clone + Copy + PartialEq + Eq + PartialOrd + Ord + Hash + Debug);

fn clock_system() -> Clock { Clock::system() }
fn clock_frozen() -> Clock { Clock::frozen() }
fn clock_kept(keeper: impl Fn() -> Duration + Send + Sync + 'static) -> Clock { Clock::kept(keeper) }
fn clock_now(this: &Clock) -> BootTime { Clock::now(this) }
fn clock_wall_micros(this: &Clock) -> u64 { Clock::wall_micros(this) }
fn clock_advance(this: &Clock, by: Duration) { Clock::advance(this, by) }
fn clock_step_wall(this: &Clock, micros: i64) { Clock::step_wall(this, micros) }
fn clock_moves(this: &Clock) -> tokio::sync::watch::Receiver<()> { Clock::moves(this) }
fn clock_runs(this: &Clock) -> bool { Clock::runs(this) }
fn clock_is_the_machines(this: &Clock) -> bool { Clock::is_the_machines(this) }
fn clock_ahead_nanos(this: &Clock) -> i64 { Clock::ahead_nanos(this) }
fn clock_next_alarm(this: &Clock) -> Option<BootTime> { Clock::next_alarm(this) }
fn clock_within<T>(this: &Clock, limit: Duration, future: impl Future<Output = T>) -> impl Future<Output = Option<T>> { Clock::within::<T>(this, limit, future) }
fn clock_within_is_send<T: Send + Sync>(this: &Clock, limit: Duration, future: impl Future<Output = T> + Send + Sync) -> impl Future<Output = Option<T>> + Send { Clock::within::<T>(this, limit, future) }
fn clock_sleep_until(this: &Clock, until: BootTime) -> impl Future<Output = ()> + Send { Clock::sleep_until(this, until) }
implements!(Clock: Send + Sync + Unpin + Clone + Debug + Default);

fn closure_literal(left: Duration, by: Owner, note: Note) -> Closure { Closure { left, by, note } }
fn closure_to_words(this: &Closure) -> Vec<u8> { Closure::to_words(this) }
fn closure_from_words(line: &[u8]) -> Option<Closure> { Closure::from_words(line) }
fn closure_of_words(words: &[String]) -> Option<Closure> { Closure::of_words(words) }
implements!(Closure: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq);

const _: Code = Code::FLAG;
const _: Code = Code::DASHES;
const _: Code = Code::DURATION;
const _: Code = Code::NAME;
const _: Code = Code::VALUE;
const _: Code = Code::BUSY;
const _: Code = Code::TIMED_OUT;
const _: Code = Code::LOST;
const _: Code = Code::NOT_STARTED;
const _: Code = Code::NESTED;
const _: Code = Code::GROW;
const _: Code = Code::OVERDUE;
const _: Code = Code::STALE_TOKEN;
const _: Code = Code::CONFIG;
const _: Code = Code::READABLE_SECRET;
const _: Code = Code::UNREACHABLE;
const _: Code = Code::URL;
const _: Code = Code::DENIED;
const _: Code = Code::QUORUM;
const _: Code = Code::UNSUPPORTED;
const _: Code = Code::FOREIGN;
const _: Code = Code::NETWORK_FILE;
const _: Code = Code::NEWER_SCHEMA;
const _: Code = Code::CORRUPT;
const _: Code = Code::FULL;
const _: Code = Code::REPLACED;
const _: Code = Code::OTHER_MACHINE;
const _: Code = Code::SCOPE;
const _: Code = Code::DISAGREES;
const _: Code = Code::FORKED;
const _: Code = Code::RIGHTS;
const _: Code = Code::CLOCKS;
const _: Code = Code::EVICTION;
const _: Code = Code::VOLATILE;
const _: Code = Code::SHORT_TTL;
const _: Code = Code::LEAKED;
const _: Code = Code::FAILOVER;
const _: Code = Code::LETTER_CASE;
const _: Code = Code::CLEARTEXT;
const _: Code = Code::PROMISE;
const _: Code = Code::CRON;
const _: Code = Code::BUG;
const _: &[Code] = Code::ALL;
const fn code_number(this: Code) -> u16 { Code::number(this) }
fn code_find(text: &str) -> Option<Code> { Code::find(text) }
implements!(Code: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Clone + Copy + PartialEq + Eq + PartialOrd + Ord + Hash + Display + Debug);

fn cohort_literal(first: Token, run: u32, since: BootTime, tenures: u32) -> Cohort { Cohort { first, run, since, tenures } }
fn cohort_next(this: &Cohort, now: BootTime, valid_until: BootTime, granted: Duration) -> Option<Token> { Cohort::next(this, now, valid_until, granted) }
implements!(Cohort: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Hash);

fn config_error_fields(this: &ConfigError) {
    let _: &String = &this.message;
    let _: &Code = &this.code;
    let _: &Option<String> = &this.help;
}
fn config_error_new(message: impl Into<String>) -> ConfigError { ConfigError::new(message) }
fn config_error_code(this: ConfigError, code: Code) -> ConfigError { ConfigError::code(this, code) }
fn config_error_help(this: ConfigError, help: impl Into<String>) -> ConfigError { ConfigError::help(this, help) }
implements!(ConfigError: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq + Display + std::error::Error + From<UrlError>);
implements!(Error: From<ConfigError>);

fn counter_literal(last: u64) -> Counter { Counter { last } }
fn counter_take(this: &mut Counter, wall_micros: u64, seen: Option<Token>, wanted: u32) -> Option<(Token, u32)> { Counter::take(this, wall_micros, seen, wanted) }
fn counter_accept(this: &mut Counter, wall_micros: u64, proposed: Token) -> bool { Counter::accept(this, wall_micros, proposed) }
fn counter_token(this: &Counter) -> Option<Token> { Counter::token(this) }
implements!(Counter: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Hash + Default);

fn counters_of<'s>(this: &'s mut Counters, claim: &Claim) -> &'s mut Counter { Counters::of(this, claim) }
fn counters_own(this: &mut Counters) -> &mut Counter { Counters::own(this) }
fn counters_sweep(this: &mut Counters, wall_micros: u64) { Counters::sweep(this, wall_micros) }
implements!(Counters: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Default);

fn cursor_new(bytes: impl AsRef<[u8]>) -> Cursor { Cursor::new(bytes) }
fn cursor_as_bytes(this: &Cursor) -> &[u8] { Cursor::as_bytes(this) }
implements!(Cursor: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Clone + PartialEq + Eq + Hash + Default + Debug);

const _: Option<&dyn Doctor> = None;
fn doctor_supertraits<T: Doctor>(value: T) -> impl Send + Sync { value }
struct MinimalDoctor;
#[async_trait::async_trait]
impl Doctor for MinimalDoctor {
    async fn greet(&self) -> leasehold_core::Result<String> { unreachable!() }
    async fn ping(&self) -> leasehold_core::Result<Option<ServerTime>> { unreachable!() }
    async fn checkup(&self) -> Vec<Check> { unreachable!() }
    async fn bare(&self, _: &LockName) -> leasehold_core::Result<Option<&'static str>> { unreachable!() }
}

fn doubt_variants(this: &Doubt) {
    match this {
        Doubt::Cut => {}
        Doubt::Replaced => {}
    }
}
implements!(Doubt: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Hash);

fn effect_variants(this: &Effect) {
    match this {
        Effect::None => {}
        Effect::Unknown => {}
    }
}
implements!(Effect: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Hash);

fn endpoint_literal(host: String, port: Option<u16>) -> Endpoint { Endpoint { host, port } }
fn endpoint_or_port(this: &Endpoint, usual: u16) -> Endpoint { Endpoint::or_port(this, usual) }
implements!(Endpoint: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq + Hash + Display);

fn entry_literal(id: ClaimId, owner: Owner, share: Share, wanted: Option<Share>, reshape: u32, note: Note, token: Option<Token>, tenure: u32, age: Duration, renewed: Duration, renewals: u32, left: Duration, ttl: Duration) -> Entry { Entry { id, owner, share, wanted, reshape, note, token, tenure, age, renewed, renewals, left, ttl } }
fn entry_never_ends(this: &Entry) -> bool { Entry::never_ends(this) }
implements!(Entry: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq);

fn error_variants(this: &Error) {
    match this {
        Error::Busy(f0) => { let _: &Box<Busy> = f0; }
        Error::TimedOut { waited, busy } => { let _: &Duration = waited; let _: &Box<Busy> = busy; }
        Error::Lost(f0) => { let _: &Lost = f0; }
        Error::Store(f0) => { let _: &Box<StoreError> = f0; }
        Error::Unsupported(f0) => { let _: &Unsupported = f0; }
        Error::Name(f0) => { let _: &NameError = f0; }
        Error::Config(f0) => { let _: &ConfigError = f0; }
        _ => {}
    }
}
fn error_code(this: &Error) -> Code { Error::code(this) }
fn error_help(this: &Error) -> Option<String> { Error::help(this) }
fn error_is_retryable(this: &Error) -> bool { Error::is_retryable(this) }
fn error_outcome_unknown(this: &Error) -> bool { Error::outcome_unknown(this) }
implements!(Error: Send + Sync + Unpin + Debug + Clone + std::error::Error + Display + From<Lost> + From<Box<StoreError>> + From<Unsupported> + From<NameError> + From<ConfigError> + From<StoreError> + From<UrlError>);

fn expiry_variants(this: &Expiry) {
    match this {
        Expiry::PerClaim => {}
        Expiry::Session => {}
        _ => {}
    }
}
implements!(Expiry: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Hash);

fn fencing_variants(this: &Fencing) {
    match this {
        Fencing::BestEffort => {}
        Fencing::Strong => {}
        _ => {}
    }
}
implements!(Fencing: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Hash);

fn grant_literal(token: Token, tokens: u32, ttl: Duration) -> Grant { Grant { token, tokens, ttl } }
implements!(Grant: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq);

const _: Duration = HAND_ON_FOR;

fn health_variants(this: &Health) {
    match this {
        Health::Ok => {}
        Health::Unknown => {}
        Health::Warning => {}
        Health::Failed => {}
        _ => {}
    }
}
const fn health_word(this: Health) -> &'static str { Health::word(this) }
implements!(Health: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + PartialOrd + Ord + Hash + Display);

fn held_literal(token: Token, first: Token, run: u32, since: BootTime, renewals: u32, tenure: u32) -> Held { Held { token, first, run, since, renewals, tenure } }
implements!(Held: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq + Hash);

fn holder_fields(this: &Holder) {
    let _: &String = &this.host;
    let _: &String = &this.user;
    let _: &u32 = &this.pid;
    let _: &String = &this.program;
    let _: &String = &this.id;
    let _: &Note = &this.note;
    let _: &Token = &this.token;
    let _: &Duration = &this.held;
    let _: &Duration = &this.left;
    let _: &bool = &this.is_you;
}
fn holder_of(entry: &Entry, me: &Owner) -> Option<Holder> { Holder::of(entry, me) }
implements!(Holder: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq + Display);

fn joint_variants(this: &Joint) {
    match this {
        Joint::All(f0) => { let _: &Vec<State> = f0; }
        Joint::None { index, state } => { let _: &usize = index; let _: &State = state; }
    }
}
implements!(Joint: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq);

fn leave_variants(this: &Leave) {
    match this {
        Leave::Open => {}
        Leave::Closed { lasting, note } => { let _: &Duration = lasting; let _: &Note = note; }
    }
}
implements!(Leave: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq);

const _: Option<&dyn Ledger> = None;
fn ledger_supertraits<T: Ledger>(value: T) -> impl Send + Sync { value }
struct MinimalLedger;
#[async_trait::async_trait]
impl Ledger for MinimalLedger {
    async fn mark(&self, _: &Mark) -> leasehold_core::Result<MarkOutcome> { unreachable!() }
    async fn marks(&self, _: MarkKind, _: &LockName) -> leasehold_core::Result<Vec<Mark>> { unreachable!() }
    async fn unmark(&self, _: MarkKind, _: &LockName, _: &str) -> leasehold_core::Result<bool> { unreachable!() }
    async fn record(&self, _: &Record) -> leasehold_core::Result<RecordId> { unreachable!() }
    async fn records(&self, _: Option<&LockName>, _: RecordId, _: usize) -> leasehold_core::Result<Vec<(RecordId, Record)>> { unreachable!() }
}

fn line_literal(members: Vec<Member>, shut: Option<Shut>, tombstones: Tombstones, version: u64) -> Line { Line { members, shut, tombstones, version } }
fn line_concerns<'a>(this: &'a Line, before: &'a Line) -> impl Iterator<Item = (&'a Member, Word)> + Send { Line::concerns(this, before) }
fn line_claim(this: &mut Line, at: Moment, claim: &Claim, counter: &mut Counter, life: Option<Arc<str>>) -> Result<State, Overruled> { Line::claim(this, at, claim, counter, life) }
fn line_renew(this: &mut Line, at: Moment, id: ClaimId, tenure: &Tenure) -> Renewal { Line::renew(this, at, id, tenure) }
fn line_release(this: &mut Line, now: BootTime, id: ClaimId, leave: Leave) -> Release { Line::release(this, now, id, leave) }
fn line_rewind(this: &mut Line, written: &mut BootTime, now: BootTime) { Line::rewind(this, written, now) }
fn line_sweep(this: &mut Line, now: BootTime, is_dead: impl Fn(&Member) -> bool) { Line::sweep(this, now, is_dead) }
fn line_snapshot(this: &Line, at: Moment, name: &LockName) -> Snapshot { Line::snapshot(this, at, name) }
fn line_claim_all(at: Moment, pairs: &mut [(Line, &Claim)], counter: &mut Counter, life: Option<&Arc<str>>) -> Result<Joint, (usize, Overruled)> { Line::claim_all(at, pairs, counter, life) }
fn line_ready(this: &Line) -> impl Iterator<Item = &Member> + Send { Line::ready(this) }
fn line_rule(this: &Line, now: BootTime, watch: Watch) -> Ruling { Line::rule(this, now, watch) }
fn line_watch(this: &Line, id: ClaimId, answer: &State) -> Watch { Line::watch(this, id, answer) }
fn line_is_empty(this: &Line) -> bool { Line::is_empty(this) }
implements!(Line: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq + Hash + Default);

fn listening_mark(this: &Listening) -> Told { Listening::mark(this) }
fn listening_heard(this: &mut Listening, before: Told) -> impl Future<Output = bool> + Send { Listening::heard(this, before) }
implements!(Listening: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug);

fn lock_name_parse(text: &str) -> Result<LockName, NameError> { LockName::parse(text) }
fn lock_name_parse_plain(text: &str) -> Result<LockName, NameError> { LockName::parse_plain(text) }
fn lock_name_within(this: &LockName, namespace: &str) -> Result<LockName, NameError> { LockName::within(this, namespace) }
fn lock_name_as_str(this: &LockName) -> &str { LockName::as_str(this) }
implements!(LockName: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Clone + PartialEq + Eq + PartialOrd + Ord + Hash + Display + Debug + AsRef<str>);

const _: Duration = LONG_WAIT;

fn lost_fields(this: &Lost) {
    let _: &LostReason = &this.reason;
}
const fn lost_new(reason: LostReason) -> Lost { Lost::new(reason) }
implements!(Lost: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq + Hash + std::error::Error + Display);
implements!(Error: From<Lost>);

fn lost_reason_variants(this: &LostReason) {
    match this {
        LostReason::Expired => {}
        LostReason::Broken => {}
        LostReason::Superseded => {}
        LostReason::StoreForgot => {}
        LostReason::HeldTooLong => {}
        LostReason::Released => {}
        LostReason::Forked => {}
        _ => {}
    }
}
implements!(LostReason: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Hash + Display);
