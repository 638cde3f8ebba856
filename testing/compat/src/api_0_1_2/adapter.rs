//! `leasehold_adapter`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::time::Duration;

use futures_util::stream::BoxStream;
use leasehold_adapter::{
    Adapter, Backend, Changes, Connection, Document, Failure, Foreign, Holder, Key, Kind, Page, Profile,
    Query, Read, Timing, Write, Written,
};
use leasehold_core::{
    Check, Clock, Code, Doctor, Error, ErrorDetail, Ledger, LockName, Op, ServerTime, Store, StoreErrorKind,
    Sweeper, Wake,
};

fn adapter_new<B: Backend>(backend: B) -> Adapter<B> { Adapter::new(backend) }
fn adapter_with_clock<B: Backend>(backend: B, clock: Clock) -> Adapter<B> { Adapter::with_clock(backend, clock) }
implements!(Adapter<MinimalBackend>: Send + Sync + Unpin + Store + Ledger + Sweeper + Doctor + Clone + Display + Debug);

fn backend_supertraits<T: Backend>(value: T) -> impl Display + Send + Sync + 'static { value }
struct MinimalBackend;
impl Display for MinimalBackend { fn fmt(&self, _: &mut std::fmt::Formatter<'_>) -> std::fmt::Result { unreachable!() } }
#[async_trait::async_trait]
impl Backend for MinimalBackend {
    type Connection = MinimalConnection;
    fn profile(&self) -> Profile { unreachable!() }
    async fn connect(&self) -> leasehold_adapter::Result<Self::Connection> { unreachable!() }
}
fn backend_connection_bounds<T: Backend>(value: T::Connection) -> impl Connection { value }

fn changes_alias(same: leasehold_adapter::Changes) -> BoxStream<'static, ()> { same }

fn connection_supertraits<T: Connection>(value: T) -> impl Send + Sync + 'static { value }
struct MinimalConnection;
#[async_trait::async_trait]
impl Connection for MinimalConnection {
    type Version = u8;
    async fn read(&self, _: &Key, _: bool) -> leasehold_adapter::Result<Read<Self::Version>> { unreachable!() }
    async fn write(&self, _: &Key, _: Option<&Self::Version>, _: &Write) -> leasehold_adapter::Result<Option<Written<Self::Version>>> { unreachable!() }
    async fn delete(&self, _: &Key, _: &Self::Version) -> leasehold_adapter::Result<bool> { unreachable!() }
    async fn list(&self, _: &Query) -> leasehold_adapter::Result<Page<Self::Version>> { unreachable!() }
}
struct FullConnection;
#[async_trait::async_trait]
impl Connection for FullConnection {
    type Version = u8;
    async fn read(&self, _: &Key, _: bool) -> leasehold_adapter::Result<Read<Self::Version>> { unreachable!() }
    async fn write(&self, _: &Key, _: Option<&Self::Version>, _: &Write) -> leasehold_adapter::Result<Option<Written<Self::Version>>> { unreachable!() }
    async fn delete(&self, _: &Key, _: &Self::Version) -> leasehold_adapter::Result<bool> { unreachable!() }
    async fn list(&self, _: &Query) -> leasehold_adapter::Result<Page<Self::Version>> { unreachable!() }
    async fn watch(&self, _: &Key) -> leasehold_adapter::Result<Option<Changes>> { unreachable!() }
    async fn refresh(&self, _: &Key, _: &str) -> leasehold_adapter::Result<()> { unreachable!() }
    fn revision(_: &Self::Version) -> Option<u64> { unreachable!() }
    async fn describe(&self) -> leasehold_adapter::Result<String> { unreachable!() }
    async fn checkup(&self) -> leasehold_adapter::Result<Vec<Check>> { unreachable!() }
    async fn close(&self) { unreachable!() }
}
fn connection_version_bounds<T: Connection>(value: T::Version) -> impl Clone + Send + Sync + 'static { value }

fn document_literal<V>(text: String, version: V, foreign: Option<Foreign>, refreshed: Vec<(String, ServerTime)>) -> Document<V> { Document { text, version, foreign, refreshed } }
fn document_new<V>(text: String, version: V) -> Document<V> { Document::new(text, version) }
implements!(Document<u8>: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone);

fn foreign_literal(identity: String, ttl: Duration, renewed: Option<ServerTime>) -> Foreign { Foreign { identity, ttl, renewed } }
implements!(Foreign: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq + Hash);

fn holder_variants(this: &Holder) {
    match this {
        Holder::Nobody => {}
        Holder::Foreign => {}
        Holder::Own { identity, ttl, renewed } => { let _: &String = identity; let _: &Duration = ttl; let _: &ServerTime = renewed; }
    }
}
implements!(Holder: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq);

fn key_literal(kind: Kind, name: String) -> Key { Key { kind, name } }
implements!(Key: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq + Hash);

fn kind_variants(this: &Kind) {
    match this {
        Kind::Lock => {}
        Kind::Markers => {}
        Kind::History => {}
        Kind::Archive => {}
        _ => {}
    }
}
const fn kind_as_str(this: Kind) -> &'static str { Kind::as_str(this) }
implements!(Kind: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Hash);

fn page_literal<V>(documents: Vec<(String, Read<V>)>, next: Option<String>) -> Page<V> { Page { documents, next } }
implements!(Page<u8>: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone);

fn profile_field_timing(this: &Profile) { let _: &Timing = &this.timing; }
fn profile_field_wake(this: &Profile) { let _: &Wake = &this.wake; }
fn profile_field_has_refresh(this: &Profile) { let _: &bool = &this.has_refresh; }
fn profile_field_max_bytes(this: &Profile) { let _: &usize = &this.max_bytes; }
fn profile_field_timeout(this: &Profile) { let _: &Duration = &this.timeout; }
fn profile_new(timing: Timing) -> Profile { Profile::new(timing) }
implements!(Profile: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone);

fn query_field_kind(this: &Query) { let _: &Kind = &this.kind; }
fn query_field_from(this: &Query) { let _: &Option<String> = &this.from; }
fn query_field_prefix(this: &Query) { let _: &String = &this.prefix; }
fn query_field_only_active(this: &Query) { let _: &bool = &this.only_active; }
fn query_field_written_since(this: &Query) { let _: &Option<ServerTime> = &this.written_since; }
implements!(Query: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone);

fn read_literal<V>(document: Option<Document<V>>, now: ServerTime, may_be_stale: bool) -> Read<V> { Read { document, now, may_be_stale } }
implements!(Read<u8>: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone);

fn result_alias<T, E>(same: leasehold_adapter::Result<T, E>) -> std::result::Result<T, E> { same }

fn timing_variants(this: &Timing) {
    match this {
        Timing::StoreClock => {}
        Timing::Observed => {}
        _ => {}
    }
}
implements!(Timing: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq);

fn write_field_text(this: &Write) { let _: &String = &this.text; }
fn write_field_holder(this: &Write) { let _: &Holder = &this.holder; }
fn write_field_wakes(this: &Write) { let _: &bool = &this.wakes; }
fn write_field_is_active(this: &Write) { let _: &bool = &this.is_active; }
fn write_field_departed(this: &Write) { let _: &Vec<String> = &this.departed; }
implements!(Write: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone);

fn written_literal<V>(version: V, now: ServerTime) -> Written<V> { Written { version, now } }
implements!(Written<u8>: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone);

fn result_default_error(same: leasehold_adapter::Result<u8>) -> Result<u8, Failure> { same }

fn failure_new(kind: StoreErrorKind, message: impl Into<String>) -> Failure { Failure::new(kind, message) }
fn failure_foreign(message: impl Into<String>) -> Failure { Failure::foreign(message) }
fn failure_code(this: Failure, code: Code) -> Failure { Failure::code(this, code) }
fn failure_help(this: Failure, help: impl Into<String>) -> Failure { Failure::help(this, help) }
fn failure_detail(this: Failure, detail: ErrorDetail) -> Failure { Failure::detail(this, detail) }
fn failure_because(this: Failure, source: impl std::error::Error + Send + Sync + 'static) -> Failure { Failure::because(this, source) }
fn failure_unknown(this: Failure) -> Failure { Failure::unknown(this) }
fn failure_message(this: &Failure) -> &str { Failure::message(this) }
fn failure_into_error(this: Failure, op: Op, name: Option<&LockName>, store: &str) -> Error { Failure::into_error(this, op, name, store) }
implements!(Failure: Send + Sync + Unpin + Debug + Clone);
