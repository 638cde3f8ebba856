//! Decides whether a mistake is an error, and keeps a transaction from committing after such an error.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use leasehold_core::ConfigError;

use super::Mistake;

/// When a mistake was noticed, which says whether an error is still safe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Moment {
    /// No work has begun.
    Before,
    /// Work has begun. An error makes its caller try again, which is safe only if a transaction rolls the work back.
    During,
    /// The work has taken effect.
    After,
}

impl Moment {
    /// Returns the moment with this name.
    #[must_use]
    pub fn find(name: &str) -> Option<Self> {
        match name {
            "before" => Some(Self::Before),
            "during" => Some(Self::During),
            "after" => Some(Self::After),
            _ => None,
        }
    }
}

/// What decides between a warning and an error.
#[derive(Debug, Clone, Copy)]
pub struct Situation<'a> {
    /// When the mistake was noticed.
    pub moment: Moment,
    /// The setting of the client, if that is known.
    pub is_strict: bool,
    /// Those of all transactions around the mistake.
    pub vetoes: &'a [&'a CommitVeto],
}

impl Situation<'_> {
    pub(crate) fn before_work(is_strict: bool) -> Self {
        Self { moment: Moment::Before, is_strict, vetoes: &[] }
    }

    fn calls_for_error(self) -> bool {
        let mut open = self.vetoes.iter().filter(|veto| !veto.has_ended.load(Ordering::Relaxed));
        let rolls_back = open.any(|veto| self.is_strict || veto.is_strict.load(Ordering::Relaxed));
        match self.moment {
            Moment::Before => self.is_strict || rolls_back,
            Moment::During => rolls_back,
            Moment::After => false,
        }
    }
}

/// Keeps the first error for a mistake in a transaction's work, so that the commit fails even if the work has caught it.
#[derive(Debug, Default)]
pub struct CommitVeto {
    is_strict: AtomicBool,
    has_ended: AtomicBool,
    error: OnceLock<ConfigError>,
}

impl CommitVeto {
    /// Notes that the transaction has work of a strict client.
    pub(crate) fn make_strict(&self) {
        self.is_strict.store(true, Ordering::Relaxed);
    }

    /// Notes that an error can no longer roll the transaction back.
    pub(crate) fn end(&self) {
        self.has_ended.store(true, Ordering::Relaxed);
    }

    /// Fails if the transaction must not commit.
    pub(crate) fn check(&self) -> Result<(), ConfigError> {
        self.error.get().cloned().map_or(Ok(()), Err)
    }
}

impl Mistake {
    /// Fails if the mistake is an error in this situation. None of the situation's transactions can then commit.
    pub(crate) fn refuse(
        self,
        situation: Situation<'_>,
        details: &[(&str, &str)],
    ) -> Result<(), ConfigError> {
        if !situation.calls_for_error() {
            return Ok(());
        }
        let code = self.code();
        let help = format!("strict makes this mistake an error; see `leasehold explain {code}`");
        let error = ConfigError::new(self.text(details)).code(code).help(help);
        for veto in situation.vetoes {
            veto.error.get_or_init(|| error.clone());
        }
        Err(error)
    }
}
