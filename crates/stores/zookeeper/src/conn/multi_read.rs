//! Tracks whether the servers accept several reads in one request, as they do from version 3.6.
//!
//! An older server closes the connection that sends such a request. The store therefore tries it in a temporary
//! session, and only once it has made enough claims for that to pay.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use crate::conn::connector::Connector;
use crate::conn::protocol::{Error, SessionOptions};

/// The number of claims before the first probe. After a failure, the next comes at twice the count.
const FIRST_PROBE: u64 = 32;

#[derive(Debug, Default)]
pub(crate) struct MultiRead {
    enabled: AtomicBool,
    claims: AtomicU64,
}

impl MultiRead {
    pub(crate) fn is_enabled(&self) -> bool {
        self.enabled.load(Ordering::Relaxed)
    }

    /// Counts a claim, and returns whether it is time to [probe](Self::probe).
    pub(crate) fn count_claim(&self) -> bool {
        let claims = self.claims.fetch_add(1, Ordering::Relaxed) + 1;
        claims >= FIRST_PROBE && claims.is_power_of_two() && !self.is_enabled()
    }

    pub(crate) async fn probe(&self, connector: &Connector) {
        let Ok(client) = connector.connect(SessionOptions::default()).await else { return };
        let mut reader = client.new_multi_reader();
        reader.add_get_data("/zookeeper");
        // The node need not be readable: such errors are part of a successful response.
        if reader.commit().await.is_ok() {
            self.enabled.store(true, Ordering::Relaxed);
        }
    }

    /// Returns to single reads after a request failed, because the session may have reached an older server.
    pub(crate) fn disable(&self, error: &Error) {
        self.enabled.store(false, Ordering::Relaxed);
        if *error != Error::Unimplemented {
            self.claims.store(0, Ordering::Relaxed);
        }
    }
}
