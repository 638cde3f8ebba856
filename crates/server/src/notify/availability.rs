//! Sends the notifications that the store is down, and that it works again.
//!
//! The servers cannot elect a sender without the store, so each reports what it sees itself.

use std::convert::Infallible;
use std::time::Duration;

use leasehold::bindings::IgnorePoison as _;
use leasehold::{Error, Marker};
use leasehold_query::ledger::WriteMarker;
use tokio::sync::mpsc;

use super::Notifier;
use super::message::Message;
use super::reported::{marker, marker_name};
use crate::monitor::Monitor;

const PROBE_INTERVAL: Duration = Duration::from_secs(5);
/// A long `--timeout` must not hide a silent store.
const PROBE_TIMEOUT: Duration = Duration::from_secs(30);
/// The marker of a probe expires before the next, which therefore has to write too.
const PROBE_LIFETIME: Duration = Duration::from_secs(1);

impl Notifier {
    /// Reports each outage. The probes go on while the receiver fails, since one network fault may cut off both.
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
                self.availability.lock().ignore_poison().note_failure();
            }
            tokio::time::sleep(PROBE_INTERVAL).await;
            let mut availability = self.availability.lock().ignore_poison();
            if let Some((event, outage)) = availability.count(result, at, span) {
                // The receiver lasts as long as this loop.
                drop(messages.send(Message::of_outage(&self.client, event, &outage)));
            }
            availability.settle(clock.wall_micros());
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
