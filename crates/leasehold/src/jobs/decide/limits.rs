//! The limits that one attempt sets for the next.

use std::time::Duration;

use crate::jobs::facts::attempts::Count;
use crate::jobs::outcome::{AttemptEnd, GiveUp, MAX_TAKEOVERS};
use crate::jobs::settings::Recovery;

/// How long after its due time an attempt may take to start, before the failure that it follows raises an alert.
pub(crate) const START_ALLOWANCE: Duration = Duration::from_secs(90);

/// Returns the count of the attempt that follows one with this count and ending.
pub(crate) fn count_after(count: Count, end: AttemptEnd) -> Count {
    let is_loss = matches!(end, AttemptEnd::Lost | AttemptEnd::Vanished);
    Count {
        number: count.number.saturating_add(1),
        failures: count.failures.saturating_add((end == AttemptEnd::Failed).into()),
        losses: count.losses.saturating_add(is_loss.into()),
        is_takeover: is_loss || end == AttemptEnd::Stopped,
    }
}

/// Returns how long after an attempt's end the next may start, or why none may.
pub(crate) fn delay_after(count: Count, end: AttemptEnd, recovery: &Recovery) -> Result<Duration, GiveUp> {
    match end {
        AttemptEnd::Succeeded | AttemptEnd::Stopped => Ok(Duration::ZERO),
        AttemptEnd::Lost | AttemptEnd::Vanished if count.losses < MAX_TAKEOVERS => Ok(Duration::ZERO),
        AttemptEnd::Lost | AttemptEnd::Vanished => Err(GiveUp::NoTakeoverLeft { attempts: count.number }),
        AttemptEnd::Failed if count.failures < recovery.retries => Ok(recovery.delay(count.failures)),
        AttemptEnd::Failed => Err(GiveUp::NoRetryLeft { attempts: count.number }),
        AttemptEnd::Broken => Err(GiveUp::Broken),
    }
}
