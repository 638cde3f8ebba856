//! Decides whether a mistake is an error, and keeps a transaction from committing after such an error.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use leasehold_core::ConfigError;

use super::{Mistake, Outcome};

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
    /// Whether the innermost running work has no `db`. No rollback undoes that, so `strict` lets it finish.
    pub is_in_plain_work: bool,
    /// Those of all transactions around the mistake. The innermost is the last.
    pub vetoes: &'a [&'a CommitVeto],
}

impl<'a> Situation<'a> {
    pub(crate) fn before_work(is_strict: bool) -> Self {
        Self { moment: Moment::Before, is_strict, is_in_plain_work: false, vetoes: &[] }
    }

    fn open_vetoes(self) -> impl DoubleEndedIterator<Item = &'a CommitVeto> {
        self.vetoes.iter().copied().filter(|veto| !veto.has_ended.load(Ordering::Relaxed))
    }

    /// Returns whether `strict` turns a warning into an error.
    fn fails_on_warning(self) -> bool {
        let rolls_back =
            self.open_vetoes().any(|veto| self.is_strict || veto.is_strict.load(Ordering::Relaxed));
        match self.moment {
            _ if self.is_in_plain_work => false,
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

    fn cast(&self, error: &ConfigError) {
        self.error.get_or_init(|| error.clone());
    }

    /// Fails if the transaction must not commit.
    pub(crate) fn check(&self) -> Result<(), ConfigError> {
        self.error.get().cloned().map_or(Ok(()), Err)
    }
}

impl Mistake {
    /// Returns the error of a mistake whose outcome is a refusal.
    pub(crate) fn refusal(self, details: &[(&str, &str)]) -> ConfigError {
        let code = self.code();
        ConfigError::new(self.text(details)).code(code).help(format!("see `leasehold explain {code}`"))
    }

    /// Fails if the mistake is an error in this situation.
    ///
    /// A refusal during the work stops the commit of that work alone, because the transactions around it may be those of
    /// a stranger who has only lent its context. The error of `strict` stops them all, so that a test cannot miss it.
    pub(crate) fn refuse(
        self,
        situation: Situation<'_>,
        details: &[(&str, &str)],
    ) -> Result<(), ConfigError> {
        if self.outcome() == Outcome::Refusal && situation.moment != Moment::After {
            let error = self.refusal(details);
            if situation.moment == Moment::During
                && let Some(innermost) = situation.open_vetoes().next_back()
            {
                innermost.cast(&error);
            }
            return Err(error);
        }
        if !situation.fails_on_warning() {
            return Ok(());
        }
        let help = format!("strict makes this mistake an error; see `leasehold explain {}`", self.code());
        let error = self.refusal(details).help(help);
        situation.vetoes.iter().for_each(|veto| veto.cast(&error));
        Err(error)
    }
}
