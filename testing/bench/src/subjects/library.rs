//! Leasehold, used as the README shows.

use std::time::Duration;

use leasehold::{Clock, Lease, Leasehold, Lock, blocking};
use leasehold_harness::BoxError;

use crate::protocol::{RoundRequest, RoundResult};
use crate::recording;
use crate::round::{LockClient, new_name};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Style {
    Default,
    Fair,
    /// Does not wait for the reply to a release.
    NotAwaiting,
}

pub(super) struct Library {
    client: Leasehold,
    style: Style,
}

impl Library {
    pub(super) async fn open(url: &str, style: Style) -> Result<Self, BoxError> {
        Ok(Self { client: Leasehold::connect(url).await?, style })
    }
}

impl LockClient for Library {
    type Lock = Lock;
    type Held = Lease;

    fn lock(&self, name: &str) -> Lock {
        let lock = self.client.lock(name);
        match self.style {
            Style::Default => lock,
            Style::Fair => lock.fair(),
            Style::NotAwaiting => lock.release_in_background(),
        }
    }

    async fn acquire(&self, lock: &Lock) -> Result<Lease, BoxError> {
        Ok(lock.acquire().await?)
    }

    async fn release(&self, _lock: &Lock, held: Lease) -> Result<(), BoxError> {
        Ok(held.release().await?)
    }
}

/// Runs one round of the blocking API on this thread, whatever the number of tasks.
pub(super) fn run_blocking_round(
    client: &blocking::Leasehold,
    request: &RoundRequest,
) -> Result<RoundResult, BoxError> {
    let clock = Clock::system();
    let mut latencies = Vec::new();
    let mut lock = client.lock(recording::name(0));
    let started = clock.now();
    let until = started.after(Duration::from_millis(request.millis));
    while let Some(begun) = Some(clock.now()).filter(|now| *now < until) {
        if request.new_names {
            lock = client.lock(new_name());
        }
        lock.acquire()?.release()?;
        latencies.push(clock.now().since(begun).as_nanos() as u64);
    }
    let pairs = latencies.len() as u64;
    let spent_us = clock.now().since(started).as_micros() as u64;
    Ok(RoundResult { pairs, spent_us, ..RoundResult::default() }.with_latencies(latencies))
}
