//! Where the notifications go.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use leasehold::{Clock, ConfigError};

use super::command::Command;
use super::message::Message;
use super::webhook::Webhook;
use crate::options::Options;
use crate::stats::Stats;

/// How long one attempt may take.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);
/// How much of a response, or of a command's stderr, the log shows.
pub(super) const SHOWN_CHARS: usize = 200;

/// Why an attempt has failed.
#[derive(Debug)]
pub(super) struct DeliveryError {
    pub(super) summary: String,
    /// Some of what the receiver has said. It may quote the notification, so only the log has it.
    pub(super) excerpt: String,
}

impl fmt::Display for DeliveryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = if self.excerpt.is_empty() { "" } else { ": " };
        write!(f, "{}{separator}{}", self.summary, self.excerpt)
    }
}

#[derive(Debug)]
pub(crate) enum Receiver {
    Webhook(Box<Webhook>),
    Command(Command),
}

impl Receiver {
    /// Returns `None` if the options ask for no notifications.
    pub(crate) fn new(
        options: &Options,
        clock: Clock,
        stats: Arc<Stats>,
    ) -> Result<Option<Self>, ConfigError> {
        if let Some(command) = &options.notify_command {
            return Ok(Some(Self::Command(Command::new(command.clone(), clock, stats))));
        }
        let Some(url) = &options.notify_url else { return Ok(None) };
        Ok(Some(Self::Webhook(Box::new(Webhook::new(url, options.notify_format, clock, stats)?))))
    }

    /// Makes one attempt, after any other that is under way.
    pub(super) async fn send(&self, message: &Message) -> Result<(), DeliveryError> {
        match self {
            Self::Webhook(webhook) => webhook.post(message).await,
            Self::Command(command) => command.run(message).await,
        }
    }

    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Webhook(_) => "the webhook",
            Self::Command(_) => "the notify command",
        }
    }
}
