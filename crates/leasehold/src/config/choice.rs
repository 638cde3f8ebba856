//! Enumerated settings. Flags, configuration files and environment variables use the same values.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use leasehold_core::{Code, ConfigError, Reach};
use serde::Deserialize;
use serde::de::{self, Deserializer};

use super::error::{invalid, one_line};
use super::exact;
use super::parse_duration;

macro_rules! choices {
    ($($(#[$doc:meta])+ $name:ident { $($(#[$word_doc:meta])+ $variant:ident = $word:literal),+ $(,)? })+) => { $(
        $(#[$doc])+
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum $name { $($(#[$word_doc])+ $variant),+ }

        impl $name {
            /// All accepted values.
            pub const WORDS: &[&'static str] = &[$($word),+];

            /// Returns the value as it is written in a setting.
            #[must_use]
            pub const fn word(self) -> &'static str {
                match self { $(Self::$variant => $word),+ }
            }
        }

        impl FromStr for $name {
            type Err = ConfigError;

            fn from_str(text: &str) -> Result<Self, ConfigError> {
                match text {
                    $($word => Ok(Self::$variant),)+
                    _ => Err(not_a_choice(text, Self::WORDS)),
                }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.word())
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                from_text(deserializer)
            }
        }
    )+ };
}

choices! {
    /// What `leasehold run` does when the lock is busy.
    OnBusy {
        /// Exit 0 silently.
        Skip = "skip",
        /// Exit 75.
        Fail = "fail",
        /// End the current holder's lease and wait for the lock.
        Replace = "replace",
    }
    /// What `leasehold run` does when the lock is paused.
    OnPaused {
        /// Exit 0 without running the command.
        Skip = "skip",
        /// Exit 75 without running the command.
        Fail = "fail",
    }
    /// What `leasehold run` does when the store is unreachable at startup.
    StoreDown {
        /// Fail without running the command.
        Fail = "fail",
        /// Exit 0 without running the command.
        Skip = "skip",
        /// Run the command without a lock.
        Run = "run",
    }
    /// When the marker of a run-once job is written.
    OnceAfter {
        /// After the job succeeds.
        Success = "success",
        /// Before the job starts.
        Start = "start",
    }
    /// What happens to the lock when the command fails.
    OnFail {
        /// Keep the cooldown, as after a successful run.
        Hold = "hold",
        /// Release the lock immediately, so that another host can try.
        Release = "release",
    }
    /// What it means if a command exits with 0 after `leasehold run` has received a termination signal.
    OnInterrupt {
        /// The run has succeeded.
        Accept = "accept",
        /// The run has failed, because the command may have stopped halfway.
        Fail = "fail",
    }
    /// What happens to the command when its lease is lost.
    OnLost {
        /// Ask it to terminate, then kill it.
        Stop = "stop",
        /// Kill it immediately.
        Kill = "kill",
        /// Let it continue.
        Ignore = "ignore",
    }
    /// What happens when descendant processes outlive the command.
    Descendants {
        /// Hold the lock until they exit.
        Wait = "wait",
        /// Release the lock.
        Release = "release",
        /// Kill them.
        Kill = "kill",
    }
    /// Which of the command's processes get the signals that `leasehold run` and `lead` forward.
    SignalScope {
        /// Only the main process, which is left to stop or reload its workers.
        Main = "main",
        /// The main process and all its descendants.
        Tree = "tree",
    }
    /// The set of processes that a lock must exclude.
    Scope {
        /// All processes of this host.
        Host = "host",
        /// All hosts.
        Fleet = "fleet",
    }
}

impl Scope {
    /// Returns the minimum reach that the store must have.
    #[must_use]
    pub const fn reach(self) -> Reach {
        match self {
            Self::Host => Reach::Host,
            Self::Fleet => Reach::Fleet,
        }
    }

    /// Checks that a store with this reach covers the scope.
    ///
    /// # Errors
    ///
    /// Returns an error that names the store if its reach is too small.
    pub fn check(self, reach: Reach, store: &str) -> Result<(), ConfigError> {
        if reach >= self.reach() {
            return Ok(());
        }
        let within = if reach == Reach::Process { "within one process" } else { "on this machine" };
        Err(ConfigError::new(format!("scope {self}: {store} locks {within} only"))
            .code(Code::SCOPE)
            .help("set LEASEHOLD_STORE, for example redis://redis-1   (see `leasehold explain stores`)"))
    }
}

/// How long to wait in the queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Wait {
    /// Up to this long.
    For(Duration),
    /// Until the lock is granted.
    Forever,
}

impl FromStr for Wait {
    type Err = ConfigError;

    fn from_str(text: &str) -> Result<Self, ConfigError> {
        if text == "forever" { Ok(Self::Forever) } else { parse_duration(text).map(Self::For) }
    }
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::For(duration) => f.write_str(&exact(*duration)),
            Self::Forever => f.write_str("forever"),
        }
    }
}

impl<'de> Deserialize<'de> for Wait {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        from_text(deserializer)
    }
}

fn not_a_choice(text: &str, words: &[&str]) -> ConfigError {
    let help = match words {
        [first, last] => format!("write {first} or {last}"),
        [most @ .., last] => format!("write {} or {last}", most.join(", ")),
        [] => String::new(),
    };
    invalid(format!("invalid value {text:?}"), help)
}

pub(super) fn from_text<'de, D: Deserializer<'de>, T: FromStr<Err = ConfigError>>(
    deserializer: D,
) -> Result<T, D::Error> {
    String::deserialize(deserializer)?.parse().map_err(|error| de::Error::custom(one_line(&error)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn choices_round_trip_and_errors_list_valid_values() {
        assert_eq!("skip".parse::<OnBusy>().unwrap(), OnBusy::Skip);
        assert_eq!("forever".parse::<Wait>().unwrap(), Wait::Forever);
        assert_eq!(Wait::For(Duration::from_secs(90)).to_string(), "1m30s");
        let error = "maybe".parse::<StoreDown>().unwrap_err();
        assert_eq!(error.help.as_deref(), Some("write fail, skip or run"));
        assert!(Scope::Fleet.reach() > Scope::Host.reach());
    }
}
