//! `leasehold::blocking`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::fmt::Debug;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use leasehold::{
    AfterTerm, AsyncLedger, Bare, LeaseState, LeaseTicket, Observer, OnceOutcome, OpenRun, Outcome,
};
use leasehold::blocking::{
    Backed, BackedLock, Both, Builder, Election, HandOver, Held, LeaderWatch, Lease, LeasePair, LeaseSet,
    Leasehold, Lock, LockAll, Once, OnceRun, OpenLock, RwLock, Scope, Term,
};
use leasehold::config::OnceAfter;
use leasehold::sim::OnHost;
use leasehold_core::{
    Capabilities, Check, Clock, Holder, LockName, Lost, Owner, Share, Snapshot, Store, StoreUrl, Token,
};

fn backed_variants(this: &Backed) {
    match this {
        Backed::First(f0) => { let _: &Lease = f0; }
        Backed::Second(f0) => { let _: &Lease = f0; }
    }
}
fn backed_lease(this: &Backed) -> &Lease { Backed::lease(this) }
fn backed_into_lease(this: Backed) -> Lease { Backed::into_lease(this) }
fn backed_into_async(this: Backed) -> leasehold::Backed { Backed::into_async(this) }
implements!(Backed: Send + Sync + Unpin + Debug + From<leasehold::Backed>);

fn backed_lock_acquire(this: &BackedLock) -> leasehold_core::Result<Backed> { BackedLock::acquire(this) }
fn backed_lock_acquire_within(this: &BackedLock, most: Duration) -> leasehold_core::Result<Backed> { BackedLock::acquire_within(this, most) }
fn backed_lock_attempt(this: &BackedLock) -> leasehold_core::Result<Backed> { BackedLock::attempt(this) }
fn backed_lock_run<T>(this: &BackedLock, work: impl FnOnce(&Backed) -> T) -> leasehold_core::Result<T> { BackedLock::run::<T>(this, work) }
fn backed_lock_run_within<T>(this: &BackedLock, most: Duration, work: impl FnOnce(&Backed) -> T) -> leasehold_core::Result<T> { BackedLock::run_within::<T>(this, most, work) }
fn backed_lock_try_run<T>(this: &BackedLock, work: impl FnOnce(&Backed) -> T) -> leasehold_core::Result<Outcome<T>> { BackedLock::try_run::<T>(this, work) }
fn backed_lock_into_async(this: BackedLock) -> leasehold::BackedLock { BackedLock::into_async(this) }
implements!(BackedLock: Send + Sync + Unpin + Debug + Clone + From<leasehold::BackedLock>);

fn both_acquire(this: &Both) -> leasehold_core::Result<LeasePair> { Both::acquire(this) }
fn both_acquire_within(this: &Both, most: Duration) -> leasehold_core::Result<LeasePair> { Both::acquire_within(this, most) }
fn both_try_acquire(this: &Both) -> leasehold_core::Result<Option<LeasePair>> { Both::try_acquire(this) }
fn both_attempt(this: &Both) -> leasehold_core::Result<LeasePair> { Both::attempt(this) }
fn both_run<T>(this: &Both, work: impl FnOnce(&LeasePair) -> T) -> leasehold_core::Result<T> { Both::run::<T>(this, work) }
fn both_run_within<T>(this: &Both, most: Duration, work: impl FnOnce(&LeasePair) -> T) -> leasehold_core::Result<T> { Both::run_within::<T>(this, most, work) }
fn both_try_run<T>(this: &Both, work: impl FnOnce(&LeasePair) -> T) -> leasehold_core::Result<Outcome<T>> { Both::try_run::<T>(this, work) }
fn both_into_async(this: Both) -> leasehold::Both { Both::into_async(this) }
implements!(Both: Send + Sync + Unpin + Debug + Clone + From<leasehold::Both>);

fn builder_namespace(this: Builder, namespace: impl Into<String>) -> Builder { Builder::namespace(this, namespace) }
fn builder_timeout(this: Builder, timeout: Duration) -> Builder { Builder::timeout(this, timeout) }
fn builder_owner(this: Builder, owner: Owner) -> Builder { Builder::owner(this, owner) }
fn builder_program(this: Builder, program: impl Into<String>) -> Builder { Builder::program(this, program) }
fn builder_observer(this: Builder, observer: Arc<dyn Observer>) -> Builder { Builder::observer(this, observer) }
fn builder_clock(this: Builder, clock: Clock) -> Builder { Builder::clock(this, clock) }
fn builder_detached(this: Builder) -> Builder { Builder::detached(this) }
fn builder_connect(this: Builder, url: &str) -> leasehold_core::Result<Leasehold> { Builder::connect(this, url) }
fn builder_open(this: Builder, url: StoreUrl) -> leasehold_core::Result<Leasehold> { Builder::open(this, url) }
fn builder_store(this: Builder, store: Arc<dyn Store>) -> Leasehold { Builder::store(this, store) }
fn builder_memory(this: Builder) -> Leasehold { Builder::memory(this) }
implements!(Builder: Send + Sync + Unpin + Debug + Default + From<leasehold::Builder>);

fn election_ttl(this: Election, ttl: Duration) -> Election { Election::ttl(this, ttl) }
fn election_grace(this: Election, grace: Duration) -> Election { Election::grace(this, grace) }
fn election_note(this: Election, note: impl AsRef<str>) -> Election { Election::note(this, note) }
fn election_campaign(this: &Election) -> leasehold_core::Result<Term> { Election::campaign(this) }
fn election_lead<V: AfterTerm>(this: &Election, work: impl FnMut(Term) -> V) -> leasehold_core::Result<V::Stop> { Election::lead::<V>(this, work) }
fn election_watch(this: &Election) -> LeaderWatch { Election::watch(this) }
fn election_into_async(this: Election) -> leasehold::Election { Election::into_async(this) }
implements!(Election: Send + Sync + Unpin + Debug + Clone + From<leasehold::Election>);

fn hand_over_ticket(this: &HandOver) -> &LeaseTicket { HandOver::ticket(this) }
fn hand_over_name(this: &HandOver) -> &LockName { HandOver::name(this) }
fn hand_over_taken(this: HandOver) -> leasehold_core::Result<()> { HandOver::taken(this) }
fn hand_over_taken_within(this: HandOver, most: Duration) -> leasehold_core::Result<bool> { HandOver::taken_within(this, most) }
fn hand_over_into_async(this: HandOver) -> leasehold::HandOver { HandOver::into_async(this) }
implements!(HandOver: Send + Sync + Unpin + Debug + From<leasehold::HandOver>);

fn held_variants(this: &Held) {
    match this {
        Held::Lease(f0) => { let _: &Lease = f0; }
        Held::Open(f0) => { let _: &OpenRun = f0; }
    }
}
fn held_lease(this: &Held) -> Option<&Lease> { Held::lease(this) }
fn held_release(this: Held) -> leasehold_core::Result<()> { Held::release(this) }
fn held_into_async(this: Held) -> leasehold::Held { Held::into_async(this) }
implements!(Held: Send + Sync + Unpin + Debug + From<leasehold::Held>);

fn leader_watch_latest(this: &LeaderWatch) -> Option<Holder> { LeaderWatch::latest(this) }
fn leader_watch_changed(this: &mut LeaderWatch) -> leasehold_core::Result<Option<Holder>> { LeaderWatch::changed(this) }
fn leader_watch_changed_within(this: &mut LeaderWatch, most: Duration) -> leasehold_core::Result<bool> { LeaderWatch::changed_within(this, most) }
fn leader_watch_into_async(this: LeaderWatch) -> leasehold::LeaderWatch { LeaderWatch::into_async(this) }
implements!(LeaderWatch: Send + Sync + Unpin + Debug + Clone + From<leasehold::LeaderWatch>);

fn lease_name(this: &Lease) -> &LockName { Lease::name(this) }
fn lease_token(this: &Lease) -> Token { Lease::token(this) }
fn lease_owner_id(this: &Lease) -> &str { Lease::owner_id(this) }
fn lease_ttl(this: &Lease) -> Duration { Lease::ttl(this) }
fn lease_remaining(this: &Lease) -> Duration { Lease::remaining(this) }
fn lease_state(this: &Lease) -> LeaseState { Lease::state(this) }
fn lease_cancelled(this: &Lease) -> tokio_util::sync::CancellationToken { Lease::cancelled(this) }
fn lease_share(this: &Lease) -> Share { Lease::share(this) }
fn lease_upgrade(this: &mut Lease) -> leasehold_core::Result<Token> { Lease::upgrade(this) }
fn lease_upgrade_within(this: &mut Lease, most: Duration) -> leasehold_core::Result<Token> { Lease::upgrade_within(this, most) }
fn lease_try_upgrade(this: &mut Lease) -> leasehold_core::Result<Option<Token>> { Lease::try_upgrade(this) }
fn lease_downgrade(this: &mut Lease) -> leasehold_core::Result<()> { Lease::downgrade(this) }
fn lease_ensure(this: &Lease, least: Duration) -> leasehold_core::Result<()> { Lease::ensure(this, least) }
fn lease_lost(this: &Lease) -> Lost { Lease::lost(this) }
fn lease_endangered(this: &Lease) { Lease::endangered(this) }
fn lease_changed(this: &Lease) { Lease::changed(this) }
fn lease_ticket(this: &Lease) -> leasehold_core::Result<LeaseTicket> { Lease::ticket(this) }
fn lease_unused(this: Lease) -> Lease { Lease::unused(this) }
fn lease_check(this: &Lease) -> leasehold_core::Result<Token, Lost> { Lease::check(this) }
fn lease_is_lost(this: &Lease) -> bool { Lease::is_lost(this) }
fn lease_lost_within(this: &Lease, most: Duration) -> Option<Lost> { Lease::lost_within(this, most) }
fn lease_release(this: Lease) -> leasehold_core::Result<()> { Lease::release(this) }
fn lease_release_closed(this: Lease, lasting: Duration, note: &str) -> leasehold_core::Result<()> { Lease::release_closed(this, lasting, note) }
fn lease_keep(this: Lease) { Lease::keep(this) }
fn lease_hand_over(this: Lease) -> leasehold_core::Result<HandOver> { Lease::hand_over(this) }
fn lease_into_async(this: Lease) -> leasehold::Lease { Lease::into_async(this) }
implements!(Lease: Send + Sync + Unpin + Debug + From<leasehold::Lease> + OnHost);

fn leasehold_connect(url: &str) -> leasehold_core::Result<Leasehold> { Leasehold::connect(url) }
fn leasehold_from_env() -> leasehold_core::Result<Leasehold> { Leasehold::from_env() }
fn leasehold_memory() -> Leasehold { Leasehold::memory() }
fn leasehold_builder() -> Builder { Leasehold::builder() }
fn leasehold_lock(this: &Leasehold, name: impl AsRef<str>) -> Lock { Leasehold::lock(this, name) }
fn leasehold_rwlock(this: &Leasehold, name: impl AsRef<str>) -> RwLock { Leasehold::rwlock(this, name) }
fn leasehold_semaphore(this: &Leasehold, name: impl AsRef<str>, permits: u32) -> Lock { Leasehold::semaphore(this, name, permits) }
fn leasehold_lock_all(this: &Leasehold, names: impl IntoIterator<Item = impl AsRef<str>>) -> LockAll { Leasehold::lock_all(this, names) }
fn leasehold_election(this: &Leasehold, name: impl AsRef<str>) -> Election { Leasehold::election(this, name) }
fn leasehold_once(this: &Leasehold, key: impl AsRef<str>) -> Once { Leasehold::once(this, key) }
fn leasehold_once_per(this: &Leasehold, period: impl AsRef<str>, name: impl AsRef<str>) -> Once { Leasehold::once_per(this, period, name) }
fn leasehold_scope(this: &Leasehold, label: impl AsRef<str>) -> Scope { Leasehold::scope(this, label) }
fn leasehold_resume(this: &Leasehold, ticket: LeaseTicket) -> leasehold_core::Result<Lease> { Leasehold::resume(this, ticket) }
fn leasehold_take_over(this: &Leasehold, ticket: LeaseTicket) -> leasehold_core::Result<Lease> { Leasehold::take_over(this, ticket) }
fn leasehold_inspect(this: &Leasehold, name: impl AsRef<str>) -> leasehold_core::Result<Snapshot> { Leasehold::inspect(this, name) }
fn leasehold_list(this: &Leasehold, prefix: &str) -> leasehold_core::Result<Vec<LockName>> { Leasehold::list(this, prefix) }
fn leasehold_checkup(this: &Leasehold, ttl: Duration) -> leasehold_core::Result<Vec<Check>> { Leasehold::checkup(this, ttl) }
fn leasehold_bare(this: &Leasehold, prefix: &str, at_once: usize, lasting: Duration) -> leasehold_core::Result<Option<Bare>> { Leasehold::bare(this, prefix, at_once, lasting) }
fn leasehold_find(this: &Leasehold, name: impl AsRef<str>, token: Token) -> leasehold_core::Result<Option<LeaseTicket>> { Leasehold::find(this, name, token) }
fn leasehold_break_lease(this: &Leasehold, name: impl AsRef<str>, token: Token) -> leasehold_core::Result<Option<Holder>> { Leasehold::break_lease(this, name, token) }
fn leasehold_life(this: &Leasehold) -> leasehold_core::Result<Option<OwnedFd>> { Leasehold::life(this) }
fn leasehold_capabilities(this: &Leasehold) -> &Capabilities { Leasehold::capabilities(this) }
fn leasehold_store(this: &Leasehold) -> &str { Leasehold::store(this) }
fn leasehold_owner(this: &Leasehold) -> &Owner { Leasehold::owner(this) }
fn leasehold_namespace(this: &Leasehold) -> &str { Leasehold::namespace(this) }
fn leasehold_clock(this: &Leasehold) -> &Clock { Leasehold::clock(this) }
fn leasehold_created_store(this: &Leasehold) -> Option<&str> { Leasehold::created_store(this) }
fn leasehold_with_ledger<T: Send + 'static>(this: &Leasehold, work: impl AsyncLedger<T>) -> leasehold_core::Result<T> { Leasehold::with_ledger::<T>(this, work) }
fn leasehold_read_ledger<T: Send + 'static>(this: &Leasehold, work: impl AsyncLedger<T> + Clone) -> leasehold_core::Result<T> { Leasehold::read_ledger::<T>(this, work) }
fn leasehold_close(this: Leasehold) -> leasehold_core::Result<()> { Leasehold::close(this) }
fn leasehold_into_async(this: Leasehold) -> leasehold::Leasehold { Leasehold::into_async(this) }
implements!(Leasehold: Send + Sync + Unpin + Debug + Clone + From<leasehold::Leasehold> + OnHost);

fn lease_pair_remaining(this: &LeasePair) -> Duration { LeasePair::remaining(this) }
fn lease_pair_state(this: &LeasePair) -> LeaseState { LeasePair::state(this) }
fn lease_pair_ensure(this: &LeasePair, least: Duration) -> leasehold_core::Result<()> { LeasePair::ensure(this, least) }
fn lease_pair_lost(this: &LeasePair) -> Lost { LeasePair::lost(this) }
fn lease_pair_release(this: LeasePair) -> leasehold_core::Result<()> { LeasePair::release(this) }
fn lease_pair_first(this: &LeasePair) -> &Lease { LeasePair::first(this) }
fn lease_pair_second(this: &LeasePair) -> &Lease { LeasePair::second(this) }
fn lease_pair_check(this: &LeasePair) -> leasehold_core::Result<(Token, Token), Lost> { LeasePair::check(this) }
fn lease_pair_lost_within(this: &LeasePair, most: Duration) -> Option<Lost> { LeasePair::lost_within(this, most) }
fn lease_pair_into_async(this: LeasePair) -> leasehold::LeasePair { LeasePair::into_async(this) }
implements!(LeasePair: Send + Sync + Unpin + From<leasehold::LeasePair> + Debug);

fn lease_set_tokens(this: &LeaseSet) -> impl Iterator<Item = (&LockName, Token)> + Send { LeaseSet::tokens(this) }
fn lease_set_remaining(this: &LeaseSet) -> Duration { LeaseSet::remaining(this) }
fn lease_set_state(this: &LeaseSet) -> LeaseState { LeaseSet::state(this) }
fn lease_set_cancelled(this: &LeaseSet) -> tokio_util::sync::CancellationToken { LeaseSet::cancelled(this) }
fn lease_set_ensure(this: &LeaseSet, least: Duration) -> leasehold_core::Result<()> { LeaseSet::ensure(this, least) }
fn lease_set_lost(this: &LeaseSet) -> Lost { LeaseSet::lost(this) }
fn lease_set_release(this: LeaseSet) -> leasehold_core::Result<()> { LeaseSet::release(this) }
fn lease_set_token_of(this: &LeaseSet, name: impl AsRef<str>) -> Option<Token> { LeaseSet::token_of(this, name) }
fn lease_set_leases(this: &LeaseSet) -> &[Lease] { LeaseSet::leases(this) }
fn lease_set_into_leases(this: LeaseSet) -> Vec<Lease> { LeaseSet::into_leases(this) }
fn lease_set_check(this: &LeaseSet) -> leasehold_core::Result<(), Lost> { LeaseSet::check(this) }
fn lease_set_lost_within(this: &LeaseSet, most: Duration) -> Option<Lost> { LeaseSet::lost_within(this, most) }
fn lease_set_into_async(this: LeaseSet) -> leasehold::LeaseSet { LeaseSet::into_async(this) }
implements!(LeaseSet: Send + Sync + Unpin + From<leasehold::LeaseSet> + Debug);

fn lock_ttl(this: Lock, ttl: Duration) -> Lock { Lock::ttl(this, ttl) }
fn lock_grace(this: Lock, grace: Duration) -> Lock { Lock::grace(this, grace) }
fn lock_max_hold(this: Lock, most: Duration) -> Lock { Lock::max_hold(this, most) }
fn lock_note(this: Lock, note: impl AsRef<str>) -> Lock { Lock::note(this, note) }
fn lock_fair(this: Lock) -> Lock { Lock::fair(this) }
fn lock_anchored(this: Lock) -> Lock { Lock::anchored(this) }
fn lock_lock_delay(this: Lock, delay: Duration) -> Lock { Lock::lock_delay(this, delay) }
fn lock_at_least(this: Lock, least: Duration) -> Lock { Lock::at_least(this, least) }
fn lock_permits(this: Lock, permits: u32) -> Lock { Lock::permits(this, permits) }
fn lock_acquire(this: &Lock) -> leasehold_core::Result<Lease> { Lock::acquire(this) }
fn lock_acquire_within(this: &Lock, most: Duration) -> leasehold_core::Result<Lease> { Lock::acquire_within(this, most) }
fn lock_try_acquire(this: &Lock) -> leasehold_core::Result<Option<Lease>> { Lock::try_acquire(this) }
fn lock_attempt(this: &Lock) -> leasehold_core::Result<Lease> { Lock::attempt(this) }
fn lock_run_within<T>(this: &Lock, most: Duration, work: impl FnOnce(&Lease) -> T) -> leasehold_core::Result<T> { Lock::run_within::<T>(this, most, work) }
fn lock_try_run<T>(this: &Lock, work: impl FnOnce(&Lease) -> T) -> leasehold_core::Result<Outcome<T>> { Lock::try_run::<T>(this, work) }
fn lock_within(this: Lock, scope: &Scope) -> Lock { Lock::within(this, scope) }
fn lock_and(this: Lock, other: Lock) -> Both { Lock::and(this, other) }
fn lock_or_open(this: Lock) -> OpenLock { Lock::or_open(this) }
fn lock_or_else(this: Lock, second: Lock) -> BackedLock { Lock::or_else(this, second) }
fn lock_run<T>(this: &Lock, work: impl FnOnce(&Lease) -> T) -> leasehold_core::Result<T> { Lock::run::<T>(this, work) }
fn lock_into_async(this: Lock) -> leasehold::Lock { Lock::into_async(this) }
implements!(Lock: Send + Sync + Unpin + Debug + Clone + From<leasehold::Lock>);

fn lock_all_ttl(this: LockAll, ttl: Duration) -> LockAll { LockAll::ttl(this, ttl) }
fn lock_all_grace(this: LockAll, grace: Duration) -> LockAll { LockAll::grace(this, grace) }
fn lock_all_max_hold(this: LockAll, most: Duration) -> LockAll { LockAll::max_hold(this, most) }
fn lock_all_note(this: LockAll, note: impl AsRef<str>) -> LockAll { LockAll::note(this, note) }
fn lock_all_fair(this: LockAll) -> LockAll { LockAll::fair(this) }
fn lock_all_anchored(this: LockAll) -> LockAll { LockAll::anchored(this) }
fn lock_all_at_least(this: LockAll, least: Duration) -> LockAll { LockAll::at_least(this, least) }
fn lock_all_acquire(this: &LockAll) -> leasehold_core::Result<LeaseSet> { LockAll::acquire(this) }
fn lock_all_acquire_within(this: &LockAll, most: Duration) -> leasehold_core::Result<LeaseSet> { LockAll::acquire_within(this, most) }
fn lock_all_try_acquire(this: &LockAll) -> leasehold_core::Result<Option<LeaseSet>> { LockAll::try_acquire(this) }
fn lock_all_attempt(this: &LockAll) -> leasehold_core::Result<LeaseSet> { LockAll::attempt(this) }
fn lock_all_run<T>(this: &LockAll, work: impl FnOnce(&LeaseSet) -> T) -> leasehold_core::Result<T> { LockAll::run::<T>(this, work) }
fn lock_all_run_within<T>(this: &LockAll, most: Duration, work: impl FnOnce(&LeaseSet) -> T) -> leasehold_core::Result<T> { LockAll::run_within::<T>(this, most, work) }
fn lock_all_try_run<T>(this: &LockAll, work: impl FnOnce(&LeaseSet) -> T) -> leasehold_core::Result<Outcome<T>> { LockAll::try_run::<T>(this, work) }
fn lock_all_into_async(this: LockAll) -> leasehold::LockAll { LockAll::into_async(this) }
implements!(LockAll: Send + Sync + Unpin + Debug + Clone + From<leasehold::LockAll>);

fn once_remember(this: Once, lasting: Duration) -> Once { Once::remember(this, lasting) }
fn once_tz(this: Once, zone: impl AsRef<str>) -> Once { Once::tz(this, zone) }
fn once_after(this: Once, after: OnceAfter) -> Once { Once::after(this, after) }
fn once_ttl(this: Once, ttl: Duration) -> Once { Once::ttl(this, ttl) }
fn once_max_hold(this: Once, most: Duration) -> Once { Once::max_hold(this, most) }
fn once_note(this: Once, note: impl AsRef<str>) -> Once { Once::note(this, note) }
fn once_forget(this: &Once) -> leasehold_core::Result<bool> { Once::forget(this) }
fn once_run<T, E>(this: &Once, work: impl FnOnce(&OnceRun) -> leasehold_core::Result<T, E>) -> leasehold_core::Result<OnceOutcome<T, E>> { Once::run::<T, E>(this, work) }
fn once_run_within<T, E>(this: &Once, most: Duration, work: impl FnOnce(&OnceRun) -> leasehold_core::Result<T, E>) -> leasehold_core::Result<OnceOutcome<T, E>> { Once::run_within::<T, E>(this, most, work) }
fn once_into_async(this: Once) -> leasehold::Once { Once::into_async(this) }
implements!(Once: Send + Sync + Unpin + Debug + Clone + From<leasehold::Once>);

fn once_run_token(this: &OnceRun) -> Token { OnceRun::token(this) }
fn once_run_remember_text(this: &OnceRun, text: impl Into<String>) -> leasehold_core::Result<()> { OnceRun::remember_text(this, text) }
fn once_run_remember_value(this: &OnceRun, value: &impl serde::Serialize) -> leasehold_core::Result<()> { OnceRun::remember_value(this, value) }
fn once_run_lease(this: &OnceRun) -> &Lease { OnceRun::lease(this) }
fn once_run_check(this: &OnceRun) -> leasehold_core::Result<Token, Lost> { OnceRun::check(this) }
implements!(OnceRun: Send + Sync + Unpin + Debug);

fn open_lock_acquire(this: &OpenLock) -> leasehold_core::Result<Held> { OpenLock::acquire(this) }
fn open_lock_acquire_within(this: &OpenLock, most: Duration) -> leasehold_core::Result<Held> { OpenLock::acquire_within(this, most) }
fn open_lock_attempt(this: &OpenLock) -> leasehold_core::Result<Held> { OpenLock::attempt(this) }
fn open_lock_run<T>(this: &OpenLock, work: impl FnOnce(&Held) -> T) -> leasehold_core::Result<T> { OpenLock::run::<T>(this, work) }
fn open_lock_run_within<T>(this: &OpenLock, most: Duration, work: impl FnOnce(&Held) -> T) -> leasehold_core::Result<T> { OpenLock::run_within::<T>(this, most, work) }
fn open_lock_try_run<T>(this: &OpenLock, work: impl FnOnce(&Held) -> T) -> leasehold_core::Result<Outcome<T>> { OpenLock::try_run::<T>(this, work) }
fn open_lock_into_async(this: OpenLock) -> leasehold::OpenLock { OpenLock::into_async(this) }
implements!(OpenLock: Send + Sync + Unpin + Debug + Clone + From<leasehold::OpenLock>);

fn rw_lock_read(this: &RwLock) -> Lock { RwLock::read(this) }
fn rw_lock_write(this: &RwLock) -> Lock { RwLock::write(this) }
fn rw_lock_upgradeable(this: &RwLock) -> Lock { RwLock::upgradeable(this) }
fn rw_lock_into_async(this: RwLock) -> leasehold::RwLock { RwLock::into_async(this) }
implements!(RwLock: Send + Sync + Unpin + Debug + Clone + From<leasehold::RwLock>);

fn scope_lock(this: &Scope, name: impl AsRef<str>) -> Lock { Scope::lock(this, name) }
fn scope_label(this: &Scope) -> &str { Scope::label(this) }
fn scope_into_async(this: Scope) -> leasehold::Scope { Scope::into_async(this) }
implements!(Scope: Send + Sync + Unpin + Debug + Clone + From<leasehold::Scope>);

fn term_name(this: &Term) -> &LockName { Term::name(this) }
fn term_token(this: &Term) -> Token { Term::token(this) }
fn term_owner_id(this: &Term) -> &str { Term::owner_id(this) }
fn term_remaining(this: &Term) -> Duration { Term::remaining(this) }
fn term_cancelled(this: &Term) -> tokio_util::sync::CancellationToken { Term::cancelled(this) }
fn term_ends(this: &Term) -> Lost { Term::ends(this) }
fn term_resign(this: Term) -> leasehold_core::Result<()> { Term::resign(this) }
fn term_check(this: &Term) -> leasehold_core::Result<Token, Lost> { Term::check(this) }
fn term_is_cancelled(this: &Term) -> bool { Term::is_cancelled(this) }
fn term_ends_within(this: &Term, most: Duration) -> Option<Lost> { Term::ends_within(this, most) }
fn term_into_async(this: Term) -> leasehold::Term { Term::into_async(this) }
implements!(Term: Send + Sync + Unpin + Debug + From<leasehold::Term>);
