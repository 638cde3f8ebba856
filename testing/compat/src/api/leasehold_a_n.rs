//! `leasehold`, names from A to N.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::fmt::Debug;
use std::hash::Hash;
use std::os::fd::OwnedFd;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::time::Duration;

use leasehold::{
    AfterTerm, AsyncLedger, Backed, BackedLock, Bare, Both, Builder, Election, Event, HandOver, Held,
    LeaderWatch, Lease, LeasePair, LeaseSet, LeaseState, LeaseTicket, Leasehold, Lock, LockAll, Observer,
    Once, OpenLock, OpenRun, Outcome, RwLock, Scope, Stuck, Term,
};
use leasehold::sim::OnHost;
use leasehold_core::{
    Capabilities, Check, Clock, Error, Holder, Ledger, LockName, Lost, LostReason, Op, Owner, Share, Snapshot,
    Store, StoreUrl, Token,
};

struct MinimalAfterTerm;
impl AfterTerm for MinimalAfterTerm {
    type Stop = ();
    fn stop(self) -> Option<Self::Stop> { unreachable!() }
}

fn async_ledger_supertraits<T: AsyncLedger<u8>>(value: T) -> impl Send + 'static { value }
struct MinimalAsyncLedger;
impl AsyncLedger<u8> for MinimalAsyncLedger {
    fn run(self, _: &dyn Ledger) -> futures_util::future::BoxFuture<'_, leasehold_core::Result<u8>> { unreachable!() }
}

fn backed_variants(this: &Backed) {
    match this {
        Backed::First(f0) => { let _: &Lease = f0; }
        Backed::Second(f0) => { let _: &Lease = f0; }
    }
}
fn backed_lease(this: &Backed) -> &Lease { Backed::lease(this) }
fn backed_into_lease(this: Backed) -> Lease { Backed::into_lease(this) }
implements!(Backed: Send + Sync + Unpin + Debug);
implements!(leasehold::blocking::Backed: From<Backed>);

fn backed_lock_acquire(this: &BackedLock) -> impl Future<Output = leasehold_core::Result<Backed>> + Send { BackedLock::acquire(this) }
fn backed_lock_acquire_within(this: &BackedLock, wait: Duration) -> impl Future<Output = leasehold_core::Result<Backed>> + Send { BackedLock::acquire_within(this, wait) }
fn backed_lock_attempt(this: &BackedLock) -> impl Future<Output = leasehold_core::Result<Backed>> + Send { BackedLock::attempt(this) }
fn backed_lock_run<T>(this: &BackedLock, work: impl AsyncFnOnce(&Backed) -> T) -> impl Future<Output = leasehold_core::Result<T>> { BackedLock::run::<T>(this, work) }
fn backed_lock_run_is_send<T: Send + Sync>(this: &BackedLock) -> impl Future<Output = leasehold_core::Result<T>> + Send { BackedLock::run::<T>(this, async |_| unreachable!()) }
fn backed_lock_run_within<T>(this: &BackedLock, wait: Duration, work: impl AsyncFnOnce(&Backed) -> T) -> impl Future<Output = leasehold_core::Result<T>> { BackedLock::run_within::<T>(this, wait, work) }
fn backed_lock_run_within_is_send<T: Send + Sync>(this: &BackedLock, wait: Duration) -> impl Future<Output = leasehold_core::Result<T>> + Send { BackedLock::run_within::<T>(this, wait, async |_| unreachable!()) }
fn backed_lock_try_run<T>(this: &BackedLock, work: impl AsyncFnOnce(&Backed) -> T) -> impl Future<Output = leasehold_core::Result<Outcome<T>>> { BackedLock::try_run::<T>(this, work) }
fn backed_lock_try_run_is_send<T: Send + Sync>(this: &BackedLock) -> impl Future<Output = leasehold_core::Result<Outcome<T>>> + Send { BackedLock::try_run::<T>(this, async |_| unreachable!()) }
implements!(BackedLock: Send + Sync + Unpin + Debug + Clone);
implements!(leasehold::blocking::BackedLock: From<BackedLock>);

fn bare_fields(this: &Bare) {
    let _: &&'static str = &this.what;
    let _: &Vec<Duration> = &this.took;
}
implements!(Bare: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq);

fn both_acquire(this: &Both) -> impl Future<Output = leasehold_core::Result<LeasePair>> + Send { Both::acquire(this) }
fn both_acquire_within(this: &Both, wait: Duration) -> impl Future<Output = leasehold_core::Result<LeasePair>> + Send { Both::acquire_within(this, wait) }
fn both_attempt(this: &Both) -> impl Future<Output = leasehold_core::Result<LeasePair>> + Send { Both::attempt(this) }
fn both_try_acquire(this: &Both) -> impl Future<Output = leasehold_core::Result<Option<LeasePair>>> + Send { Both::try_acquire(this) }
fn both_run<T>(this: &Both, work: impl AsyncFnOnce(&LeasePair) -> T) -> impl Future<Output = leasehold_core::Result<T>> { Both::run::<T>(this, work) }
fn both_run_is_send<T: Send + Sync>(this: &Both) -> impl Future<Output = leasehold_core::Result<T>> + Send { Both::run::<T>(this, async |_| unreachable!()) }
fn both_run_within<T>(this: &Both, wait: Duration, work: impl AsyncFnOnce(&LeasePair) -> T) -> impl Future<Output = leasehold_core::Result<T>> { Both::run_within::<T>(this, wait, work) }
fn both_run_within_is_send<T: Send + Sync>(this: &Both, wait: Duration) -> impl Future<Output = leasehold_core::Result<T>> + Send { Both::run_within::<T>(this, wait, async |_| unreachable!()) }
fn both_try_run<T>(this: &Both, work: impl AsyncFnOnce(&LeasePair) -> T) -> impl Future<Output = leasehold_core::Result<Outcome<T>>> { Both::try_run::<T>(this, work) }
fn both_try_run_is_send<T: Send + Sync>(this: &Both) -> impl Future<Output = leasehold_core::Result<Outcome<T>>> + Send { Both::try_run::<T>(this, async |_| unreachable!()) }
implements!(Both: Send + Sync + Unpin + Debug + Clone);
implements!(leasehold::blocking::Both: From<Both>);

fn builder_namespace(this: Builder, namespace: impl Into<String>) -> Builder { Builder::namespace(this, namespace) }
fn builder_timeout(this: Builder, timeout: Duration) -> Builder { Builder::timeout(this, timeout) }
fn builder_owner(this: Builder, owner: Owner) -> Builder { Builder::owner(this, owner) }
fn builder_program(this: Builder, program: impl Into<String>) -> Builder { Builder::program(this, program) }
fn builder_observer(this: Builder, observer: Arc<dyn Observer>) -> Builder { Builder::observer(this, observer) }
fn builder_clock(this: Builder, clock: Clock) -> Builder { Builder::clock(this, clock) }
fn builder_detached(this: Builder) -> Builder { Builder::detached(this) }
fn builder_here(this: Builder) -> Builder { Builder::here(this) }
fn builder_connect(this: Builder, url: &str) -> impl Future<Output = leasehold_core::Result<Leasehold>> + Send { Builder::connect(this, url) }
fn builder_open(this: Builder, url: StoreUrl) -> impl Future<Output = leasehold_core::Result<Leasehold>> + Send { Builder::open(this, url) }
fn builder_store(this: Builder, store: Arc<dyn Store>) -> Leasehold { Builder::store(this, store) }
fn builder_memory(this: Builder) -> Leasehold { Builder::memory(this) }
implements!(Builder: Send + Sync + Unpin + Debug + Default);
implements!(leasehold::blocking::Builder: From<Builder>);

fn call_doc_test(example: impl Future<Output = leasehold_core::Result<()>>) { leasehold::doc_test(example) }

fn election_ttl(this: Election, ttl: Duration) -> Election { Election::ttl(this, ttl) }
fn election_grace(this: Election, grace: Duration) -> Election { Election::grace(this, grace) }
fn election_note(this: Election, note: impl AsRef<str>) -> Election { Election::note(this, note) }
fn election_campaign(this: &Election) -> impl Future<Output = leasehold_core::Result<Term>> + Send { Election::campaign(this) }
fn election_lead<V, F>(this: &Election, work: impl FnMut(Term) -> F) -> impl Future<Output = leasehold_core::Result<V::Stop>> where V: AfterTerm, F: Future<Output = V> { Election::lead::<V, F>(this, work) }
fn election_lead_is_send<V: Send + Sync, F: Send + Sync>(this: &Election, work: impl FnMut(Term) -> F + Send + Sync) -> impl Future<Output = leasehold_core::Result<V::Stop>> + Send where V: AfterTerm, F: Future<Output = V> { Election::lead::<V, F>(this, work) }
fn election_watch(this: &Election) -> LeaderWatch { Election::watch(this) }
implements!(Election: Send + Sync + Unpin + Debug + Clone);
implements!(leasehold::blocking::Election: From<Election>);

fn event_variants(this: &Event) {
    match this {
        Event::Waiting { name, ahead } => { let _: &LockName = name; let _: &Option<u32> = ahead; }
        Event::Acquired { name, token, waited, remaining } => { let _: &LockName = name; let _: &Token = token; let _: &Duration = waited; let _: &Duration = remaining; }
        Event::Reshaped { name, token, share } => { let _: &LockName = name; let _: &Token = token; let _: &Share = share; }
        Event::NotAcquired { name, waited, error } => { let _: &LockName = name; let _: &Duration = waited; let _: &Error = error; }
        Event::Renewed { name, token, left, remaining } => { let _: &LockName = name; let _: &Token = token; let _: &Duration = left; let _: &Duration = remaining; }
        Event::RenewalFailed { name, token, error, silent, remaining } => { let _: &LockName = name; let _: &Token = token; let _: &Error = error; let _: &Duration = silent; let _: &Duration = remaining; }
        Event::Endangered { name, token, remaining } => { let _: &LockName = name; let _: &Token = token; let _: &Duration = remaining; }
        Event::Lost { name, token, reason } => { let _: &LockName = name; let _: &Token = token; let _: &LostReason = reason; }
        Event::Released { name, token, held, handed_on } => { let _: &LockName = name; let _: &Token = token; let _: &Duration = held; let _: &bool = handed_on; }
        Event::ReleaseFailed { name, error } => { let _: &LockName = name; let _: &Error = error; }
        Event::WaitsForItself { name, token, held } => { let _: &LockName = name; let _: &Token = token; let _: &Duration = held; }
        Event::Deadlock { circle } => { let _: &Vec<Stuck> = circle; }
        Event::WithoutStore { name, error, instead } => { let _: &LockName = name; let _: &Error = error; let _: &Option<String> = instead; }
        Event::Asked { op, name, took, error } => { let _: &Op = op; let _: &Option<LockName> = name; let _: &Duration = took; let _: &Option<Error> = error; }
        _ => {}
    }
}
implements!(Event: Send + Sync + Unpin + Debug + Clone);

fn hand_over_ticket(this: &HandOver) -> &LeaseTicket { HandOver::ticket(this) }
fn hand_over_name(this: &HandOver) -> &LockName { HandOver::name(this) }
fn hand_over_taken(this: HandOver) -> impl Future<Output = leasehold_core::Result<()>> + Send { HandOver::taken(this) }
implements!(HandOver: Send + Sync + Unpin + Debug);
implements!(leasehold::blocking::HandOver: From<HandOver>);

fn held_variants(this: &Held) {
    match this {
        Held::Lease(f0) => { let _: &Lease = f0; }
        Held::Open(f0) => { let _: &OpenRun = f0; }
    }
}
fn held_lease(this: &Held) -> Option<&Lease> { Held::lease(this) }
fn held_release(this: Held) -> impl Future<Output = leasehold_core::Result<()>> + Send { Held::release(this) }
implements!(Held: Send + Sync + Unpin + Debug);
implements!(leasehold::blocking::Held: From<Held>);

fn leader_watch_latest(this: &LeaderWatch) -> Option<Holder> { LeaderWatch::latest(this) }
fn leader_watch_changed(this: &mut LeaderWatch) -> impl Future<Output = leasehold_core::Result<Option<Holder>>> + Send { LeaderWatch::changed(this) }
implements!(LeaderWatch: Send + Sync + Unpin + Debug + Clone);
implements!(leasehold::blocking::LeaderWatch: From<LeaderWatch>);

fn lease_name(this: &Lease) -> &LockName { Lease::name(this) }
fn lease_token(this: &Lease) -> Token { Lease::token(this) }
fn lease_owner_id(this: &Lease) -> &str { Lease::owner_id(this) }
fn lease_ttl(this: &Lease) -> Duration { Lease::ttl(this) }
fn lease_remaining(this: &Lease) -> Duration { Lease::remaining(this) }
fn lease_state(this: &Lease) -> LeaseState { Lease::state(this) }
fn lease_check(this: &Lease) -> leasehold_core::Result<Token, Lost> { Lease::check(this) }
fn lease_ensure(this: &Lease, least: Duration) -> impl Future<Output = leasehold_core::Result<()>> + Send { Lease::ensure(this, least) }
fn lease_lost(this: &Lease) -> impl Future<Output = Lost> + Send { Lease::lost(this) }
fn lease_endangered(this: &Lease) -> impl Future<Output = ()> + Send { Lease::endangered(this) }
fn lease_changed(this: &Lease) -> impl Future<Output = ()> + Send { Lease::changed(this) }
fn lease_cancelled(this: &Lease) -> tokio_util::sync::CancellationToken { Lease::cancelled(this) }
fn lease_release(this: Lease) -> impl Future<Output = leasehold_core::Result<()>> + Send { Lease::release(this) }
fn lease_unused(this: Lease) -> Lease { Lease::unused(this) }
fn lease_release_closed(this: Lease, lasting: Duration, note: &str) -> impl Future<Output = leasehold_core::Result<()>> + Send { Lease::release_closed(this, lasting, note) }
fn lease_ticket(this: &Lease) -> impl Future<Output = leasehold_core::Result<LeaseTicket>> + Send { Lease::ticket(this) }
fn lease_keep(this: Lease) { Lease::keep(this) }
fn lease_hand_over(this: Lease) -> impl Future<Output = leasehold_core::Result<HandOver>> + Send { Lease::hand_over(this) }
fn lease_share(this: &Lease) -> Share { Lease::share(this) }
fn lease_upgrade(this: &mut Lease) -> impl Future<Output = leasehold_core::Result<Token>> + Send { Lease::upgrade(this) }
fn lease_upgrade_within(this: &mut Lease, wait: Duration) -> impl Future<Output = leasehold_core::Result<Token>> + Send { Lease::upgrade_within(this, wait) }
fn lease_try_upgrade(this: &mut Lease) -> impl Future<Output = leasehold_core::Result<Option<Token>>> + Send { Lease::try_upgrade(this) }
fn lease_downgrade(this: &mut Lease) -> impl Future<Output = leasehold_core::Result<()>> + Send { Lease::downgrade(this) }
implements!(Lease: Send + Sync + Unpin + Debug + OnHost);
implements!(leasehold::blocking::Lease: From<Lease>);

fn leasehold_checkup(this: &Leasehold, ttl: Duration) -> impl Future<Output = leasehold_core::Result<Vec<Check>>> + Send { Leasehold::checkup(this, ttl) }
fn leasehold_bare(this: &Leasehold, prefix: &str, at_once: usize, lasting: Duration) -> impl Future<Output = leasehold_core::Result<Option<Bare>>> + Send { Leasehold::bare(this, prefix, at_once, lasting) }
fn leasehold_connect(url: &str) -> impl Future<Output = leasehold_core::Result<Leasehold>> + Send { Leasehold::connect(url) }
fn leasehold_from_env() -> impl Future<Output = leasehold_core::Result<Leasehold>> + Send { Leasehold::from_env() }
fn leasehold_memory() -> Leasehold { Leasehold::memory() }
fn leasehold_builder() -> Builder { Leasehold::builder() }
fn leasehold_lock(this: &Leasehold, name: impl AsRef<str>) -> Lock { Leasehold::lock(this, name) }
fn leasehold_inspect(this: &Leasehold, name: impl AsRef<str>) -> impl Future<Output = leasehold_core::Result<Snapshot>> { Leasehold::inspect(this, name) }
fn leasehold_inspect_is_send(this: &Leasehold, name: impl AsRef<str> + Send + Sync) -> impl Future<Output = leasehold_core::Result<Snapshot>> + Send { Leasehold::inspect(this, name) }
fn leasehold_list(this: &Leasehold, prefix: &str) -> impl Future<Output = leasehold_core::Result<Vec<LockName>>> + Send { Leasehold::list(this, prefix) }
fn leasehold_capabilities(this: &Leasehold) -> &Capabilities { Leasehold::capabilities(this) }
fn leasehold_store(this: &Leasehold) -> &str { Leasehold::store(this) }
fn leasehold_owner(this: &Leasehold) -> &Owner { Leasehold::owner(this) }
fn leasehold_namespace(this: &Leasehold) -> &str { Leasehold::namespace(this) }
fn leasehold_clock(this: &Leasehold) -> &Clock { Leasehold::clock(this) }
fn leasehold_created_store(this: &Leasehold) -> Option<&str> { Leasehold::created_store(this) }
fn leasehold_close(this: Leasehold) -> impl Future<Output = leasehold_core::Result<()>> + Send { Leasehold::close(this) }
fn leasehold_election(this: &Leasehold, name: impl AsRef<str>) -> Election { Leasehold::election(this, name) }
fn leasehold_find(this: &Leasehold, name: impl AsRef<str>, token: Token) -> impl Future<Output = leasehold_core::Result<Option<LeaseTicket>>> { Leasehold::find(this, name, token) }
fn leasehold_find_is_send(this: &Leasehold, name: impl AsRef<str> + Send + Sync, token: Token) -> impl Future<Output = leasehold_core::Result<Option<LeaseTicket>>> + Send { Leasehold::find(this, name, token) }
fn leasehold_resume(this: &Leasehold, ticket: LeaseTicket) -> impl Future<Output = leasehold_core::Result<Lease>> + Send { Leasehold::resume(this, ticket) }
fn leasehold_break_lease(this: &Leasehold, name: impl AsRef<str>, token: Token) -> impl Future<Output = leasehold_core::Result<Option<Holder>>> { Leasehold::break_lease(this, name, token) }
fn leasehold_break_lease_is_send(this: &Leasehold, name: impl AsRef<str> + Send + Sync, token: Token) -> impl Future<Output = leasehold_core::Result<Option<Holder>>> + Send { Leasehold::break_lease(this, name, token) }
fn leasehold_life(this: &Leasehold) -> impl Future<Output = leasehold_core::Result<Option<OwnedFd>>> + Send { Leasehold::life(this) }
fn leasehold_with_ledger<T: Send + 'static>(this: &Leasehold, work: impl AsyncLedger<T>) -> impl Future<Output = leasehold_core::Result<T>> { Leasehold::with_ledger::<T>(this, work) }
fn leasehold_with_ledger_is_send<T: Send + 'static + Send + Sync>(this: &Leasehold, work: impl AsyncLedger<T> + Send + Sync) -> impl Future<Output = leasehold_core::Result<T>> + Send { Leasehold::with_ledger::<T>(this, work) }
fn leasehold_read_ledger<T: Send + 'static>(this: &Leasehold, work: impl AsyncLedger<T> + Clone) -> impl Future<Output = leasehold_core::Result<T>> { Leasehold::read_ledger::<T>(this, work) }
fn leasehold_read_ledger_is_send<T: Send + 'static + Send + Sync>(this: &Leasehold, work: impl AsyncLedger<T> + Clone + Send + Sync) -> impl Future<Output = leasehold_core::Result<T>> + Send { Leasehold::read_ledger::<T>(this, work) }
fn leasehold_lock_all(this: &Leasehold, names: impl IntoIterator<Item = impl AsRef<str>>) -> LockAll { Leasehold::lock_all(this, names) }
fn leasehold_once(this: &Leasehold, key: impl AsRef<str>) -> Once { Leasehold::once(this, key) }
fn leasehold_once_per(this: &Leasehold, period: impl AsRef<str>, name: impl AsRef<str>) -> Once { Leasehold::once_per(this, period, name) }
fn leasehold_rwlock(this: &Leasehold, name: impl AsRef<str>) -> RwLock { Leasehold::rwlock(this, name) }
fn leasehold_scope(this: &Leasehold, label: impl AsRef<str>) -> Scope { Leasehold::scope(this, label) }
fn leasehold_semaphore(this: &Leasehold, name: impl AsRef<str>, permits: u32) -> Lock { Leasehold::semaphore(this, name, permits) }
fn leasehold_take_over(this: &Leasehold, ticket: LeaseTicket) -> impl Future<Output = leasehold_core::Result<Lease>> + Send { Leasehold::take_over(this, ticket) }
implements!(Leasehold: Send + Sync + Unpin + Clone + Debug + OnHost);
implements!(leasehold::blocking::Leasehold: From<Leasehold>);

fn lease_pair_first(this: &LeasePair) -> &Lease { LeasePair::first(this) }
fn lease_pair_second(this: &LeasePair) -> &Lease { LeasePair::second(this) }
fn lease_pair_check(this: &LeasePair) -> leasehold_core::Result<(Token, Token), Lost> { LeasePair::check(this) }
fn lease_pair_ensure(this: &LeasePair, least: Duration) -> impl Future<Output = leasehold_core::Result<()>> + Send { LeasePair::ensure(this, least) }
fn lease_pair_remaining(this: &LeasePair) -> Duration { LeasePair::remaining(this) }
fn lease_pair_state(this: &LeasePair) -> LeaseState { LeasePair::state(this) }
fn lease_pair_lost(this: &LeasePair) -> impl Future<Output = Lost> + Send { LeasePair::lost(this) }
fn lease_pair_release(this: LeasePair) -> impl Future<Output = leasehold_core::Result<()>> + Send { LeasePair::release(this) }
implements!(LeasePair: Send + Sync + Unpin + Debug);
implements!(leasehold::blocking::LeasePair: From<LeasePair>);

fn lease_set_token_of(this: &LeaseSet, name: impl AsRef<str>) -> Option<Token> { LeaseSet::token_of(this, name) }
fn lease_set_tokens(this: &LeaseSet) -> impl Iterator<Item = (&LockName, Token)> + Send { LeaseSet::tokens(this) }
fn lease_set_leases(this: &LeaseSet) -> &[Lease] { LeaseSet::leases(this) }
fn lease_set_into_leases(this: LeaseSet) -> Vec<Lease> { LeaseSet::into_leases(this) }
fn lease_set_check(this: &LeaseSet) -> leasehold_core::Result<(), Lost> { LeaseSet::check(this) }
fn lease_set_remaining(this: &LeaseSet) -> Duration { LeaseSet::remaining(this) }
fn lease_set_state(this: &LeaseSet) -> LeaseState { LeaseSet::state(this) }
fn lease_set_ensure(this: &LeaseSet, least: Duration) -> impl Future<Output = leasehold_core::Result<()>> + Send { LeaseSet::ensure(this, least) }
fn lease_set_lost(this: &LeaseSet) -> impl Future<Output = Lost> + Send { LeaseSet::lost(this) }
fn lease_set_cancelled(this: &LeaseSet) -> tokio_util::sync::CancellationToken { LeaseSet::cancelled(this) }
fn lease_set_release(this: LeaseSet) -> impl Future<Output = leasehold_core::Result<()>> + Send { LeaseSet::release(this) }
implements!(LeaseSet: Send + Sync + Unpin + Debug);
implements!(leasehold::blocking::LeaseSet: From<LeaseSet>);

fn lease_state_variants(this: &LeaseState) {
    match this {
        LeaseState::Held => {}
        LeaseState::Endangered => {}
        LeaseState::Lost => {}
    }
}
implements!(LeaseState: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Hash);

fn lease_ticket_name(this: &LeaseTicket) -> &LockName { LeaseTicket::name(this) }
fn lease_ticket_token(this: &LeaseTicket) -> Token { LeaseTicket::token(this) }
fn lease_ticket_owner_id(this: &LeaseTicket) -> String { LeaseTicket::owner_id(this) }
fn lease_ticket_to_bytes(this: &LeaseTicket) -> Vec<u8> { LeaseTicket::to_bytes(this) }
fn lease_ticket_from_bytes(bytes: &[u8]) -> leasehold_core::Result<LeaseTicket> { LeaseTicket::from_bytes(bytes) }
implements!(LeaseTicket: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Clone + Debug);

fn lock_ttl(this: Lock, ttl: Duration) -> Lock { Lock::ttl(this, ttl) }
fn lock_grace(this: Lock, grace: Duration) -> Lock { Lock::grace(this, grace) }
fn lock_max_hold(this: Lock, most: Duration) -> Lock { Lock::max_hold(this, most) }
fn lock_note(this: Lock, note: impl AsRef<str>) -> Lock { Lock::note(this, note) }
fn lock_fair(this: Lock) -> Lock { Lock::fair(this) }
fn lock_anchored(this: Lock) -> Lock { Lock::anchored(this) }
fn lock_lock_delay(this: Lock, delay: Duration) -> Lock { Lock::lock_delay(this, delay) }
fn lock_at_least(this: Lock, least: Duration) -> Lock { Lock::at_least(this, least) }
fn lock_acquire(this: &Lock) -> impl Future<Output = leasehold_core::Result<Lease>> + Send { Lock::acquire(this) }
fn lock_acquire_within(this: &Lock, wait: Duration) -> impl Future<Output = leasehold_core::Result<Lease>> + Send { Lock::acquire_within(this, wait) }
fn lock_try_acquire(this: &Lock) -> impl Future<Output = leasehold_core::Result<Option<Lease>>> + Send { Lock::try_acquire(this) }
fn lock_attempt(this: &Lock) -> impl Future<Output = leasehold_core::Result<Lease>> + Send { Lock::attempt(this) }
fn lock_run<T>(this: &Lock, work: impl AsyncFnOnce(&Lease) -> T) -> impl Future<Output = leasehold_core::Result<T>> { Lock::run::<T>(this, work) }
fn lock_run_is_send<T: Send + Sync>(this: &Lock) -> impl Future<Output = leasehold_core::Result<T>> + Send { Lock::run::<T>(this, async |_| unreachable!()) }
fn lock_run_within<T>(this: &Lock, wait: Duration, work: impl AsyncFnOnce(&Lease) -> T) -> impl Future<Output = leasehold_core::Result<T>> { Lock::run_within::<T>(this, wait, work) }
fn lock_run_within_is_send<T: Send + Sync>(this: &Lock, wait: Duration) -> impl Future<Output = leasehold_core::Result<T>> + Send { Lock::run_within::<T>(this, wait, async |_| unreachable!()) }
fn lock_try_run<T>(this: &Lock, work: impl AsyncFnOnce(&Lease) -> T) -> impl Future<Output = leasehold_core::Result<Outcome<T>>> { Lock::try_run::<T>(this, work) }
fn lock_try_run_is_send<T: Send + Sync>(this: &Lock) -> impl Future<Output = leasehold_core::Result<Outcome<T>>> + Send { Lock::try_run::<T>(this, async |_| unreachable!()) }
fn lock_and(this: Lock, other: Lock) -> Both { Lock::and(this, other) }
fn lock_or_open(this: Lock) -> OpenLock { Lock::or_open(this) }
fn lock_or_else(this: Lock, second: Lock) -> BackedLock { Lock::or_else(this, second) }
fn lock_within(this: Lock, scope: &Scope) -> Lock { Lock::within(this, scope) }
fn lock_permits(this: Lock, permits: u32) -> Lock { Lock::permits(this, permits) }
implements!(Lock: Send + Sync + Unpin + Debug + Clone);
implements!(leasehold::blocking::Lock: From<Lock>);

fn lock_all_ttl(this: LockAll, ttl: Duration) -> LockAll { LockAll::ttl(this, ttl) }
fn lock_all_grace(this: LockAll, grace: Duration) -> LockAll { LockAll::grace(this, grace) }
fn lock_all_max_hold(this: LockAll, most: Duration) -> LockAll { LockAll::max_hold(this, most) }
fn lock_all_note(this: LockAll, note: impl AsRef<str>) -> LockAll { LockAll::note(this, note) }
fn lock_all_fair(this: LockAll) -> LockAll { LockAll::fair(this) }
fn lock_all_anchored(this: LockAll) -> LockAll { LockAll::anchored(this) }
fn lock_all_at_least(this: LockAll, least: Duration) -> LockAll { LockAll::at_least(this, least) }
fn lock_all_acquire(this: &LockAll) -> impl Future<Output = leasehold_core::Result<LeaseSet>> + Send { LockAll::acquire(this) }
fn lock_all_acquire_within(this: &LockAll, wait: Duration) -> impl Future<Output = leasehold_core::Result<LeaseSet>> + Send { LockAll::acquire_within(this, wait) }
fn lock_all_try_acquire(this: &LockAll) -> impl Future<Output = leasehold_core::Result<Option<LeaseSet>>> + Send { LockAll::try_acquire(this) }
fn lock_all_attempt(this: &LockAll) -> impl Future<Output = leasehold_core::Result<LeaseSet>> + Send { LockAll::attempt(this) }
fn lock_all_run<T>(this: &LockAll, work: impl AsyncFnOnce(&LeaseSet) -> T) -> impl Future<Output = leasehold_core::Result<T>> { LockAll::run::<T>(this, work) }
fn lock_all_run_is_send<T: Send + Sync>(this: &LockAll) -> impl Future<Output = leasehold_core::Result<T>> + Send { LockAll::run::<T>(this, async |_| unreachable!()) }
fn lock_all_run_within<T>(this: &LockAll, wait: Duration, work: impl AsyncFnOnce(&LeaseSet) -> T) -> impl Future<Output = leasehold_core::Result<T>> { LockAll::run_within::<T>(this, wait, work) }
fn lock_all_run_within_is_send<T: Send + Sync>(this: &LockAll, wait: Duration) -> impl Future<Output = leasehold_core::Result<T>> + Send { LockAll::run_within::<T>(this, wait, async |_| unreachable!()) }
fn lock_all_try_run<T>(this: &LockAll, work: impl AsyncFnOnce(&LeaseSet) -> T) -> impl Future<Output = leasehold_core::Result<Outcome<T>>> { LockAll::try_run::<T>(this, work) }
fn lock_all_try_run_is_send<T: Send + Sync>(this: &LockAll) -> impl Future<Output = leasehold_core::Result<Outcome<T>>> + Send { LockAll::try_run::<T>(this, async |_| unreachable!()) }
implements!(LockAll: Send + Sync + Unpin + Debug + Clone);
implements!(leasehold::blocking::LockAll: From<LockAll>);
