//! A planned change of the primary or leader.

use std::sync::atomic::{AtomicBool, Ordering};

use leasehold_harness::servers::production::Switchable;

use crate::hard_conditions::clients::{Access, Fleet};
use crate::hard_conditions::commands::{Diagnosis, Host};

/// An operator moves the primary while rivals try the held locks. The old primary stays up.
pub(crate) async fn switchover(deployment: &mut impl Switchable) {
    let access = Access::to(deployment);
    let host = Host::with_job(&access.target(0)).await;
    let fleet = Fleet::start(&access).await;

    let is_switched = AtomicBool::new(false);
    let rivalry = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(fleet.withstands(&fleet.bystanders(), || is_switched.load(Ordering::SeqCst)));
    };
    std::thread::scope(|scope| {
        scope.spawn(rivalry);
        let _ends_rivalry = SetOnDrop(&is_switched);
        deployment.switch_over().unwrap();
    });

    fleet.withstands_for_a_ttl().await;
    fleet.old_and_new_are_served().await;
    host.runs_once("report").await;
    host.ordinary_commands_work(fleet.leases(), Diagnosis::Degraded).await;
    fleet.shares_one_store().await;
}

/// Sets a flag, even after a panic.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
    }
}
