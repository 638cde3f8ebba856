//! A short version of the extended `once` test: 50 processes are killed and frozen at random points.

use std::time::Duration;

use leasehold_harness::workloads::once::{Plan, once};

const SECONDS: u64 = 6;

#[tokio::test]
#[cfg_attr(xtask, alone)]
async fn each_effect_happens_once_despite_random_kills() {
    let folder = tempfile::tempdir().unwrap();
    let plan =
        Plan { processes: 50, duration: Duration::from_secs(SECONDS), ttl: Duration::from_secs(1), seed: 1 };
    let outcome = once(&plan, folder.path()).await.unwrap();
    println!("{outcome}");
    outcome.verify(SECONDS).unwrap();
}
