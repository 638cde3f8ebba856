//! Checks that server load per handoff does not grow with the number of waiters. A short version of
//! `cargo xtask measure waiting`.

use std::time::Duration;

use leasehold_harness::servers::or_skip;
use leasehold_harness::servers::redis::Redis;
use leasehold_harness::workloads::waiting::{Plan, WaitMode, measure};

#[tokio::test]
async fn handoff_takes_two_commands() {
    let Some(server) = or_skip(Redis::default().start()) else { return };
    for waiters in [1, 16] {
        let hold = Duration::from_millis(1);
        let duration = Duration::from_secs(30);
        let plan = Plan { waiters, hold, handoffs: 200, duration };
        let notified = measure(&server, WaitMode::Notified, plan).await.unwrap();
        println!("{waiters} wait: {notified}");
        let handoffs = notified.gaps.len() as f64;
        // Allow for loading the scripts, each client's first wait, and refreshes of queue entries. The holder is a
        // client too. One more command per handoff would add 200.
        let clients = notified.turns.len() as f64;
        let overhead = 8.0 + clients * (3.0 + notified.lasted.as_secs_f64() / 0.5);
        // A release and a claim. The third command re-enqueues the client.
        assert!(notified.sent * handoffs <= 3.0 * handoffs + overhead, "{notified}");
        // A claim that arrives while the lock is free notifies the first waiter once more.
        assert!(notified.pushed * handoffs <= 2.0 * handoffs + overhead, "{notified}");
        let min = notified.turns.iter().min().unwrap();
        assert!(notified.gaps.len() >= 200 && *min > 0, "{notified}");
    }
}
