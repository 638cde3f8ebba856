//! Sends the notification that the store has lost its data.
//!
//! The election is lost with the data, and its next winner may not know what the store had. So every server that notices
//! a loss offers to send it, and the first to store a marker does.

use std::convert::Infallible;

use leasehold::{Marker, MarkerOutcome};
use leasehold_query::ledger::WriteMarker;

use super::message::Message;
use super::reported::{hash, marker, marker_name};
use super::{GIVE_UP_AFTER, Notifier};
use crate::monitor::Monitor;

impl Notifier {
    /// Keeps the list of jobs sampled, elected or not, and reports each loss.
    pub(super) async fn report_losses(&self, monitor: &Monitor) -> Infallible {
        let mut samples = monitor.watch_jobs();
        let mut reported = None;
        loop {
            let loss = samples.borrow_and_update().list.as_ref().and_then(|list| list.loss.clone());
            if let Some(loss) = loss.filter(|loss| Some(loss.at) != reported) {
                reported = Some(loss.at);
                let id = format!("{:032x}", hash(&loss.id));
                if !self.is_sent_by_another(&id).await {
                    self.deliver(&Message::of_loss(&self.client, id, &loss), "the store has lost data").await;
                }
            }
            drop(samples.changed().await);
        }
    }

    /// If the store cannot tell, a repeat is better than silence.
    async fn is_sent_by_another(&self, id: &str) -> bool {
        let Ok(name) = marker_name(&self.client, "lost") else { return false };
        let claim =
            Marker { lasting: GIVE_UP_AFTER, ..marker(&self.client, name, id.to_owned(), String::new()) };
        matches!(self.client.with_ledger(WriteMarker(claim)).await, Ok(MarkerOutcome::Already(_)))
    }
}
