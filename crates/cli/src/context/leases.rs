//! The leases of a run: its primary lock and those of `--also`. Losing one counts as losing all.

use std::time::Duration;

use futures_util::future::{join_all, select_all};
use leasehold::{
    ConfigError, Lease, LeaseSet, LeaseState, LeaseTicket, Leasehold, LockName, Lost, LostReason, Result,
    Token,
};
use serde_json::Value;

/// One or more leases, handled as a unit.
#[derive(Debug)]
pub(crate) struct Leases {
    /// The lease of the primary lock.
    primary: Lease,
    /// The other leases, in byte order of their names.
    others: Vec<Lease>,
}

impl From<Lease> for Leases {
    fn from(primary: Lease) -> Self {
        Self { primary, others: Vec::new() }
    }
}

impl Leases {
    /// Wraps a lease set whose primary lock is `name`.
    pub(crate) fn of(set: LeaseSet, name: &LockName) -> Result<Self> {
        let mut all = set.into_leases();
        let at = all.iter().position(|lease| lease.name() == name);
        let primary = at.map(|at| all.remove(at));
        let primary =
            primary.ok_or_else(|| ConfigError::new(format!("{name} is not among the acquired locks")))?;
        Ok(Self { primary, others: all })
    }

    /// Resumes another process's leases from the result of its [`ticket`](Self::ticket) call.
    pub(crate) async fn resume(client: &Leasehold, ticket: &str) -> Result<Self> {
        let invalid = || ConfigError::new("invalid lease tickets");
        let texts: Vec<Value> = serde_json::from_str(ticket).map_err(|_| invalid())?;
        let mut resumed = Resumed(Vec::new());
        for text in &texts {
            let ticket = LeaseTicket::from_bytes(text.as_str().ok_or_else(invalid)?.as_bytes())?;
            resumed.0.push(client.resume(ticket).await?);
        }
        let mut all = std::mem::take(&mut resumed.0).into_iter();
        Ok(Self { primary: all.next().ok_or_else(invalid)?, others: all.collect() })
    }

    /// Returns a ticket with which another process can resume the leases.
    pub(crate) async fn ticket(&self) -> Result<String> {
        let mut texts = Vec::new();
        for lease in self.iter() {
            texts.push(String::from_utf8_lossy(&lease.ticket().await?.to_bytes()).into_owned());
        }
        Ok(Value::from(texts).to_string())
    }

    /// Iterates over the leases, primary first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Lease> {
        std::iter::once(&self.primary).chain(&self.others)
    }

    /// Returns the primary lease.
    pub(crate) fn primary(&self) -> &Lease {
        &self.primary
    }

    /// Returns the primary lease and releases the others.
    pub(crate) fn into_primary(self) -> Lease {
        self.primary
    }

    /// Returns the primary lease's token.
    pub(crate) fn token(&self) -> Token {
        self.primary.token()
    }

    /// Returns the shortest remaining time.
    pub(crate) fn remaining(&self) -> Duration {
        self.iter().map(Lease::remaining).min().unwrap_or_default()
    }

    /// Returns the primary lease's token if all leases are still held.
    pub(crate) fn check(&self) -> Result<Token, Lost> {
        self.others.iter().try_for_each(|lease| lease.check().map(drop))?;
        self.primary.check()
    }

    /// Returns the worst state among the leases.
    pub(crate) fn state(&self) -> LeaseState {
        let is = |state| self.iter().any(|lease| lease.state() == state);
        [LeaseState::Lost, LeaseState::Endangered]
            .into_iter()
            .find(|state| is(*state))
            .unwrap_or(LeaseState::Held)
    }

    /// Waits until any lease is lost.
    pub(crate) async fn lost(&self) -> Lost {
        select_all(self.iter().map(|lease| Box::pin(lease.lost()))).await.0
    }

    /// Waits for the next renewal or state change of any lease.
    pub(crate) async fn changed(&self) {
        select_all(self.iter().map(|lease| Box::pin(lease.changed()))).await;
    }

    /// Ensures that each lease has at least `min` remaining.
    pub(crate) async fn ensure(&self, min: Duration) -> Result<()> {
        join_all(self.iter().map(|lease| lease.ensure(min))).await.into_iter().collect()
    }

    /// Runs a step before the command starts. If it fails or is cancelled, the leases are released without a cooldown.
    pub(crate) async fn unused_during(self, step: impl AsyncFnOnce(&Self) -> Result<()>) -> Result<Self> {
        let mut guard = Unused(None);
        step(guard.0.insert(self)).await?;
        guard.0.take().ok_or_else(|| Lost::new(LostReason::Released).into())
    }

    /// Marks the leases as unused, so that releasing them skips the cooldown.
    pub(crate) fn unused(self) -> Self {
        let Self { primary, others } = self;
        Self { primary: primary.unused(), others: others.into_iter().map(Lease::unused).collect() }
    }

    /// Stops renewing the leases without releasing them.
    pub(crate) fn keep(self) {
        self.into_leases().for_each(Lease::keep);
    }

    /// Releases all leases and returns the first error.
    pub(crate) async fn release(self) -> Result<()> {
        join_all(self.into_leases().map(Lease::release)).await.into_iter().collect()
    }

    /// Releases all leases and starts a cooldown of `duration`.
    pub(crate) async fn release_with_cooldown(self, duration: Duration, note: &str) -> Result<()> {
        let released = self.into_leases().map(|lease| lease.release_with_cooldown(duration, note));
        join_all(released).await.into_iter().collect()
    }

    fn into_leases(self) -> impl Iterator<Item = Lease> {
        std::iter::once(self.primary).chain(self.others)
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
