//! Sends the notifications that the store is down, and that it works again.
//!
//! The servers cannot elect a sender without the store, so each reports what it sees itself.

use std::convert::Infallible;
use std::time::Duration;

use leasehold::bindings::IgnorePoison as _;
use leasehold::jobs::list::JobStatus;
use leasehold::{Error, Marker};
use leasehold_query::ledger::WriteMarker;
use tokio::sync::mpsc;

use super::Notifier;
use super::message::Message;
use super::reported::{marker, marker_name};
use crate::monitor::Monitor;

/// How long the store must fail to be down, and how long it must work to be up.
const THRESHOLD: Duration = Duration::from_secs(60);
const PROBE_INTERVAL: Duration = Duration::from_secs(5);
/// A long `--timeout` must not hide a silent store.
const PROBE_TIMEOUT: Duration = Duration::from_secs(30);
/// The marker of a probe expires before the next, which therefore has to write too.
const PROBE_LIFETIME: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Change {
    Down,
    Up,
}

/// Whether the store has worked for long enough that the schedulers have caught up.
#[derive(Debug, Clone, Copy)]
pub(super) enum StoreState {
    /// This server has just started, and so may the store have.
    Unknown,
    /// It has failed lately.
    Unsteady,
    /// It had worked for [`THRESHOLD`] at this wall-clock time.
    SteadySince(u64),
}

impl StoreState {
    fn settle(&mut self, now: u64) {
        *self = match *self {
            Self::Unknown | Self::Unsteady => Self::SteadySince(now),
            // The clock may have been set back.
            Self::SteadySince(since) => Self::SteadySince(since.min(now)),
        };
    }

    /// Returns whether an outage may be why the job had not started when it was read.
    pub(super) fn may_explain(self, job: &JobStatus) -> bool {
        match self {
            Self::Unknown => !job.has_recorded_miss(),
            Self::Unsteady => true,
            Self::SteadySince(since) => job.at < since,
        }
    }
}

/// Failures with less than [`THRESHOLD`] between them. They add up, so that a store that comes and goes is reported too.
#[derive(Debug, Clone, Default)]
pub(super) struct Outage {
    /// The wall-clock time of the first failure.
    pub(super) since: u64,
    /// For how long the store has failed in all.
    pub(super) lasted: Duration,
    /// The latest error, which has no secrets.
    pub(super) error: String,
}

/// What this server's probes have shown.
#[derive(Debug, Default)]
struct Availability {
    outage: Option<Outage>,
    /// For how long the store has worked since its last failure, or since the server started.
    worked: Duration,
}

impl Availability {
    /// Counts a `span` of time for the result of the probe that began it, at the wall-clock time `at`.
    fn count(&mut self, result: Result<(), String>, at: u64, span: Duration) -> Option<(Change, Outage)> {
        let was_down = self.outage.as_ref().is_some_and(|outage| outage.lasted >= THRESHOLD);
        if let Err(error) = result {
            self.worked = Duration::ZERO;
            let outage = self.outage.get_or_insert_with(|| Outage { since: at, ..Outage::default() });
            outage.lasted += span;
            outage.error = error;
            if !was_down && outage.lasted >= THRESHOLD {
                return Some((Change::Down, outage.clone()));
            }
            return None;
        }
        self.worked += span;
        if !self.is_steady() {
            return None;
        }
        let outage = self.outage.take()?;
        if was_down { Some((Change::Up, outage)) } else { None }
    }

    fn is_steady(&self) -> bool {
        self.worked >= THRESHOLD
    }
}

impl Notifier {
    /// Reports each outage. The probes go on while the webhook fails, since one network fault may cut off both.
    pub(super) async fn report_outages(&self, monitor: &Monitor) -> Infallible {
        let (sender, mut messages) = mpsc::unbounded_channel::<Message>();
        let deliver = async {
            while let Some(message) = messages.recv().await {
                self.deliver(&message, &message.text).await;
            }
        };
        tokio::join!(self.watch_store(monitor, sender), deliver).0
    }

    async fn watch_store(&self, monitor: &Monitor, messages: mpsc::UnboundedSender<Message>) -> Infallible {
        let clock = self.client.clock();
        let mut availability = Availability::default();
        loop {
            let began = clock.now();
            let at = clock.wall_micros();
            let result =
                clock.within(PROBE_TIMEOUT, Box::pin(self.probe(monitor))).await.unwrap_or_else(|| {
                    Err(format!(
                        "{} did not respond within {}s",
                        self.client.store(),
                        PROBE_TIMEOUT.as_secs()
                    ))
                });
            let mut span = PROBE_INTERVAL;
            if result.is_err() {
                span += clock.now().since(began).min(PROBE_TIMEOUT);
                *self.store.lock().ignore_poison() = StoreState::Unsteady;
            }
            tokio::time::sleep(PROBE_INTERVAL).await;
            if let Some((change, outage)) = availability.count(result, at, span) {
                // The receiver lasts as long as this loop.
                drop(messages.send(Message::of_outage(&self.client, change, &outage)));
            }
            if availability.is_steady() {
                self.store.lock().ignore_poison().settle(clock.wall_micros());
            }
        }
    }

    /// Reads and writes, because a store that has become read-only stops every job too.
    async fn probe(&self, monitor: &Monitor) -> Result<(), String> {
        monitor.health.probe().await.map_err(|problem| problem.0.detail.clone())?;
        let name = marker_name(&self.client, "probe").map_err(|error| error.to_string())?;
        let probe = marker(&self.client, name, "probe".to_owned(), String::new());
        match self.client.with_ledger(WriteMarker(Marker { lasting: PROBE_LIFETIME, ..probe })).await {
            Ok(_) | Err(Error::Unsupported(_)) => Ok(()),
            Err(error) => Err(error.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each character is 10 s in which the store works (`.`) or fails (`x`). Returns the changes with their times in
    /// seconds, and whether the store is steady at the end.
    fn changes(timeline: &str) -> (Vec<(u64, Change)>, bool) {
        let mut availability = Availability::default();
        let mut changes = Vec::new();
        for (step, probe) in (1..).zip(timeline.chars()) {
            let result = if probe == 'x' { Err("refused".to_owned()) } else { Ok(()) };
            if let Some((change, _)) = availability.count(result, 0, Duration::from_secs(10)) {
                changes.push((step * 10, change));
            }
        }
        (changes, availability.is_steady())
    }

    #[test]
    fn an_outage_is_reported_once_after_a_minute_and_so_is_its_end() {
        assert_eq!(changes("xxxxxxxxx....."), (vec![(60, Change::Down)], false));
        assert_eq!(changes(".xxxxxx.....x........"), (vec![(70, Change::Down), (190, Change::Up)], true));
    }

    #[test]
    fn short_outages_add_up_unless_the_store_works_for_a_minute() {
        assert_eq!(changes("xxxxx......xxxxx......"), (vec![], true));
        assert_eq!(changes("xxx.....xxx"), (vec![(110, Change::Down)], false));
    }

    #[test]
    fn a_server_that_has_just_started_cannot_rule_out_an_outage() {
        assert_eq!(changes("....."), (vec![], false));
    }
}
