//! Database errors, before the caller's context is added.

use std::error::Error as StdError;
use std::sync::Arc;

use leasehold_core::{Code, Effect, Error, LockName, Op, StoreError, StoreErrorKind};

/// An error without its operation, lock name and store, which the caller adds.
#[derive(Debug, Clone)]
pub struct Failure {
    kind: StoreErrorKind,
    code: Option<Code>,
    message: String,
    help: Option<String>,
    effect: Effect,
    recovery: Recovery,
    source: Option<Arc<dyn StdError + Send + Sync>>,
}

/// A result whose error type defaults to [`Failure`].
pub type Result<T, E = Failure> = std::result::Result<T, E>;

/// How the caller can recover from an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Recovery {
    /// The error is not retryable. Report it.
    Final,
    /// The connection is broken. A new one may work.
    Away,
    /// A conflict with another transaction, which had no effect. A retry may succeed.
    Again,
    /// The tables are missing.
    Missing,
}

impl Failure {
    /// Creates an error for an operation that had no effect.
    #[must_use]
    pub fn new(kind: StoreErrorKind, message: impl Into<String>) -> Self {
        let message = message.into();
        let (code, help, effect, recovery) = (None, None, Effect::None, Recovery::Final);
        Self { kind, code, message, help, effect, recovery, source: None }
    }

    /// Creates an error for a connection that was lost or could not be opened.
    #[must_use]
    pub fn disconnected(message: impl Into<String>) -> Self {
        Self::new(StoreErrorKind::Unavailable, message).with_recovery(Recovery::Away)
    }

    /// Creates an error for table contents that cannot be decoded.
    #[must_use]
    pub fn invalid_data(detail: &str) -> Self {
        Self::new(StoreErrorKind::Protocol, format!("unexpected data in the lock tables: {detail}")).help(
            "another program or a newer Leasehold may have written to them: inspect them before deleting anything",
        )
    }

    /// Sets the error code.
    #[must_use]
    pub fn code(mut self, code: Code) -> Self {
        self.code = Some(code);
        self
    }

    /// Sets the help text.
    #[must_use]
    pub fn help(mut self, help: impl Into<String>) -> Self {
        self.help = Some(help.into());
        self
    }

    /// Sets how the caller can recover.
    #[must_use]
    pub fn with_recovery(mut self, recovery: Recovery) -> Self {
        self.recovery = recovery;
        self
    }

    /// Sets the source error.
    #[must_use]
    pub fn because(mut self, source: impl StdError + Send + Sync + 'static) -> Self {
        self.source = Some(Arc::new(source));
        self
    }

    /// Marks the outcome as unknown: the operation may have taken effect.
    #[must_use]
    pub fn unknown(mut self) -> Self {
        self.effect = Effect::Unknown;
        self
    }

    /// Returns how the caller can recover.
    #[must_use]
    pub fn recovery(&self) -> Recovery {
        self.recovery
    }

    /// Picks the failure to report after trying two servers: a refusal must not be hidden behind an outage, which callers
    /// may be told to ignore.
    #[must_use]
    pub fn or_later(self, later: Self) -> Self {
        let is_outage = |failure: &Self| failure.kind == StoreErrorKind::Unavailable;
        if is_outage(&later) && !is_outage(&self) { self } else { later }
    }

    /// Returns whether the operation may have taken effect.
    pub(crate) fn is_unknown(&self) -> bool {
        self.effect == Effect::Unknown
    }

    /// Returns the error message.
    #[must_use]
    pub fn message(&self) -> &str {
        &self.message
    }

    /// Converts to the public error type, adding the caller's context.
    #[must_use]
    pub fn into_error(self, op: Op, name: Option<&LockName>, store: &str) -> Error {
        let Self { kind, code, message, help, effect, recovery: _, source } = self;
        let mut error = StoreError::new(kind, op, store).saying(message);
        error.code = code.unwrap_or(error.code);
        error.name = name.cloned();
        error.effect = effect;
        error.help = help;
        error.source = source;
        error.into()
    }
}

// Released names. They are not deprecated, because users build with `-D warnings`.
#[doc(hidden)]
impl Failure {
    #[must_use]
    pub fn away(message: impl Into<String>) -> Self {
        Self::disconnected(message)
    }

    #[must_use]
    pub fn garbled(detail: &str) -> Self {
        Self::invalid_data(detail)
    }

    #[must_use]
    pub fn to_do(self, recovery: Recovery) -> Self {
        self.with_recovery(recovery)
    }

    #[must_use]
    pub fn what(&self) -> Recovery {
        self.recovery
    }
}
