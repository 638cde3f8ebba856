//! Reports which Leases change after a listing, because the API server cannot select them by time.

use std::pin::pin;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::select;
use http_body_util::BodyDataStream;
use kube::client::Body;
use serde_json::Value;
use tokio::sync::mpsc::Sender;

use crate::schema;

/// A watch gets a bookmark every minute, so one that is silent for longer is dead.
const MAX_SILENCE: Duration = Duration::from_secs(90);

/// Sends the name of each document in a watch's events, until the watch ends or the receiver has gone.
pub(super) async fn report(watch: Body, changes: Sender<String>) {
    select(pin!(forward(watch, &changes)), pin!(changes.closed())).await;
}

/// Returns as soon as a change may have been missed.
async fn forward(watch: Body, changes: &Sender<String>) -> Option<()> {
    let mut chunks = BodyDataStream::new(watch);
    let mut pending = Vec::new();
    loop {
        let chunk = tokio::time::timeout(MAX_SILENCE, chunks.next()).await.ok()??.ok()?;
        pending.extend_from_slice(&chunk);
        while let Some(end) = pending.iter().position(|byte| *byte == b'\n') {
            let event: Value = serde_json::from_slice(&pending[..end]).ok()?;
            pending.drain(..=end);
            match event["type"].as_str()? {
                "BOOKMARK" => {}
                "ADDED" | "MODIFIED" | "DELETED" => {
                    changes.try_send(schema::document_name(&event["object"]).to_owned()).ok()?;
                }
                _ => return None,
            }
        }
    }
}
