//! Logs events to `tracing`.

use std::time::Duration;

use leasehold_core::{Error, LockName};
use tracing::Level;
use tracing::level_filters::LevelFilter;

use super::event::{DeadlockedWaiter, Event};
use crate::mistakes::Mistake;

/// The documented `tracing` target of events and spans.
pub(crate) const TARGET: &str = "leasehold::event";

/// Returns whether the level at which [`trace`] logs this event is enabled. Does not call any subscriber.
pub(crate) fn may_be_traced(event: &Event) -> bool {
    let level = match event {
        Event::Renewed { .. } | Event::Request { .. } => Level::TRACE,
        Event::Waiting { .. }
        | Event::Acquired { .. }
        | Event::Converted { .. }
        | Event::NotAcquired { .. }
        | Event::Released { .. } => Level::DEBUG,
        Event::Lost { .. } | Event::Deadlock { .. } => Level::ERROR,
        _ => Level::WARN,
    };
    level <= LevelFilter::current()
}

/// Logs an event to `tracing`.
pub(crate) fn trace(event: &Event) {
    match event {
        Event::Waiting { name, ahead } => tracing::debug!(target: TARGET, %name, ahead, "waiting"),
        Event::AwaitingTakeover { name, left } => tracing::warn!(
            target: TARGET, %name, left_ms = ms(left), "the holder seems to be dead; taking over unless it renews"
        ),
        Event::Acquired { name, token, waited, .. } => {
            tracing::debug!(target: TARGET, %name, %token, waited_ms = ms(waited), "acquired");
        }
        Event::Converted { name, token, lock_mode } => {
            tracing::debug!(target: TARGET, %name, %token, share = %lock_mode, "lock mode changed")
        }
        Event::NotAcquired { name, waited, error } => {
            tracing::debug!(target: TARGET, %name, %error, waited_ms = ms(waited), "not acquired");
        }
        Event::Renewed { name, token, left, remaining } => {
            tracing::trace!(
                target: TARGET,
                %name, %token, left_ms = ms(left), remaining_ms = ms(remaining), "renewed"
            );
        }
        Event::RenewalFailed { name, token, error, remaining, .. } => {
            tracing::warn!(
                target: TARGET,
                %name, %token, %error, remaining_ms = ms(remaining), "renewal failed, retrying"
            );
        }
        Event::Endangered { name, token, remaining } => {
            tracing::warn!(target: TARGET, %name, %token, remaining_ms = ms(remaining), "renewal not confirmed, the lease may be lost");
        }
        // The holder has chosen that limit, and applications alert on errors.
        Event::Lost { name, token, reason: reason @ leasehold_core::LostReason::HeldTooLong } => {
            tracing::warn!(target: TARGET, %name, %token, %reason, "lost");
        }
        Event::Lost { name, token, reason } => {
            tracing::error!(target: TARGET, %name, %token, %reason, "lost")
        }
        Event::Released { name, token, held, handed_on } => {
            tracing::debug!(target: TARGET, %name, %token, held_ms = ms(held), handed_on, "released");
        }
        Event::ReleaseFailed { name, error } => {
            tracing::warn!(target: TARGET, %name, %error, "release failed, retrying")
        }
        Event::WaitsForItself { name, token, held } => tracing::warn!(
            target: TARGET, %name, %token, held_ms = ms(held),
            "{}", Mistake::WaitsForItself.text(&[])
        ),
        Event::Deadlock { circle } => {
            let circle = circle.iter().map(DeadlockedWaiter::to_string).collect::<Vec<_>>().join("; ");
            tracing::error!(target: TARGET, circle, "{}", Mistake::Deadlock.text(&[]));
        }
        Event::WithoutStore { name, error, instead: Some(store) } => {
            tracing::warn!(
                target: TARGET,
                %name, %error, store, "the store is unavailable: trying the fallback store"
            );
        }
        Event::WithoutStore { name, error, instead: None } => {
            tracing::warn!(
                target: TARGET,
                %name, %error, "the store is unavailable: continuing WITHOUT a lease"
            );
        }
        Event::OptionsIgnored { name, options } => tracing::warn!(
            target: TARGET, %name, options = options.join(", "),
            "{}", Mistake::ReentrantOptions.text(&[])
        ),
        Event::Request { op, name, took, error } => {
            let name = name.as_ref().map(LockName::as_str);
            let error = error.as_ref().map(Error::to_string);
            tracing::trace!(target: TARGET, %op, name, took_us = micros(took), error, "store request");
        }
    }
}

/// Returns the `outcome` label of a failed acquire.
pub(crate) fn outcome(error: &Error) -> &'static str {
    match error {
        Error::Busy(_) => "busy",
        Error::TimedOut { .. } => "timed_out",
        _ => "failed",
    }
}

pub(crate) fn ms(duration: &Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn micros(duration: &Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}
