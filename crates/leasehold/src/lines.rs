//! Who of this process waits for what: all parties of a client, where each task finds its own.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use leasehold_core::{LockName, Share, Turn, fault};

use crate::party::{Party, Waiter};

/// Once so many more are open, those that only hold are put aside: nobody can join meanwhile, and no lease is renewed.
const AT_A_TIME: usize = 1024;

/// All parties of a client.
#[derive(Debug, Default)]
pub(crate) struct Lines {
    parties: Mutex<Parties>,
    /// Whether somebody looks now and then if those who wait wait for each other.
    watched: AtomicBool,
}

#[derive(Debug, Default)]
struct Parties {
    /// Those that may be joined.
    open: HashMap<LockName, Arc<Party>>,
    /// The same, in which nobody waited at the last look. To look through a million that only hold kept renewals waiting
    /// for a third of a second; and a hash map of as many, when it grew, for twice that.
    resting: BTreeMap<LockName, Arc<Party>>,
    /// How many stayed open at the last look.
    stayed: usize,
    /// Those who stand alone, by the number of their acquire.
    alone: HashMap<u64, Arc<Party>>,
    /// The client was closed: nobody joins any more.
    closed: bool,
}

impl Lines {
    fn lock(&self) -> MutexGuard<'_, Parties> {
        self.parties.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Puts somebody in the line for what he wants, and says whether the client's thread has to be told. `None` once the
    /// client is closed.
    pub(crate) fn join(&self, waiter: Waiter) -> Option<(Arc<Party>, bool)> {
        let terms = &waiter.terms;
        let joins = terms.share == Share::EXCLUSIVE && terms.turn != Turn::Now;
        let mut parties = self.lock();
        if parties.closed {
            return None;
        }
        let party = if joins {
            match parties.open.get(&terms.name) {
                Some(party) => party.clone(),
                None => {
                    if parties.open.len() >= 2 * parties.stayed + AT_A_TIME {
                        parties.put_aside();
                    }
                    let rested = parties.resting.remove(&terms.name);
                    let party = rested.unwrap_or_else(|| Arc::new(Party::new(terms.name.clone(), None)));
                    parties.open.insert(terms.name.clone(), party.clone());
                    party
                }
            }
        } else {
            let party = Arc::new(Party::new(terms.name.clone(), Some(waiter.seq)));
            parties.alone.insert(waiter.seq, party.clone());
            party
        };
        let attend = party.join(waiter);
        drop(parties);
        Some((party, attend || !self.watched.load(Ordering::SeqCst)))
    }

    /// Whether the party goes on to pursue its name. One that nobody waits in any more is forgotten.
    pub(crate) fn goes_on(&self, party: &Arc<Party>) -> bool {
        // Nobody joins meanwhile.
        let mut parties = self.lock();
        let goes_on = party.goes_on();
        if !goes_on {
            parties.forget(party);
        }
        goes_on
    }

    /// Forgets a party that nobody waits in any more.
    pub(crate) fn forget(&self, party: &Arc<Party>) {
        self.lock().forget(party);
    }

    /// All of them.
    pub(crate) fn all(&self) -> Vec<Arc<Party>> {
        let Parties { open, resting, alone, .. } = &*self.lock();
        open.values().chain(resting.values()).chain(alone.values()).cloned().collect()
    }

    /// Who waits, of all parties.
    pub(crate) fn waiting(&self) -> Vec<Waiter> {
        let mut parties = self.lock();
        parties.put_aside();
        let Parties { open, alone, .. } = &mut *parties;
        open.shrink_to_fit();
        open.values().chain(alone.values()).flat_map(|party| party.waiting()).collect()
    }

    /// Whether somebody looks after those who wait for each other.
    pub(crate) fn is_watched(&self, watched: bool) {
        self.watched.store(watched, Ordering::SeqCst);
    }

    /// From now on nobody joins. Gives all parties that there are.
    pub(crate) fn close(&self) -> Vec<Arc<Party>> {
        self.lock().closed = true;
        self.all()
    }
}

impl Parties {
    fn put_aside(&mut self) {
        self.resting.extend(self.open.extract_if(|_, party| party.rests()));
        self.stayed = self.open.len();
    }

    fn forget(&mut self, party: &Arc<Party>) {
        match party.alone {
            Some(_) if fault!("single_stays") => {}
            Some(seq) => drop(self.alone.remove(&seq)),
            None => {
                // There may be another one by now.
                let is_it = |other: &Arc<Party>| Arc::ptr_eq(other, party);
                if self.open.get(&party.name).is_some_and(is_it) {
                    self.open.remove(&party.name);
                } else if self.resting.get(&party.name).is_some_and(is_it) {
                    self.resting.remove(&party.name);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::rc::Rc;

    use futures_util::FutureExt as _;

    use crate::Leasehold;
    use crate::engine::Engine;

    /// How many wait, how many parties are looked through for them, and how many there are.
    async fn look(client: &Leasehold) -> [usize; 3] {
        let look = |engine: Rc<Engine>| {
            let lines = &engine.settings.lines;
            let (waiting, all) = (lines.waiting().len(), lines.all().len());
            std::future::ready([waiting, lines.lock().open.len(), all]).boxed_local()
        };
        client.client.on_engine(look).await.unwrap()
    }

    #[tokio::test]
    async fn what_is_only_held_is_not_looked_through_until_somebody_waits_for_it() {
        let client = Leasehold::memory();
        let lock = client.lock("x");
        let first = lock.acquire().await.unwrap();
        assert_eq!(look(&client).await, [0, 0, 1]);
        let mut second = std::pin::pin!(lock.acquire());
        assert!(second.as_mut().now_or_never().is_none());
        assert_eq!(look(&client).await, [1, 1, 1]);
        first.release().await.unwrap();
        let second = second.await.unwrap();
        assert_eq!(look(&client).await, [0, 0, 1]);
        second.release().await.unwrap();
        assert_eq!(look(&client).await, [0, 0, 0]);
    }

    #[tokio::test]
    async fn many_that_are_taken_in_a_hurry_are_put_aside_a_few_at_a_time() {
        let client = Leasehold::memory();
        let lines = |engine: Rc<Engine>| std::future::ready(engine.settings.lines.clone()).boxed_local();
        let (lines, mut held) = (client.client.on_engine(lines).await.unwrap(), Vec::new());
        for number in 0..2 * super::AT_A_TIME {
            held.push(client.lock(number.to_string()).acquire().await.unwrap());
            // One may have waited at the last look.
            assert!(lines.lock().open.len() <= super::AT_A_TIME + 2);
        }
        assert_eq!(lines.all().len(), held.len());
    }
}
