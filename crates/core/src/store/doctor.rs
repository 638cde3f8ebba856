//! Store health checks, each with a result and advice.

use std::fmt;

use async_trait::async_trait;

use crate::{Code, Error, LockName, Result, ServerTime};

/// The result of a check, ordered from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Health {
    /// The check passed.
    Ok,
    /// The store did not provide the information.
    Unknown,
    /// Locks work, but may behave unexpectedly.
    Warning,
    /// Locks do not work, or their guarantees do not hold.
    Failed,
}

impl Health {
    /// Returns the result's name, as it is printed.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Unknown => "unknown",
            Self::Warning => "warning",
            Self::Failed => "failed",
        }
    }
}

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// One health check and its result.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Check {
    /// The check's stable, machine-readable name: one word, or two joined by `_`.
    pub name: &'static str,
    /// The result.
    pub health: Health,
    /// The finding, in one sentence, without secrets.
    pub says: String,
    /// Advice, one step per line. Present unless the result is [`Health::Ok`].
    pub fix: Option<String>,
    /// The error code, for use with `leasehold explain`.
    pub code: Option<Code>,
    /// Whether there was nothing to test, such as a feature that the store lacks. The result is then [`Health::Ok`].
    pub skipped: bool,
}

impl Check {
    /// Creates a check that passed.
    #[must_use]
    pub fn ok(name: &'static str, message: impl Into<String>) -> Self {
        Self { name, health: Health::Ok, says: message.into(), fix: None, code: None, skipped: false }
    }

    /// Creates a check that had nothing to test.
    #[must_use]
    pub fn skipped(name: &'static str, message: impl Into<String>) -> Self {
        Self { skipped: true, ..Self::ok(name, message) }
    }

    /// Creates a check for which the store gave no information. `fix` says how to find out.
    #[must_use]
    pub fn unknown(name: &'static str, message: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { health: Health::Unknown, fix: Some(fix.into()), ..Self::ok(name, message) }
    }

    /// Creates a warning: locks work, but may behave unexpectedly.
    #[must_use]
    pub fn warning(
        name: &'static str,
        code: Code,
        message: impl Into<String>,
        fix: impl Into<String>,
    ) -> Self {
        Self { health: Health::Warning, fix: Some(fix.into()), code: Some(code), ..Self::ok(name, message) }
    }

    /// Creates a failure: locks do not work, or their guarantees do not hold.
    #[must_use]
    pub fn failed(
        name: &'static str,
        code: Code,
        message: impl Into<String>,
        fix: impl Into<String>,
    ) -> Self {
        Self { health: Health::Failed, ..Self::warning(name, code, message, fix) }
    }

    /// Creates a failure from an error that prevented the check.
    #[must_use]
    pub fn failed_by(name: &'static str, error: &Error) -> Self {
        let fix = error.help().unwrap_or_else(|| format!("leasehold explain {}", error.code()));
        Self::failed(name, error.code(), error.to_string(), fix)
    }

    /// Creates an unknown result from an error that prevented the check.
    #[must_use]
    pub fn inconclusive(name: &'static str, error: &Error) -> Self {
        let fix = error.help().unwrap_or_else(|| format!("leasehold explain {}", error.code()));
        Self { code: Some(error.code()), ..Self::unknown(name, format!("cannot check: {error}"), fix) }
    }
}

/// Store-specific diagnostics. The caller builds the generic checks (latency, acquiring a lock, clock offset)
/// from these methods and from [`Store`](crate::Store).
#[async_trait]
pub trait Doctor: Send + Sync {
    /// Connects and briefly describes the server: its kind, version and role, and the user.
    ///
    /// # Errors
    ///
    /// Fails if the store is unreachable or denies access.
    async fn describe(&self) -> Result<String>;

    /// Makes the cheapest possible round trip. Returns the store's time if it has its own clock.
    ///
    /// # Errors
    ///
    /// Fails if the store cannot be queried.
    async fn ping(&self) -> Result<Option<ServerTime>>;

    /// Runs the checks specific to this kind of store, and removes any data that they write. A check that the
    /// store does not answer is [`Health::Unknown`].
    async fn checkup(&self) -> Vec<Check>;

    /// Returns what is unsafe about the store's settings, as far as that is known without a request. Each client
    /// reports these when it opens the store, so [`checkup`](Self::checkup) need not repeat them.
    fn warnings(&self) -> Vec<Check> {
        Vec::new()
    }

    /// Locks and unlocks `name` in the store's cheapest native way, without a token or a queue, as a baseline
    /// for benchmarks. Leaves nothing behind. Returns a short description of the method, or `None` if the
    /// store has none.
    ///
    /// # Errors
    ///
    /// Fails if the store cannot be queried.
    async fn baseline(&self, name: &LockName) -> Result<Option<&'static str>>;
}
