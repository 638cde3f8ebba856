//! Keeps waiting processes from taking a server's last connection, which a holder may need.
//!
//! A waiter with few connections keeps its one only while it can open a second. Otherwise it connects for each
//! refresh of its queue entry.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold_core::BootTime;
use leasehold_core::poison::IgnorePoison as _;
use tokio::sync::watch;

use crate::conn::Client;
use crate::conn::database::Database;

/// How often a waiter checks whether the server has a connection to spare.
const CHECK_INTERVAL: Duration = Duration::from_secs(15);

#[derive(Debug, Default)]
pub(super) struct Headroom {
    next_check: Mutex<BootTime>,
    is_exhausted: watch::Sender<bool>,
}

impl Headroom {
    /// Returns once the server is known to have no connection to spare. Starts a check if one is due.
    pub(super) async fn exhausted<D: Database>(&self, client: &Arc<Client<D>>) {
        if self.start_check(client.clock.now()) {
            self.is_exhausted.send_replace(false);
            let client = client.clone();
            let is_exhausted = self.is_exhausted.clone();
            // In a task, because connecting may take longer than one wait.
            tokio::spawn(async move { is_exhausted.send_replace(client.pool.is_server_full().await) });
        }
        drop(self.is_exhausted.subscribe().wait_for(|is_exhausted| *is_exhausted).await);
    }

    fn start_check(&self, now: BootTime) -> bool {
        let mut next = self.next_check.lock().ignore_poison();
        let is_due = now >= *next;
        if is_due {
            *next = now.after(CHECK_INTERVAL.mul_f64(0.75 + fastrand::f64() / 2.0));
        }
        is_due
    }
}
