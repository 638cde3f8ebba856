//! A store without room.

use leasehold::config::DEFAULT_TTL;
use leasehold::{Error, StoreErrorKind};
use leasehold_harness::servers::production::Exhaustible;

use crate::hard_conditions::clients::{Access, Fleet, Load, PATIENCE};
use crate::hard_conditions::commands::{Diagnosis, Host, JOB, UNAVAILABLE};

/// The store refuses new data for longer than a TTL, and then has room again.
pub(crate) async fn full_store(deployment: &mut impl Exhaustible) {
    let access = Access::to(deployment);
    let host = Host::with_job(&access.target(0)).await;
    let fleet = Fleet::with_load(&access, DEFAULT_TTL, Load::LIGHT).await;
    deployment.exhaust().unwrap();

    // The error ends even a wait, and is no outage for a lock that fails open.
    for client in [fleet.bystanders(), fleet.newcomers().await].concat() {
        let result = client.lock("new").fail_open().acquire_within(PATIENCE).await;
        assert!(
            matches!(&result, Err(Error::Store(error)) if error.kind == StoreErrorKind::Full),
            "{result:?}"
        );
    }
    // A name that has been used may need no room for its lock, but does for its marker.
    for name in ["report", JOB] {
        for _ in 0..3 {
            let outcome = host.run(name, &["--once-key", "key", "--store-down", "skip"]).await;
            let result = (outcome.code, host.runs_of(name));
            assert!(matches!(result, (0, 1) | (UNAVAILABLE, 0)), "{name}: {result:?}: {outcome:?}");
        }
    }
    tokio::join!(fleet.withstands_for_a_ttl(), host.ordinary_commands_work(fleet.leases(), Diagnosis::Full));

    deployment.make_room().unwrap();
    fleet.old_and_new_are_served().await;
    host.runs_once("report").await;
    host.runs_once(JOB).await;
    host.ordinary_commands_work(fleet.leases(), Diagnosis::Healthy).await;
    fleet.shares_one_store().await;
}
