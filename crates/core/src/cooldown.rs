//! Cooldowns, as stores report them.

use std::time::Duration;

use crate::{Note, Owner};

/// A cooldown: a period in which a lock cannot be acquired.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cooldown {
    /// The time remaining.
    pub left: Duration,
    /// The owner that started the cooldown.
    pub by: Owner,
    /// The reason for the cooldown.
    pub note: Note,
}
