//! What Leasehold's bindings for other languages, its CLI and its HTTP service need beyond the public API. It may change in
//! any release.

mod closing;
pub mod detached;
pub mod export;
pub mod idempotent;
pub mod job;
pub mod leases;
pub mod lock;
pub mod log;
pub mod schedule;
mod target;
pub mod timed;

use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;

pub use leasehold_core::Process;
pub use leasehold_core::poison::IgnorePoison;
use leasehold_core::{Check, Health, Result};

pub use self::closing::{abandon, abandon_term, close_when_idle, let_expire, let_term_expire, stopped};
pub use self::target::Target;
use crate::client::Leasehold;
use crate::client::builder::Builder;
pub use crate::client::login::Login;
pub use crate::client::shared_read::SharedRead;
pub use crate::engine::claim::is_unconfirmed;
use crate::engine::ops::acquire;
pub use crate::engine::shared::paths::Paths;
use crate::engine::state::caller::poll_as_thread;
pub use crate::engine::thread::descriptors::Epoch;
pub use crate::engine::thread::exit::flush_before_exit;
use crate::lease::Lease;
pub use crate::lease::admin::{Broken, break_lease, remove_expired};
use crate::primitives::election::Election;
use crate::primitives::election::term::Term;
use crate::primitives::multi::LockAll;
use crate::primitives::mutex::Lock;
pub use crate::store::open::ForkPause;

/// Returns the client's timeout for one request.
#[must_use]
pub fn timeout_of(client: &Leasehold) -> Duration {
    client.client.shared.timeout
}

/// Polls a future for a thread that blocks on it, and so may use the store's direct connection.
pub fn poll_blocking<F: Future + ?Sized>(future: Pin<&mut F>, context: &mut Context<'_>) -> Poll<F::Output> {
    pin!(poll_as_thread(future)).poll(context)
}

/// Creates the PostgreSQL schema that `url` names, if it is missing. Needs a Tokio runtime.
pub async fn create_schema(url: &leasehold_core::StoreUrl) -> Result<()> {
    crate::store::open::create_schema(url).await
}

/// Returns a second handle to a lease, which does not release it when it is dropped.
pub fn view(lease: &Lease) -> Lease {
    lease.view()
}

/// Fails as an acquire would if the store does not support this lock, without making a request.
pub fn check_supported(client: &Leasehold, lock: &Lock, no_wait: bool) -> Result<()> {
    let claim = client.client.shared.claims.new_claim(&lock.options(no_wait)?)?;
    acquire::check_supported(&claim, client.capabilities(), client.client.limiting_option())
}

/// Applies the rules for a job. A try is refused only for a confirmed holder or a cooldown. Any wait outlasts a server
/// that has no connection to spare, and also an outage unless the job has a fallback or the client a timeout.
pub fn for_job(lock: Lock, has_fallback: bool) -> Lock {
    lock.for_job().with_fallback(has_fallback)
}

/// Like [`for_job`], for several locks.
pub fn all_for_job(locks: LockAll, has_fallback: bool) -> LockAll {
    locks.each(|lock| for_job(lock, has_fallback))
}

/// Returns how the client's leases have reached their callers.
pub fn paths(client: &Leasehold) -> Paths {
    client.client.paths()
}

/// Like [`Leasehold::from_env`], with a builder's other options. `namespace` and `timeout` override the configuration.
pub async fn connect_configured(
    builder: Builder,
    namespace: Option<String>,
    timeout: Option<Duration>,
) -> Result<Leasehold> {
    Leasehold::configured(builder, namespace, timeout).await
}

/// Adds a login that is given apart from the URL.
pub fn with_login(builder: Builder, login: Login) -> Builder {
    builder.login(login)
}

/// Returns whether the client's URL has `layout=shedlock`.
pub fn shares_shedlock(client: &Leasehold) -> bool {
    client.shares_shedlock
}

/// Returns the option `prefix` of the client's URL, if it has one.
pub fn url_prefix(client: &Leasehold) -> Option<&str> {
    client.url_prefix.as_deref()
}

/// Returns whether ShedLock's table is known to work only with JVMs in UTC, or `None` if the store does not tell.
pub async fn shedlock_needs_utc(client: &Leasehold) -> Result<Option<bool>> {
    let checks = client.check_store().await?;
    // A check that could not run has no code.
    let check =
        checks.iter().find(|it| it.name == "shedlock" && (it.health == Health::Ok || it.code.is_some()));
    Ok(check.map(|check| check.health == Health::Warning))
}

/// Returns the warnings about the store's settings that were logged when the client opened it.
pub fn store_warnings(client: &Leasehold) -> Vec<String> {
    client.store_warning_lines()
}

/// Runs those checks of [`Leasehold::checkup`] that write nothing and do not scan the store.
pub async fn read_only_checkup(client: &Leasehold, ttl: Duration) -> Result<Vec<Check>> {
    let mut checks = client.check_link(ttl).await?;
    checks.push(crate::doctor::check_scope(client.capabilities().reach));
    Ok(checks)
}

/// Waits for a term as [`Election::lead`] does, with retries while the store fails.
pub async fn next_term(election: &Election) -> Result<Term> {
    election.next_term().await
}

/// Like [`Leasehold::list`], without the namespace in the names.
pub async fn list_short_names(client: &Leasehold, prefix: &str) -> Result<Vec<String>> {
    let namespace = [client.namespace(), if client.namespace().is_empty() { "" } else { ":" }].concat();
    let short = |name: &str| name.strip_prefix(&namespace).unwrap_or(name).to_owned();
    Ok(client.list(prefix).await?.iter().map(|name| short(name.as_str())).collect())
}
