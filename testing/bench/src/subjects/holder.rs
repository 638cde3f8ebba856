//! Holds many leases on one client, to measure the cost and lateness of renewals.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::{self, TryStreamExt as _};
use leasehold::{Clock, Lease, Leasehold};
use leasehold_harness::BoxError;

use crate::protocol::{RoundRequest, RoundResult};
use crate::recording;

/// Leases are renewed after a third of the TTL.
const TTL: Duration = Duration::from_secs(30);
/// Number of leases sampled at each poll.
const SAMPLES: usize = 2000;
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const CONCURRENCY: usize = 256;

pub(super) struct Holder {
    client: Leasehold,
    held: Vec<Lease>,
}

impl Holder {
    pub(super) async fn open(url: &str) -> Result<Self, BoxError> {
        Ok(Self { client: Leasehold::connect(url).await?, held: Vec::new() })
    }

    /// Holds `request.tasks` leases for one round. Reports renewal lateness in the latency fields.
    pub(super) async fn run_round(&mut self, request: &RoundRequest) -> Result<RoundResult, BoxError> {
        let wanted = (self.held.len()..request.tasks).map(recording::name);
        let taken = stream::iter(wanted).map(|name| {
            let lock = self.client.lock(name).ttl(TTL);
            async move { lock.acquire().await }
        });
        let taken: Vec<Lease> = taken.buffer_unordered(CONCURRENCY).try_collect().await?;
        self.held.extend(taken);
        let clock = Clock::system();
        let begun = clock.now();
        let until = begun.after(Duration::from_millis(request.millis));
        let mut late = Vec::new();
        let step = (self.held.len() / SAMPLES).max(1);
        let end = |lease: &Lease| clock.now().after(lease.remaining());
        let mut ends: Vec<_> = self.held.iter().step_by(step).map(|lease| (lease, end(lease))).collect();
        while clock.now() < until {
            for (lease, before) in &mut ends {
                // A punctual renewal moves the deadline by a third of the TTL.
                let now = end(lease);
                let moved = now.since(std::mem::replace(before, now));
                if moved > POLL_INTERVAL {
                    late.push(moved.saturating_sub(TTL / 3).as_nanos() as u64);
                }
            }
            clock.sleep_until(clock.now().after(POLL_INTERVAL)).await;
        }
        let lost = self.held.iter().filter(|lease| lease.check().is_err()).count();
        if lost > 0 {
            return Err(format!("{lost} leases were lost").into());
        }
        let pairs = self.held.len() as u64;
        let spent_us = clock.now().since(begun).as_micros() as u64;
        Ok(RoundResult { pairs, spent_us, ..RoundResult::default() }.with_latencies(late))
    }
}
