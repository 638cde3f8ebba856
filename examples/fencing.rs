//! Fencing tokens: a resource rejects a write from a holder that was suspended past its lease.

use std::sync::Arc;
use std::time::Duration;

use leasehold::{Clock, Leasehold, MemoryStore, Result, Token};

/// A resource that remembers the highest token it has seen.
#[derive(Default)]
struct Ledger {
    highest: Option<Token>,
    balance: i64,
}

impl Ledger {
    fn add(&mut self, amount: i64, token: Token) -> bool {
        // In SQL: UPDATE .. WHERE token <= $1, in the transaction of the write.
        if self.highest.is_some_and(|highest| token < highest) {
            return false;
        }
        self.highest = Some(token);
        self.balance += amount;
        true
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    // Simulate a one-minute suspend of the first worker's machine by advancing the clock shared with the
    // store.
    let clock = Clock::system();
    let store = Arc::new(MemoryStore::with_clock(clock.clone()));
    let first = Leasehold::builder().clock(clock.clone()).store(store.clone());
    let second = Leasehold::builder().clock(clock.clone()).store(store);
    let mut ledger = Ledger::default();

    let old = first.lock("account:17").acquire().await?;
    let in_flight_write = old.check()?;
    clock.advance(Duration::from_secs(60));

    let new = second.lock("account:17").acquire().await?;
    assert!(ledger.add(100, new.check()?), "the current holder may write");
    assert!(!ledger.add(-100, in_flight_write), "the stale write is rejected");
    assert!(old.check().is_err(), "the old holder sees that its lease is lost");
    println!("balance {} with token {}", ledger.balance, new.token());
    new.release().await?;
    first.close().await?;
    second.close().await
}
