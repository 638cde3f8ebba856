//! Holds many leases on one client, to measure the cost and lateness of renewals.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::{self, TryStreamExt as _};
use leasehold::{Clock, Lease, Leasehold};
use leasehold_harness::Trouble;

use crate::protocol::{Order, Told};
use crate::recording;

/// Leases are renewed after a third of the TTL.
const TTL: Duration = Duration::from_secs(30);
/// Number of leases sampled at each poll.
const SAMPLES: usize = 2000;
const LOOK_EVERY: Duration = Duration::from_secs(1);
const AT_ONCE: usize = 256;

pub(super) struct Holder {
    client: Leasehold,
    held: Vec<Lease>,
}

impl Holder {
    pub(super) async fn open(url: &str) -> Result<Self, Trouble> {
        Ok(Self { client: Leasehold::connect(url).await?, held: Vec::new() })
    }

    /// Holds `order.tasks` leases for one round. Reports renewal lateness in the latency fields.
    pub(super) async fn lap(&mut self, order: &Order) -> Result<Told, Trouble> {
        let wanted = (self.held.len()..order.tasks).map(recording::name);
        let taken = stream::iter(wanted).map(|name| {
            let lock = self.client.lock(name).ttl(TTL);
            async move { lock.acquire().await }
        });
        let taken: Vec<Lease> = taken.buffer_unordered(AT_ONCE).try_collect().await?;
        self.held.extend(taken);
        let clock = Clock::system();
        let begun = clock.now();
        let until = begun.after(Duration::from_millis(order.millis));
        let (mut late, step) = (Vec::new(), (self.held.len() / SAMPLES).max(1));
        let end = |lease: &Lease| clock.now().after(lease.remaining());
        let mut ends: Vec<_> = self.held.iter().step_by(step).map(|lease| (lease, end(lease))).collect();
        while clock.now() < until {
            for (lease, before) in &mut ends {
                // A punctual renewal moves the deadline by a third of the TTL.
                let now = end(lease);
                let moved = now.since(std::mem::replace(before, now));
                if moved > LOOK_EVERY {
                    late.push(moved.saturating_sub(TTL / 3).as_nanos() as u64);
                }
            }
            clock.sleep_until(clock.now().after(LOOK_EVERY)).await;
        }
        let lost = self.held.iter().filter(|lease| lease.check().is_err()).count();
        if lost > 0 {
            return Err(format!("{lost} leases were lost").into());
        }
        let (pairs, spent_us) = (self.held.len() as u64, clock.now().since(begun).as_micros() as u64);
        Ok(Told { pairs, spent_us, ..Told::default() }.lasting(late))
    }
}
