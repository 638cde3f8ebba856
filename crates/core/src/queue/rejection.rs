//! Reasons for rejecting a claim, and their error messages.

use crate::{Claim, Code, ConfigError, Error, LockMode, LockName, Op, StoreError, StoreErrorKind};

/// The reason why a claim was rejected instead of granted or queued.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rejection {
    /// The claim arrived after its deadline, so its client has abandoned it.
    Late,
    /// The owner has changed the claim's share since this request was sent.
    Outdated,
    /// The holder asked to upgrade a share that several claims can hold. Two such upgrades would deadlock.
    CannotGrow {
        /// The held share.
        held: LockMode,
    },
    /// The holder asked for a share with a different limit. A mutex cannot become one of three permits.
    OtherKind {
        /// The held share.
        held: LockMode,
    },
    /// A claim cannot change its share while it waits or takes over a lease.
    OtherShare {
        /// The share that the queue has for the claim.
        stands: LockMode,
    },
    /// Another claim in the same batch has the same name.
    NamedTwice,
    /// The token range is exhausted.
    NoTokenLeft,
}

impl Rejection {
    /// Converts the rejection into the error for the caller.
    #[must_use]
    pub fn into_error(self, store: &str, claim: &Claim) -> Error {
        let Claim { name, lock_mode: mine, .. } = claim;
        let error =
            |kind, message: &str| StoreError::new(kind, Op::Claim, store).about(name).with_message(message);
        let config_error = |message: String, help: &str| Error::from(ConfigError::new(message).help(help));
        match self {
            Self::Late => {
                error(StoreErrorKind::Unavailable, "the request arrived too late to be processed").into()
            }
            Self::Outdated => {
                error(StoreErrorKind::Unavailable, "a later request has changed the lock mode").into()
            }
            Self::CannotGrow { held } => config_error(
                format!(
                    "{name}: a lease that is {held} cannot become {mine}: two such upgrades would deadlock"
                ),
                "acquire it as upgradeable, or release it and acquire it again",
            ),
            Self::OtherKind { held } => ConfigError::new(format!(
                "{name}: a lease that is {held} cannot become {mine}: the lock modes are incompatible"
            ))
            .code(Code::DISAGREES)
            .help("release it and acquire it again")
            .into(),
            Self::OtherShare { stands: current_mode } => config_error(
                format!("{name}: the claim is registered as {current_mode} and cannot become {mine}"),
                "request the original lock mode; it can be changed once the lock is held",
            ),
            Self::NamedTwice => duplicate_name_error(name).into(),
            Self::NoTokenLeft => {
                error(StoreErrorKind::Unexpected, "no fencing token is left below 2^53").into()
            }
        }
    }
}

/// Returns the error for a batch that names one lock twice, and so would wait for itself.
pub(crate) fn duplicate_name_error(name: &LockName) -> ConfigError {
    ConfigError::new(format!("{name}: the lock is requested twice in one batch"))
        .help("request each lock once; to take several permits, ask for them in one claim")
}
