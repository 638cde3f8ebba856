//! The times of a lock by its clients' own clocks.
//!
//! Each is written once, and other writes keep it as it is. So it does not move with a queue that is rewound for a slow server.

use std::time::Duration;

use leasehold_core::{BootTime, Counter, Queue};

use crate::clocks::{MAX_LAG, Reading};
use crate::schema::lock::Lock;
use crate::schema::{micros, time};

#[derive(Debug)]
pub(super) struct OwnTimes {
    pub(super) now: Reading,
    /// The end of the stored cooldown for this client, and how much of that the clients' clocks have added.
    cooldown: Option<(BootTime, Duration)>,
}

impl OwnTimes {
    /// Makes the queue's cooldown last until it has ended by the clients' clocks too.
    pub(super) fn load(now: Reading, stored: &Lock, queue: &mut Queue) -> Self {
        let cooldown = queue.cooldown.as_mut().map(|cooldown| {
            let end = stored.own_cooldown_end.map(|own| Reading { store: cooldown.until, own: time(own) });
            let lag = end.map_or(Duration::ZERO, |end| now.lag(end, MAX_LAG));
            cooldown.until = cooldown.until.after(lag);
            (cooldown.until, lag)
        });
        Self { now, cooldown }
    }

    /// Returns the document of a queue, and dates a new renewal or cooldown. What `load` has added is taken off again,
    /// or clients with different clocks would prolong a cooldown without end.
    pub(super) fn save(&self, queue: &mut Queue, counter: Counter, stored: &Lock) -> Lock {
        let own_cooldown_end = queue.cooldown.as_mut().and_then(|cooldown| match self.cooldown {
            Some((until, lag)) if until == cooldown.until => {
                cooldown.until = until.before(lag);
                stored.own_cooldown_end
            }
            Some(_) | None => Some(micros(self.now.own.after(cooldown.until.since(self.now.store)))),
        });
        let mut lock = Lock::of(queue, counter);
        lock.own_cooldown_end = own_cooldown_end;
        lock.own_renewed = match lock.renewal() {
            None => None,
            renewal if renewal == stored.renewal() => stored.own_renewed,
            Some(_) => Some(micros(self.now.own)),
        };
        lock
    }
}
