//! Read-only queries. Those that start together share one round trip on one connection.
//!
//! The first caller yields once, and then sends its statements with all that have arrived meanwhile. If it is
//! cancelled, or if the server refuses one of the statements, each caller sends its own.

use std::sync::Mutex;

use leasehold_core::StoreErrorKind;
use tokio::sync::oneshot;

use crate::conn::Client;
use crate::conn::database::Database;
use crate::conn::pool::{Priority, lock};
use crate::error::Result;
use crate::schema::statement::{Row, Statement};

/// The statements of one caller, and the channel for their rows.
type Read = (Vec<Statement>, oneshot::Sender<Result<Vec<Vec<Row>>>>);

/// The reads that have joined the next round trip, or `None` if no caller is collecting any.
#[derive(Debug, Default)]
pub(super) struct PendingReads(Mutex<Option<Vec<Read>>>);

/// Ends the collection of reads when dropped.
struct Collecting<'a>(&'a PendingReads);

impl Drop for Collecting<'_> {
    fn drop(&mut self) {
        lock(&self.0.0).take();
    }
}

impl PendingReads {
    /// Adds the statements to the next round trip. Returns `None` if the caller has to collect and send it.
    fn join(&self, statements: &[Statement]) -> Option<oneshot::Receiver<Result<Vec<Vec<Row>>>>> {
        let mut pending = lock(&self.0);
        let Some(reads) = pending.as_mut() else {
            *pending = Some(Vec::new());
            return None;
        };
        let (reply, response) = oneshot::channel();
        reads.push((statements.to_vec(), reply));
        Some(response)
    }

    async fn collect(&self) -> Vec<Read> {
        let collecting = Collecting(self);
        tokio::task::yield_now().await;
        let reads = lock(&self.0).as_mut().map(std::mem::take);
        drop(collecting);
        reads.unwrap_or_default()
    }
}

impl<D: Database> Client<D> {
    /// Runs a read-only query, with retries, and returns its rows.
    pub(crate) async fn read(&self, query: Statement) -> Result<Vec<Row>> {
        Ok(self.read_all(&[query]).await?.into_iter().flatten().collect())
    }

    /// Runs read-only queries, with retries, and returns the rows of each.
    pub(crate) async fn read_all(&self, own: &[Statement]) -> Result<Vec<Vec<Row>>> {
        if let Some(response) = self.pending_reads.join(own) {
            return match response.await {
                Ok(result) => result,
                Err(_) => self.send_reads(own).await,
            };
        }
        let others = self.pending_reads.collect().await;
        if others.is_empty() {
            return self.send_reads(own).await;
        }
        let (mut batch, mut replies) = (own.to_vec(), Vec::new());
        for (statements, reply) in others {
            replies.push((statements.len(), reply));
            batch.extend(statements);
        }
        match self.send_reads(&batch).await {
            Ok(mut results) => {
                let mut rest = results.split_off(own.len().min(results.len())).into_iter();
                for (count, reply) in replies {
                    drop(reply.send(Ok(rest.by_ref().take(count).collect())));
                }
                Ok(results)
            }
            Err(failure) if failure.kind() == StoreErrorKind::Unavailable => {
                replies.into_iter().for_each(|(_, reply)| drop(reply.send(Err(failure.clone()))));
                Err(failure)
            }
            Err(_) => {
                drop(replies);
                self.send_reads(own).await
            }
        }
    }

    async fn send_reads(&self, batch: &[Statement]) -> Result<Vec<Vec<Row>>> {
        let mut deadline = self.retry_deadline().await?;
        loop {
            let mut conn = self.pool.checkout(Priority::Normal).await?;
            match conn.run(batch).await {
                Ok(results) => {
                    conn.recycle();
                    return Ok(results);
                }
                Err(failure) => deadline.sleep_or_fail(failure).await?,
            }
        }
    }
}
