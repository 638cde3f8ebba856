//! A simulated resource that the locks protect, in two copies: one checks fencing tokens and one does not.

use std::sync::{Mutex, MutexGuard};

use leasehold::Token;
use leasehold_core::poison::IgnorePoison as _;

/// A fenced and an unfenced set for each lock. A holder reads a set and later writes it back with one more
/// element, which overwrites any write made in between.
#[derive(Debug)]
pub struct Fence(Mutex<Vec<Sets>>);

#[derive(Debug, Clone, Default)]
struct Sets {
    /// The highest token seen on a read or a write.
    highest: Option<Token>,
    fenced: Vec<u64>,
    unfenced: Vec<u64>,
    /// The writes that the fenced set acknowledged. `written` has those of the unfenced set.
    accepted: Vec<(Token, u64)>,
    written: Vec<u64>,
    refused: u64,
}

/// The result of a read, to be passed to the following write.
#[derive(Debug)]
pub struct Read {
    /// `None` if the reader's token was stale.
    fenced: Option<Vec<u64>>,
    unfenced: Vec<u64>,
}

/// The totals of accepted, rejected and lost writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct WriteTotals {
    /// Writes that the fenced resource accepted.
    pub accepted: u64,
    /// Reads and writes that the fenced resource rejected.
    pub refused: u64,
    /// Accepted writes that are missing at the end, or were accepted after one with a higher token.
    pub lost: u64,
    /// Writes to the unfenced resource that are missing at the end.
    pub lost_unfenced: u64,
}

impl Fence {
    /// Creates a resource for the given number of locks.
    #[must_use]
    pub fn new(names: usize) -> Self {
        Self(Mutex::new(vec![Sets::default(); names]))
    }

    fn sets(&self) -> MutexGuard<'_, Vec<Sets>> {
        self.0.lock().ignore_poison()
    }

    /// Reads both sets and registers the token. If reads did not register it, the previous holder could still
    /// write after this read without being rejected.
    ///
    /// # Panics
    ///
    /// Panics if `name` is out of range, as [`write`](Self::write) does.
    pub fn read(&self, name: usize, token: Token) -> Read {
        let sets = &mut self.sets()[name];
        let fenced = sets.accepts_token(token).then(|| sets.fenced.clone());
        Read { fenced, unfenced: sets.unfenced.clone() }
    }

    /// Writes back what was read, with `new` added.
    pub fn write(&self, name: usize, token: Token, read: Read, new: u64) {
        let sets = &mut self.sets()[name];
        let Read { fenced, mut unfenced } = read;
        unfenced.push(new);
        sets.unfenced = unfenced;
        sets.written.push(new);
        if let Some(mut fenced) = fenced.filter(|_| sets.accepts_token(token)) {
            fenced.push(new);
            sets.fenced = fenced;
            sets.accepted.push((token, new));
        }
    }

    /// Returns the current totals.
    #[must_use]
    pub fn totals(&self) -> WriteTotals {
        let mut totals = WriteTotals::default();
        for sets in self.sets().iter() {
            let Sets { highest: _, fenced, unfenced, accepted, written, refused } = sets;
            let missing = |of: &[u64], one: &u64| !of.contains(one);
            totals.accepted += accepted.len() as u64;
            totals.refused += refused;
            totals.lost += accepted.iter().filter(|(_, one)| missing(fenced, one)).count() as u64;
            totals.lost += accepted.windows(2).filter(|two| two[0].0 > two[1].0).count() as u64;
            totals.lost_unfenced += written.iter().filter(|one| missing(unfenced, one)).count() as u64;
        }
        totals
    }
}

impl Sets {
    fn accepts_token(&mut self, token: Token) -> bool {
        let fresh = self.highest.is_none_or(|highest| token >= highest);
        if fresh {
            self.highest = Some(token);
        } else {
            self.refused += 1;
        }
        fresh
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(number: u64) -> Token {
        Token::new(number).unwrap()
    }

    #[test]
    fn stale_holder_is_fenced_off() {
        let fence = Fence::new(1);
        let old = fence.read(0, token(1));
        let new = fence.read(0, token(2));
        fence.write(0, token(2), new, 20);
        fence.write(0, token(1), old, 10);
        assert_eq!(fence.totals(), WriteTotals { accepted: 1, refused: 1, lost: 0, lost_unfenced: 1 });
    }

    #[test]
    fn duplicate_token_loses_a_write() {
        let fence = Fence::new(1);
        let one = fence.read(0, token(1));
        let two = fence.read(0, token(1));
        fence.write(0, token(1), one, 10);
        fence.write(0, token(1), two, 20);
        assert_eq!(fence.totals(), WriteTotals { accepted: 2, refused: 0, lost: 1, lost_unfenced: 1 });
    }

    #[test]
    fn sequential_holders_lose_nothing() {
        let fence = Fence::new(2);
        for number in 1..=4 {
            let name = usize::try_from(number % 2).unwrap();
            let read = fence.read(name, token(number));
            fence.write(name, token(number), read, number);
        }
        assert_eq!(fence.totals(), WriteTotals { accepted: 4, refused: 0, lost: 0, lost_unfenced: 0 });
    }
}
