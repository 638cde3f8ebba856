//! Sends the transactions of concurrent renewals as one request, which is one entry in the Raft log.
//!
//! A renewal hands in its transaction after its keep-alive was answered, and gets the Raft term of the whole request.
//! The rule for terms is therefore the same as for a transaction that is sent alone.

use futures_util::future::join_all;
use tokio::sync::{mpsc, oneshot};

use crate::conn::Connection;
use crate::conn::client::TxnResult;
use crate::conn::proto::TxnRequest;
use crate::conn::txn::independent;
use crate::error::{Category, Result};
use crate::state::Context;

/// One renewal's transaction.
struct Part {
    /// The claim's key.
    key: Vec<u8>,
    txn: TxnRequest,
    /// Dropped if the renewal must send its transaction alone.
    reply: oneshot::Sender<Result<TxnResult>>,
}

/// Collects one transaction from each of its slots.
pub(super) struct Batch {
    sender: mpsc::UnboundedSender<Part>,
    receiver: mpsc::UnboundedReceiver<Part>,
}

/// A renewal's place in a batch. The batch waits until it is used or dropped.
pub(super) struct Slot(Option<mpsc::UnboundedSender<Part>>);

impl Batch {
    pub(super) fn new() -> Self {
        let (sender, receiver) = mpsc::unbounded_channel();
        Self { sender, receiver }
    }

    pub(super) fn slot(&self) -> Slot {
        Slot(Some(self.sender.clone()))
    }

    /// Waits for all slots, and sends their transactions in as few requests as the cluster allows.
    pub(super) async fn send(self, cx: &Context) {
        let Self { sender, mut receiver } = self;
        drop(sender);
        let mut requests: Vec<Vec<Part>> = Vec::new();
        while let Some(part) = receiver.recv().await {
            match requests.last_mut() {
                Some(parts) if parts.len() < cx.batch_limit.get() => parts.push(part),
                _ => requests.push(vec![part]),
            }
        }
        // Nesting costs etcd more, and gains nothing for one transaction.
        requests.retain(|parts| parts.len() > 1);
        join_all(requests.into_iter().map(|parts| send_together(cx, parts))).await;
    }
}

impl Slot {
    /// Runs a transaction on a claim's key. Only the first one is part of the batch.
    pub(super) async fn txn(&mut self, conn: &Connection, key: &[u8], txn: TxnRequest) -> Result<TxnResult> {
        let (reply, result) = oneshot::channel();
        let part = Part { key: key.to_vec(), txn: txn.clone(), reply };
        let is_batched = self.0.take().is_some_and(|batch| batch.send(part).is_ok());
        if is_batched && let Ok(result) = result.await {
            return result;
        }
        conn.txn(txn).await
    }
}

async fn send_together(cx: &Context, mut parts: Vec<Part>) {
    let txn =
        independent(parts.iter_mut().map(|Part { key, txn, reply: _ }| (&key[..], std::mem::take(txn))));
    let mut result = cx.conn.txn(txn).await;
    // A refusal may be due to one renewal or to their number, so each is sent alone.
    if let Some(refusal) = result.as_ref().err().filter(|failure| failure.is_refusal()) {
        if refusal.category() == Category::TooManyOperations {
            cx.batch_limit.refused(parts.len());
        }
        return;
    }
    for part in parts {
        let own = result.as_mut().map_err(|failure| failure.clone()).and_then(TxnResult::nested);
        drop(part.reply.send(own));
    }
}
