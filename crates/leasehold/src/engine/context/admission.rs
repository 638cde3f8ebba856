//! Limits the ledger requests in flight, so that a burst waits here, before its timeouts start. Work that is further along
//! goes first.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use leasehold_core::BootTime;
use tokio::sync::oneshot;

/// The limit at the start of a burst.
const FIRST_LIMIT: usize = 64;
const MIN_LIMIT: usize = 16;
const MAX_LIMIT: usize = 1024;
/// A response is slow if it takes twice as long as the fastest one, plus the timeout divided by this.
const SLOW_DIVISOR: u32 = 10;

/// How far the work behind a request has got, in the order in which requests are sent.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Urgency {
    /// Without this write, work that is done may be repeated.
    Result,
    #[default]
    Ordinary,
    /// The work has no lease yet.
    NewWork,
}

type Ticket = (Urgency, u64);

#[derive(Debug)]
pub(crate) struct Admission {
    timeout: Duration,
    /// It shrinks with each slow response. It grows with each result that is stored quickly, because a store may read much
    /// faster than it writes.
    limit: Cell<usize>,
    /// The fastest response of this burst.
    fastest: Cell<Duration>,
    in_flight: Cell<usize>,
    /// The claims of jobs that are in flight. They hold back new work only.
    claims: Cell<usize>,
    tickets: Cell<u64>,
    waiting: RefCell<BTreeMap<Ticket, oneshot::Sender<()>>>,
    last_response: Cell<BootTime>,
}

/// A request that waits or is in flight, until this is dropped.
#[derive(Debug)]
pub(crate) struct Turn<'a> {
    admission: &'a Admission,
    ticket: Ticket,
}

/// Claims that are in flight, until this is dropped.
#[derive(Debug)]
pub(crate) struct Claims<'a> {
    admission: &'a Admission,
    count: usize,
}

impl Admission {
    pub(super) fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            limit: Cell::new(FIRST_LIMIT),
            fastest: Cell::new(timeout),
            in_flight: Cell::new(0),
            claims: Cell::new(0),
            tickets: Cell::new(0),
            waiting: RefCell::default(),
            last_response: Cell::default(),
        }
    }

    /// Adds a request. One that must wait also gets the signal that admits it.
    pub(crate) fn enter(&self, urgency: Urgency) -> (Turn<'_>, Option<oneshot::Receiver<()>>) {
        let ticket = (urgency, self.tickets.replace(self.tickets.get() + 1));
        let turn = Turn { admission: self, ticket };
        if self.has_room_for(urgency) {
            self.in_flight.update(|count| count + 1);
            return (turn, None);
        }
        let (admit, admitted) = oneshot::channel();
        self.waiting.borrow_mut().insert(ticket, admit);
        (turn, Some(admitted))
    }

    /// Counts claims of jobs, which do not wait here.
    pub(crate) fn count_claims(&self, count: usize) -> Claims<'_> {
        self.claims.update(|claims| claims + count);
        Claims { admission: self, count }
    }

    /// Returns when the last of these requests or claims succeeded.
    pub(crate) fn last_response(&self) -> BootTime {
        self.last_response.get()
    }

    pub(crate) fn note_response(&self, now: BootTime) {
        self.last_response.set(now);
    }

    fn has_room_for(&self, urgency: Urgency) -> bool {
        let claims = if urgency == Urgency::NewWork { self.claims.get() } else { 0 };
        self.in_flight.get() + claims < self.limit.get()
    }

    fn admit(&self) {
        let mut waiting = self.waiting.borrow_mut();
        while let Some(first) = waiting.first_entry().filter(|first| self.has_room_for(first.key().0)) {
            self.in_flight.update(|count| count + 1);
            // The request still has its turn, which frees the room.
            let _ = first.remove().send(());
        }
        if self.in_flight.get() + self.claims.get() == 0 {
            self.limit.set(FIRST_LIMIT);
            self.fastest.set(self.timeout);
        }
    }
}

impl Turn<'_> {
    /// Ends a request that has succeeded.
    pub(crate) fn answered(self, sent: BootTime, now: BootTime) {
        let Admission { timeout, limit, fastest, waiting, .. } = self.admission;
        let took = now.since(sent);
        self.admission.note_response(now);
        fastest.update(|fastest| fastest.min(took));
        if took > fastest.get().saturating_mul(2).saturating_add(*timeout / SLOW_DIVISOR) {
            limit.update(|limit| (limit - 1).max(MIN_LIMIT));
        } else if self.ticket.0 == Urgency::Result && !waiting.borrow().is_empty() {
            limit.update(|limit| (limit + 1).min(MAX_LIMIT));
        }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let was_waiting = self.admission.waiting.borrow_mut().remove(&self.ticket).is_some();
        if !was_waiting {
            self.admission.in_flight.update(|count| count - 1);
            self.admission.admit();
        }
    }
}

impl Drop for Claims<'_> {
    fn drop(&mut self) {
        self.admission.claims.update(|claims| claims - self.count);
        self.admission.admit();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(5);

    fn fill(admission: &Admission, urgency: Urgency) -> Vec<Turn<'_>> {
        (0..FIRST_LIMIT).map(|_| admission.enter(urgency).0).collect()
    }

    #[test]
    fn a_result_overtakes_new_work_and_a_cancelled_request_takes_no_room() {
        let admission = Admission::new(TIMEOUT);
        let mut in_flight = fill(&admission, Urgency::NewWork);
        let (_new, new) = admission.enter(Urgency::NewWork);
        drop(admission.enter(Urgency::Result));
        let (result, admitted) = admission.enter(Urgency::Result);
        let mut new = new.unwrap();
        in_flight.pop();
        assert!(admitted.unwrap().try_recv().is_ok());
        assert!(new.try_recv().is_err());
        drop(result);
        assert!(new.try_recv().is_ok());
    }

    #[test]
    fn claims_hold_back_only_new_work() {
        let admission = Admission::new(TIMEOUT);
        let claims = admission.count_claims(FIRST_LIMIT);
        let (_new, new) = admission.enter(Urgency::NewWork);
        assert!(admission.enter(Urgency::Ordinary).1.is_none());
        let mut new = new.unwrap();
        assert!(new.try_recv().is_err());
        drop(claims);
        assert!(new.try_recv().is_ok());
    }

    #[test]
    fn the_limit_follows_the_responses_of_one_burst() {
        let start = BootTime::default();
        for (urgency, millis, limit) in [
            (Urgency::Result, [10, 10], FIRST_LIMIT + 2),
            (Urgency::NewWork, [10, 10], FIRST_LIMIT),
            (Urgency::NewWork, [10, 900], FIRST_LIMIT - 1),
            (Urgency::Result, [900, 900], FIRST_LIMIT + 2),
        ] {
            let admission = Admission::new(TIMEOUT);
            let mut in_flight = fill(&admission, urgency);
            let waiting = fill(&admission, urgency);
            for took in millis.map(Duration::from_millis) {
                in_flight.pop().unwrap().answered(start, start.after(took));
            }
            assert_eq!(admission.limit.get(), limit, "{urgency:?} {millis:?}");
            drop((in_flight, waiting));
            assert_eq!((admission.in_flight.get(), admission.limit.get()), (0, FIRST_LIMIT));
        }
    }
}
