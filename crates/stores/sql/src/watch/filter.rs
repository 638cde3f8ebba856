//! Filters out notifications that would tell a waiter nothing new.
//!
//! Notifications are expensive. PostgreSQL wakes every listening session, and the receiver then reads the queue.
//! Filtering reduces a handoff from five notifications to one.

use leasehold_core::{BootTime, Notification, Queue, QueueEntry};

use crate::state::status::MAX_WAITER_POLL;

/// Returns whether `kind` tells `entry` anything new, given that the queue changed from `before` to `after`.
pub(crate) fn is_informative(
    before: &Queue,
    after: &Queue,
    now: BootTime,
    (entry, kind): (&QueueEntry, Notification),
) -> bool {
    let is_ready = |queue: &Queue| queue.ready().any(|ready| ready == entry);
    let expires_before_poll =
        |other: &QueueEntry| other.until.since(now) < MAX_WAITER_POLL && !before.members.contains(other);
    match kind {
        Notification::Go => !(is_ready(before) && is_ready(after)),
        Notification::Look => {
            before.cooldown.is_some()
                || after.cooldown.is_some()
                || after.members.iter().any(expires_before_poll)
        }
    }
}

#[cfg(test)]
mod tests {
    use leasehold_conformance::direct::claim;
    use leasehold_core::{Claim, Counter, Moment, QueuePolicy, ReleaseMode, ServerTime};

    use super::*;

    const AT: Moment = Moment { boot: BootTime::from_nanos(1), wall: ServerTime::from_micros(1) };

    /// Returns the notifications for the entries that remain in the queue.
    fn notifications(queue: &mut Queue, change: impl FnOnce(&mut Queue)) -> Vec<Notification> {
        let before = queue.clone();
        change(queue);
        let sent = queue.concerns(&before).filter(|sent| is_informative(&before, queue, AT.boot, *sent));
        sent.filter(|(entry, _)| queue.members.contains(entry)).map(|(_, kind)| kind).collect()
    }

    #[test]
    fn handoff_sends_one_notification_and_another_for_a_short_lease() {
        for (ttl, extra) in [(MAX_WAITER_POLL, vec![]), (MAX_WAITER_POLL / 2, vec![Notification::Look])] {
            let [first, second, third] =
                [(); 3].map(|()| Claim { ttl, queue_policy: QueuePolicy::Fifo, ..claim("job") });
            let state = |queue: &mut Queue, claim| {
                notifications(queue, |queue| {
                    drop(queue.claim(AT, claim, &mut Counter { last: 0 }, None).unwrap())
                })
            };
            let queue = &mut Queue::default();
            assert_eq!([state(queue, &first), state(queue, &second)], [[], []]);
            assert_eq!(
                notifications(queue, |queue| _ = queue.release(AT.boot, first.id, ReleaseMode::Open)),
                [Notification::Go]
            );
            assert_eq!(state(queue, &third), []);
            assert_eq!(state(queue, &second), extra);
        }
    }
}
