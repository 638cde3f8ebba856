//! Shares `WAIT` among a connection's concurrent writes.
//!
//! `WAIT` blocks the connection and covers all of its earlier writes. With only one in flight, the delay of a renewal
//! does not grow with the number of claims.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use leasehold_core::{Code, StoreErrorKind};
use redis::Cmd;
use tokio::sync::Mutex;

use crate::error::{Failure, Result};

/// Builds a `WAIT` that ends within half of the request's `timeout`.
pub(crate) fn wait_command(replicas: u32, timeout: Duration) -> Cmd {
    let mut wait = redis::cmd("WAIT");
    wait.arg(replicas).arg(u64::try_from(timeout.as_millis() / 2).unwrap_or(1).max(1));
    wait
}

/// Adds advice to the error of a `WAIT`, if the server or the user lacks the command.
pub(super) fn explain_wait(failure: Failure) -> Failure {
    let message = "min_replicas needs the WAIT command, which this server does not have";
    let help = "remove min_replicas from the URL; serverless services and some proxies have no WAIT";
    if failure.is_unknown_command() {
        return Failure::new(StoreErrorKind::Denied, message).code(Code::URL).help(help);
    }
    if failure.is_unrecognized() {
        return failure
            .help("this was the reply to WAIT: if the service lacks it, remove min_replicas from the URL");
    }
    if failure.is("NOPERM") {
        return failure.help("min_replicas needs the WAIT command: grant this user +wait");
    }
    failure
}

/// The `WAIT` requests of one connection, numbered from 1.
#[derive(Default)]
pub(super) struct SharedWait {
    sent: AtomicU64,
    /// The number and result of the last one that ended. Locked while one is in flight.
    last: Mutex<Option<(u64, Result<bool>)>>,
}

impl SharedWait {
    /// Returns the result of a `WAIT` that was sent after this call began. Runs `wait` if no other caller has sent one.
    pub(super) async fn join(&self, wait: impl Future<Output = Result<bool>>) -> Result<bool> {
        let sent_before = self.sent.load(Ordering::SeqCst);
        let mut last = self.last.lock().await;
        if let Some((_, result)) = last.as_ref().filter(|(number, _)| *number > sent_before) {
            return result.clone();
        }
        let number = self.sent.fetch_add(1, Ordering::SeqCst) + 1;
        last.insert((number, wait.await)).1.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_wait_in_flight_does_not_confirm_later_writes() {
        let shared = SharedWait::default();
        let reply = async |is_confirmed| {
            tokio::task::yield_now().await;
            Ok(is_confirmed)
        };
        let callers = [true, false, true].map(|is_confirmed| shared.join(reply(is_confirmed)));
        assert_eq!(futures_util::future::try_join_all(callers).await.unwrap(), [true, false, false]);
    }
}
