//! What Leasehold's bindings for other languages, and its HTTP service, need beyond the public API. It may change in any
//! release.

pub mod detached;

use std::ops::ControlFlow;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;

pub use leasehold_core::Process;
use leasehold_core::{Check, Result};

use crate::client::Leasehold;
use crate::client::builder::Builder;
use crate::engine::deadlock::nesting::poll_as_thread;
use crate::lease::Lease;
use crate::markers::Slot;
use crate::primitives::election::Election;
use crate::primitives::election::term::Term;
use crate::primitives::once::{Once, OnceOutcome, OnceRun};
pub use crate::store::open::ForkPause;

/// Polls a future for a thread that blocks on it, and so may use the store's direct connection.
pub fn poll_blocking<F: Future + ?Sized>(future: Pin<&mut F>, context: &mut Context<'_>) -> Poll<F::Output> {
    pin!(poll_as_thread(future)).poll(context)
}

/// Returns a second handle to a lease, which does not release it when it is dropped.
pub fn view(lease: &Lease) -> Lease {
    lease.view()
}

/// Like [`Leasehold::from_env`], with a builder's other options. `namespace` and `timeout` override the configuration.
pub async fn connect_configured(
    builder: Builder,
    namespace: Option<String>,
    timeout: Option<Duration>,
) -> Result<Leasehold> {
    Leasehold::configured(builder, namespace, timeout).await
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

/// One run of a [`Once`], whose job the caller runs itself.
#[derive(Debug)]
pub struct OnceAttempt {
    once: Once,
    slot: Slot,
    run: OnceRun,
}

impl OnceAttempt {
    /// Takes the job's lock, or returns why the job should not run.
    pub async fn begin(once: Once, wait: Option<Duration>) -> Result<ControlFlow<OnceOutcome<(), ()>, Self>> {
        Ok(once.begin(wait).await?.map_continue(|(slot, run)| Self { once, slot, run }))
    }

    /// Returns a handle to the job's lease, which does not release it when it is dropped.
    pub fn lease(&self) -> Lease {
        self.run.lease().view()
    }

    /// Marks a successful job as done, and releases its lock. Fails if the lease was lost.
    pub async fn end(self, succeeded: bool) -> Result<()> {
        self.run.check()?;
        self.once.end(&self.slot, self.run, if succeeded { Ok(()) } else { Err(()) }).await.map(drop)
    }
}
