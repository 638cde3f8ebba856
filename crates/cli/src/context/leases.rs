//! The leases of a run: its primary lock and those of `--also`. Losing one counts as losing all.

use std::time::Duration;

use futures_util::future::{join_all, select_all};
use leasehold::{
    ConfigError, Error, Lease, LeaseSet, LeaseState, LeaseTicket, Leasehold, LockName, Lost, LostReason,
    Result, Token,
};
use serde_json::Value;

/// How often the renewal of a short grant is retried, and the delay before each retry.
const RENEWAL_RETRIES: u32 = 3;
const RENEWAL_DELAY: Duration = Duration::from_millis(50);

/// The start of a hidden lease's name. The owner id follows.
pub(crate) const HIDDEN_PREFIX: &str = "lh:waiting:";

/// One or more leases, handled as a unit.
#[derive(Debug)]
pub(crate) struct Leases {
    /// The lease of the primary lock.
    first: Lease,
    /// The other leases, in byte order of their names.
    others: Vec<Lease>,
}

impl From<Lease> for Leases {
    fn from(first: Lease) -> Self {
        Self { first, others: Vec::new() }
    }
}

impl Leases {
    /// Wraps a lease set whose primary lock is `name`.
    pub(crate) fn of(set: LeaseSet, name: &LockName) -> Result<Self> {
        let mut all = set.into_leases();
        let at = all.iter().position(|lease| lease.name() == name);
        let first = at.map(|at| all.remove(at));
        let first =
            first.ok_or_else(|| ConfigError::new(format!("{name} is not among the acquired locks")))?;
        Ok(Self { first, others: all })
    }

    /// Resumes another process's leases from the result of its [`ticket`](Self::ticket) call.
    pub(crate) async fn resume(client: &Leasehold, ticket: &str) -> Result<Self> {
        let wrong = || ConfigError::new("invalid lease tickets");
        let texts: Vec<Value> = serde_json::from_str(ticket).map_err(|_| wrong())?;
        let mut so_far = Resumed(Vec::new());
        for text in &texts {
            let ticket = LeaseTicket::from_bytes(text.as_str().ok_or_else(wrong)?.as_bytes())?;
            so_far.0.push(client.resume(ticket).await?);
        }
        let mut all = std::mem::take(&mut so_far.0).into_iter();
        Ok(Self { first: all.next().ok_or_else(wrong)?, others: all.collect() })
    }

    /// Returns a ticket with which another process can resume the leases.
    pub(crate) async fn ticket(&self) -> Result<String> {
        let mut texts = Vec::new();
        for lease in self.each() {
            texts.push(String::from_utf8_lossy(&lease.ticket().await?.to_bytes()).into_owned());
        }
        Ok(Value::from(texts).to_string())
    }

    /// Iterates over the leases, primary first.
    pub(crate) fn each(&self) -> impl Iterator<Item = &Lease> {
        std::iter::once(&self.first).chain(&self.others)
    }

    /// Returns the primary lease.
    pub(crate) fn first(&self) -> &Lease {
        &self.first
    }

    /// Returns the primary lease and releases the others.
    pub(crate) fn into_first(self) -> Lease {
        self.first
    }

    /// Returns the primary lease's token.
    pub(crate) fn token(&self) -> Token {
        self.first.token()
    }

    /// Returns the shortest remaining time.
    pub(crate) fn remaining(&self) -> Duration {
        self.each().map(Lease::remaining).min().unwrap_or_default()
    }

    /// Returns the primary lease's token if all leases are still held.
    pub(crate) fn check(&self) -> Result<Token, Lost> {
        self.others.iter().try_for_each(|lease| lease.check().map(drop))?;
        self.first.check()
    }

    /// Returns the worst state among the leases.
    pub(crate) fn state(&self) -> LeaseState {
        let is = |state| self.each().any(|lease| lease.state() == state);
        [LeaseState::Lost, LeaseState::Endangered]
            .into_iter()
            .find(|state| is(*state))
            .unwrap_or(LeaseState::Held)
    }

    /// Waits until any lease is lost.
    pub(crate) async fn lost(&self) -> Lost {
        select_all(self.each().map(|lease| Box::pin(lease.lost()))).await.0
    }

    /// Waits for the next renewal or state change of any lease.
    pub(crate) async fn changed(&self) {
        select_all(self.each().map(|lease| Box::pin(lease.changed()))).await;
    }

    /// Ensures that each lease has at least `least` remaining.
    pub(crate) async fn ensure(&self, least: Duration) -> Result<()> {
        join_all(self.each().map(|lease| lease.ensure(least))).await.into_iter().collect()
    }

    /// Renews each lease that has less than its full TTL left, as a grant after a wait does.
    pub(crate) async fn with_full_ttl(self) -> Result<Self> {
        self.unused_during(async |leases| {
            join_all(leases.each().map(renew_if_short)).await.into_iter().collect::<Result<()>>()?;
            Ok(leases.check().map(drop)?)
        })
        .await
    }

    /// Runs a step before the command starts. If it fails or is cancelled, the leases are released without a cooldown.
    pub(crate) async fn unused_during(self, step: impl AsyncFnOnce(&Self) -> Result<()>) -> Result<Self> {
        let mut guard = Unused(None);
        step(guard.0.insert(self)).await?;
        guard.0.take().ok_or_else(|| Lost::new(LostReason::Released).into())
    }

    /// Marks the leases as unused, so that releasing them skips the cooldown.
    pub(crate) fn unused(self) -> Self {
        let Self { first, others } = self;
        Self { first: first.unused(), others: others.into_iter().map(Lease::unused).collect() }
    }

    /// Stops renewing the leases without releasing them.
    pub(crate) fn keep(self) {
        self.into_each().for_each(Lease::keep);
    }

    /// Releases all leases and returns the first error.
    pub(crate) async fn release(self) -> Result<()> {
        join_all(self.into_each().map(Lease::release)).await.into_iter().collect()
    }

    /// Releases all leases and starts a cooldown of `lasting`.
    pub(crate) async fn release_with_cooldown(self, lasting: Duration, note: &str) -> Result<()> {
        let released = self.into_each().map(|lease| lease.release_with_cooldown(lasting, note));
        join_all(released).await.into_iter().collect()
    }

    fn into_each(self) -> impl Iterator<Item = Lease> {
        std::iter::once(self.first).chain(self.others)
    }
}

async fn renew_if_short(lease: &Lease) -> Result<()> {
    let mut retries = 0;
    loop {
        match lease.ensure(lease.ttl() / 4 * 3).await {
            // `Config` means that the renewal succeeded, but the store grants less than was requested.
            Ok(()) | Err(Error::Config(_)) => return Ok(()),
            Err(Error::Store(error)) if error.is_retryable() && retries < RENEWAL_RETRIES => retries += 1,
            Err(error) => return Err(error),
        }
        tokio::time::sleep(RENEWAL_DELAY).await;
    }
}

/// Releases the leases without a cooldown when dropped.
struct Unused(Option<Leases>);

impl Drop for Unused {
    fn drop(&mut self) {
        drop(self.0.take().map(Leases::unused));
    }
}

/// The leases resumed so far. If a later one fails, they are not released, because the other process still
/// owns them.
struct Resumed(Vec<Lease>);

impl Drop for Resumed {
    fn drop(&mut self) {
        self.0.drain(..).for_each(Lease::keep);
    }
}

/// Whether this name, with or without a namespace, is that of a hidden lease.
pub(crate) fn is_hidden(name: &str) -> bool {
    name.contains(HIDDEN_PREFIX)
}
