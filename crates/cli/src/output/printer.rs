//! Leasehold's own messages and their verbosity levels.
//!
//! Each message is a single write. Without a terminal, only messages that need attention are printed by
//! default. `log` chooses the destination, but a terminal also gets every message except debug output.
//! Progress lines and prompts bypass the log.

use std::fmt::Display;
use std::io::Write as _;

use schemars::JsonSchema;
use serde::Serialize;

use crate::output::error::Failure;
use crate::output::exit;
use crate::output::json::{self, Time, V1, Version};
use crate::output::log::{Log, Message, Weight};

/// A warning from any command: one object per line on stderr.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct WarningOutput {
    v: Version,
    /// When the message was logged. Only a `--log` file adds this key.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Time")]
    at: Option<Time>,
    warning: Warning,
}

#[derive(Debug, Serialize, JsonSchema)]
struct Warning {
    /// A description for people.
    message: String,
}

/// Output settings. Cheap to copy.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Talk {
    /// The verbosity: negative is quiet, positive is verbose.
    pub(crate) level: i8,
    /// Whether stderr is a terminal.
    pub(crate) tty: bool,
    pub(crate) json: bool,
    pub(crate) paint: bool,
}

impl Talk {
    /// Prints an informational message, on a terminal or under `-v`.
    pub(crate) fn tell(self, text: impl Display) {
        if self.told() {
            self.say(Weight::Info, &text.to_string());
        }
    }

    /// Returns whether [`tell`](Self::tell) prints anything, so that callers can skip gathering details.
    pub(crate) fn told(self) -> bool {
        (self.tty && self.level == 0 && !self.json) || self.level > 0
    }

    /// Prints a message under `-v`.
    pub(crate) fn explain(self, text: impl Display) {
        if self.level > 0 {
            self.say(Weight::Debug, &text.to_string());
        }
    }

    /// Prints a message under `-vv`, such as each store request.
    pub(crate) fn trace(self, text: impl Display) {
        if self.level > 1 {
            self.say(Weight::Debug, &text.to_string());
        }
    }

    /// Prints a warning, even without a terminal.
    pub(crate) fn warn(self, text: impl Display) {
        self.notice("warning: ", text);
    }

    /// Prints a message with the prefix `kind`, even without a terminal. An empty prefix makes it a notice.
    pub(crate) fn notice(self, kind: &str, text: impl Display) {
        let weight = if kind.is_empty() { Weight::Notice } else { Weight::Warning };
        if self.level < 0 {
        } else if self.json {
            let warning = Warning { message: text.to_string() };
            let text = json::to_string(&WarningOutput { v: V1, at: None, warning });
            self.leave(Message { weight, code: None, text: &text, json: true }, &text, false);
        } else {
            self.say(weight, &format!("{kind}{text}"));
        }
    }

    /// Prints an error.
    pub(crate) fn fail(self, failure: &Failure) {
        if self.level < -1 {
            return;
        }
        let (text, shown) = if self.json {
            (failure.json(), failure.json())
        } else {
            (failure.text(false), failure.text(self.paint))
        };
        let message =
            Message { weight: Weight::Error, code: Some(failure.code), text: &text, json: self.json };
        // Usage errors also go to stderr, because that is where the user looks.
        self.leave(message, &shown, failure.exit == exit::USAGE);
    }

    fn say(self, weight: Weight, text: &str) {
        self.leave(Message { weight, code: None, text, json: false }, &format!("leasehold: {text}"), false);
    }

    /// Logs a message. Also writes it to stderr if logging failed, stderr is a terminal, or `here_too` is
    /// set.
    fn leave(self, message: Message<'_>, shown: &str, here_too: bool) {
        let kept = Log::ours().keep(message, |why| self.raw(&format!("leasehold: warning: {why}\n")));
        // Debug messages go only to the log.
        let at_terminal = self.tty && message.weight != Weight::Debug;
        if !kept || ((at_terminal || here_too) && !Log::ours().hears_stderr()) {
            self.raw(&format!("{shown}\n"));
        }
    }

    /// Writes text to stderr unchanged, ignoring errors.
    pub(crate) fn raw(self, text: &str) {
        let mut stderr = std::io::stderr().lock();
        drop(stderr.write_all(text.as_bytes()).and_then(|()| stderr.flush()));
    }
}

/// Prints an error from a helper process, which has no output flags.
pub(crate) fn complain(text: &str) {
    Talk { level: 0, tty: false, json: false, paint: false }.say(Weight::Error, text);
}

/// Prints data to stdout. A closed pipe (`| head`) is not an error.
pub(crate) fn print(text: &str) {
    print_on(text);
}

/// Prints data to stdout, and returns whether the write succeeded.
pub(crate) fn print_on(text: &str) -> bool {
    let mut stdout = std::io::stdout().lock();
    stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush()).is_ok()
}
