//! Filters out notifications that would tell a waiter nothing new.
//!
//! Notifications are expensive. PostgreSQL wakes every listening session, MariaDB needs a connection killed
//! and reopened, and the receiver then reads the queue. Filtering reduces a handoff from five notifications
//! to one.

use std::time::Duration;

use leasehold_core::{BootTime, Line, Member, SHORT_GRANT, Word};

/// A waiter polls after this long regardless, so it needs no notification about a later expiry. The poll is
/// free in practice, because the waiter refreshes its queue entry sooner.
pub(crate) const LOOKS_ANYWAY: Duration = SHORT_GRANT;

/// Returns whether `word` tells `member` anything new, given that the queue changed from `before` to `after`.
pub(crate) fn is_news(before: &Line, after: &Line, now: BootTime, (member, word): (&Member, Word)) -> bool {
    let is_ready = |line: &Line| line.ready().any(|ready| ready == member);
    let ends_unseen = |one: &Member| one.until.since(now) < LOOKS_ANYWAY && !before.members.contains(one);
    match word {
        Word::Go => !(is_ready(before) && is_ready(after)),
        Word::Look => before.shut.is_some() || after.shut.is_some() || after.members.iter().any(ends_unseen),
    }
}

#[cfg(test)]
mod tests {
    use leasehold_conformance::by_hand::claim;
    use leasehold_core::{Claim, Counter, Leave, Moment, ServerTime, Turn};

    use super::*;

    const AT: Moment = Moment { boot: BootTime::from_nanos(1), wall: ServerTime::from_micros(1) };

    /// Returns the notifications for the entries that remain in the queue.
    fn words(line: &mut Line, step: impl FnOnce(&mut Line)) -> Vec<Word> {
        let before = line.clone();
        step(line);
        let told = line.concerns(&before).filter(|told| is_news(&before, line, AT.boot, *told));
        told.filter(|(member, _)| line.members.contains(member)).map(|(_, word)| word).collect()
    }

    #[test]
    fn a_change_of_the_owner_is_one_word_and_one_more_for_a_lease_that_may_end_before_the_next_look() {
        for (ttl, more) in [(LOOKS_ANYWAY, vec![]), (LOOKS_ANYWAY / 2, vec![Word::Look])] {
            let [first, second, third] = [(); 3].map(|()| Claim { ttl, turn: Turn::Fifo, ..claim("job") });
            let state = |line: &mut Line, claim| {
                words(line, |line| drop(line.claim(AT, claim, &mut Counter { last: 0 }, None).unwrap()))
            };
            let line = &mut Line::default();
            assert_eq!([state(line, &first), state(line, &second)], [[], []]);
            assert_eq!(words(line, |line| _ = line.release(AT.boot, first.id, Leave::Open)), [Word::Go]);
            assert_eq!(state(line, &third), []);
            assert_eq!(state(line, &second), more);
        }
    }
}
