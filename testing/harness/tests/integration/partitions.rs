//! Tests what each store guarantees when the network is partitioned while a command or program holds a lock.

mod command;
mod consensus;
mod holder;
mod redis_cluster;
mod redis_sentinel;
mod redlock;

use std::time::Duration;

use leasehold_harness::servers::or_skip;

/// The timeout for any expected event.
const WAIT_TIMEOUT: Duration = Duration::from_secs(30);
