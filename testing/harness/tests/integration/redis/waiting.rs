//! Checks that server load per handoff does not grow with the number of waiters. A short version of
//! `cargo xtask prove waiting`.

use std::time::Duration;

use leasehold_harness::servers::redis::Redis;
use leasehold_harness::servers::there;
use leasehold_harness::workloads::waiting::{Manner, Plan, measure};

#[tokio::test]
async fn handoff_takes_two_commands_and_one_push() {
    let Some(server) = there(Redis::default().start()) else { return };
    for waiters in [1, 16] {
        let (hold, lasting) = (Duration::from_millis(1), Duration::from_secs(30));
        let plan = Plan { waiters, hold, hand_offs: 200, lasting };
        let told = measure(&server, Manner::Told, plan).await.unwrap();
        println!("{waiters} wait: {told}");
        let hand_offs = told.gaps.len() as f64;
        // Allow for loading the scripts, the initial enqueues, and long-time waiters refreshing their queue
        // entries.
        let besides = 8.0 + waiters as f64 * (2.0 + told.lasted.as_secs_f64() / 0.5);
        // One of the three commands per handoff re-enqueues the client.
        assert!(told.sent * hand_offs <= 3.0 * hand_offs + besides, "{told}");
        assert!(told.pushed * hand_offs <= hand_offs + besides, "{told}");
        let least = told.turns.iter().min().unwrap();
        assert!(told.gaps.len() >= 200 && *least > 0, "{told}");
    }
}
