//! Filters out notifications that would tell a waiter nothing new.
//!
//! Notifications are expensive. PostgreSQL wakes every listening session, MariaDB needs a connection killed
//! and reopened, and the receiver then reads the queue. Filtering reduces a handoff from five notifications
//! to one.

use leasehold_core::{BootTime, Notification, Queue, QueueEntry};

use crate::state::status::LOOKS_ANYWAY;

/// Returns whether `word` tells `member` anything new, given that the queue changed from `before` to `after`.
pub(crate) fn is_news(
    before: &Queue,
    after: &Queue,
    now: BootTime,
    (member, word): (&QueueEntry, Notification),
) -> bool {
    let is_ready = |line: &Queue| line.ready().any(|ready| ready == member);
    let ends_unseen = |one: &QueueEntry| one.until.since(now) < LOOKS_ANYWAY && !before.members.contains(one);
    match word {
        Notification::Go => !(is_ready(before) && is_ready(after)),
        Notification::Look => {
            before.shut.is_some() || after.shut.is_some() || after.members.iter().any(ends_unseen)
        }
    }
}

#[cfg(test)]
mod tests {
    use leasehold_conformance::by_hand::claim;
    use leasehold_core::{Claim, Counter, Moment, QueuePolicy, ReleaseMode, ServerTime};

    use super::*;

    const AT: Moment = Moment { boot: BootTime::from_nanos(1), wall: ServerTime::from_micros(1) };

    /// Returns the notifications for the entries that remain in the queue.
    fn words(line: &mut Queue, step: impl FnOnce(&mut Queue)) -> Vec<Notification> {
        let before = line.clone();
        step(line);
        let told = line.concerns(&before).filter(|told| is_news(&before, line, AT.boot, *told));
        told.filter(|(member, _)| line.members.contains(member)).map(|(_, word)| word).collect()
    }

    #[test]
    fn a_change_of_the_owner_is_one_word_and_one_more_for_a_lease_that_may_end_before_the_next_look() {
        for (ttl, more) in [(LOOKS_ANYWAY, vec![]), (LOOKS_ANYWAY / 2, vec![Notification::Look])] {
            let [first, second, third] =
                [(); 3].map(|()| Claim { ttl, turn: QueuePolicy::Fifo, ..claim("job") });
            let state = |line: &mut Queue, claim| {
                words(line, |line| drop(line.claim(AT, claim, &mut Counter { last: 0 }, None).unwrap()))
            };
            let line = &mut Queue::default();
            assert_eq!([state(line, &first), state(line, &second)], [[], []]);
            assert_eq!(
                words(line, |line| _ = line.release(AT.boot, first.id, ReleaseMode::Open)),
                [Notification::Go]
            );
            assert_eq!(state(line, &third), []);
            assert_eq!(state(line, &second), more);
        }
    }
}
