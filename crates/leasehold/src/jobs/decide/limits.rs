//! The limits that one attempt sets for the next.

use std::time::Duration;

use crate::jobs::facts::attempts::Count;
use crate::jobs::outcome::{AttemptEnd, GiveUp, MAX_TAKEOVERS};
use crate::jobs::settings::Recovery;

/// How long after its due time an attempt may take to start, before the failure that it follows raises an alert.
pub(crate) const START_ALLOWANCE: Duration = Duration::from_secs(90);
/// This many stops of one firing are resumed at once, as in a rolling restart.
const FREE_STOPS: u32 = 5;
/// The delay after the next stop. It doubles with each further one, up to [`MAX_STOP_DELAY`].
const FIRST_STOP_DELAY: Duration = Duration::from_secs(10);
const MAX_STOP_DELAY: Duration = Duration::from_secs(300);
/// From this stop on, the job counts as failed, although it is still resumed.
const ALERTING_STOP: u32 = 10;

/// Returns how many attempts were stopped, including the one with this count. No stored field has that number.
pub(crate) fn stops(count: Count) -> u32 {
    count.number.saturating_sub(count.failures).saturating_sub(count.losses)
}

/// Returns whether an attempt's ending raises an alert because it is one stop of many.
pub(crate) fn is_stopped_too_often(count: Count, end: AttemptEnd) -> bool {
    end == AttemptEnd::Stopped && stops(count) >= ALERTING_STOP
}

fn delay_after_stop(count: Count) -> Duration {
    let Some(doublings) = stops(count).checked_sub(FREE_STOPS + 1) else { return Duration::ZERO };
    FIRST_STOP_DELAY.saturating_mul(2_u32.saturating_pow(doublings)).min(MAX_STOP_DELAY)
}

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
        AttemptEnd::Succeeded => Ok(Duration::ZERO),
        AttemptEnd::Stopped => Ok(delay_after_stop(count)),
        AttemptEnd::Lost | AttemptEnd::Vanished if count.losses < MAX_TAKEOVERS => Ok(Duration::ZERO),
        AttemptEnd::Lost | AttemptEnd::Vanished => Err(GiveUp::NoTakeoverLeft { attempts: count.number }),
        AttemptEnd::Failed if count.failures < recovery.retries => Ok(recovery.delay(count.failures)),
        AttemptEnd::Failed => Err(GiveUp::NoRetryLeft { attempts: count.number }),
        AttemptEnd::Broken => Err(GiveUp::Broken),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stops_back_off_after_the_fifth_and_alert_from_the_tenth() {
        let mut count = count_after(count_after(Count::FIRST, AttemptEnd::Failed), AttemptEnd::Vanished);
        for (stop, seconds) in (1..).zip([0, 0, 0, 0, 0, 10, 20, 40, 80, 160, 300, 300]) {
            assert_eq!(delay_after_stop(count).as_secs(), seconds, "stop {stop}");
            assert_eq!(is_stopped_too_often(count, AttemptEnd::Stopped), stop >= 10, "stop {stop}");
            count = count_after(count, AttemptEnd::Stopped);
        }
    }
}
