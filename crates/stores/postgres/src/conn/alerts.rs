//! Performs a connection's I/O, and notes what the server says beside its responses.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use leasehold_sql::{Failure, Result};
use tokio::sync::mpsc::UnboundedSender;
use tokio_postgres::error::DbError;
use tokio_postgres::{AsyncMessage, Connection, Socket};

use super::tls::Stream;
use crate::error::server_error;

/// The reasons why a response on a connection cannot be trusted, although it reports success.
#[derive(Debug, Default)]
pub(super) struct Alerts {
    /// Whether a commit has stopped waiting for a synchronous standby.
    has_unconfirmed_commit: AtomicBool,
    is_read_only: AtomicBool,
}

impl Alerts {
    /// Fails if the server has raised an alert. It covers all batches in flight, because it names none.
    pub(super) fn check(&self, is_only_host: bool) -> Result<()> {
        if self.has_unconfirmed_commit.load(Ordering::Acquire) {
            let message =
                "the wait for a synchronous standby was cancelled, so only the primary may have the commit";
            return Err(Failure::disconnected(message)
                .help("check the standbys in pg_stat_replication, and synchronous_standby_names")
                .unknown());
        }
        // As at the login, the only host can still be inspected.
        if self.is_read_only.load(Ordering::Acquire) && !is_only_host {
            return Err(server_error("25006", "the server has become read-only"));
        }
        Ok(())
    }
}

/// Performs a connection's I/O until it closes. The driver returns a notice before it passes on the response that follows.
pub(super) async fn drive(
    mut connection: Connection<Socket, Stream>,
    notifications: UnboundedSender<String>,
    alerts: Arc<Alerts>,
) {
    loop {
        let message = poll_fn(|context| {
            let poll = connection.poll_message(context);
            // PostgreSQL 14 and later report this setting when it changes.
            let is_read_only = connection.parameter("default_transaction_read_only") == Some("on");
            alerts.is_read_only.store(is_read_only, Ordering::Release);
            poll
        });
        match message.await {
            Some(Ok(AsyncMessage::Notification(notification))) => {
                drop(notifications.send(notification.payload().to_owned()));
            }
            Some(Ok(AsyncMessage::Notice(notice))) if ends_wait_for_standby(&notice) => {
                alerts.has_unconfirmed_commit.store(true, Ordering::Release);
            }
            Some(Ok(_)) => {}
            Some(Err(error)) => {
                tracing::debug!(target: "leasehold_postgres::link", %error, "database connection closed");
                return;
            }
            None => return,
        }
    }
}

/// The warning has no SQLSTATE of its own, and its text may be translated.
fn ends_wait_for_standby(notice: &DbError) -> bool {
    notice.routine() == Some("SyncRepWaitForLSN")
        || notice.message().contains("wait for synchronous replication")
}
