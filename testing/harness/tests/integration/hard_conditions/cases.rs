//! The hard conditions.

mod full;
mod refused;
mod slow;
mod switchover;

use std::cell::Cell;
use std::time::Duration;

use futures_util::future::join_all;
use leasehold::config::DEFAULT_TTL;
use leasehold_harness::faults::proxy::Mode;
use leasehold_harness::servers::production::{Deployment, Failure, Limited, PASSWORD, Redundant, Role};

pub(super) use self::full::full_store;
pub(super) use self::refused::refused_login_behind_dead_address;
pub(super) use self::slow::{slow_login, slow_reconnect, slow_server};
pub(super) use self::switchover::switchover;
use super::clients::{Access, Fleet, PATIENCE, connect, release, take};
use super::commands::{Diagnosis, Host};

const CALLERS: usize = 200;
/// How long after the server's password the file is changed.
const FILE_LAG: Duration = Duration::from_secs(3);

/// A client that has never connected gets 200 callers at once: for free locks, and for a few that they share.
pub(super) async fn cold_client(deployment: &mut impl Deployment) {
    let access = Access::to(deployment);
    release(take(&connect(&access.urls[0]).await, "free", CALLERS).await).await;

    let client = connect(&access.urls[0]).await;
    let is_held = [(); 20].map(|()| Cell::new(false));
    let take_turn = async |caller: usize| {
        let index = caller % is_held.len();
        let lease = client.lock(format!("shared-{index}")).acquire_within(PATIENCE).await.unwrap();
        assert!(!is_held[index].replace(true), "{} has two holders", lease.name());
        tokio::task::yield_now().await;
        is_held[index].set(false);
        lease.release().await.unwrap();
    };
    join_all((0..CALLERS).map(take_turn)).await;
}

/// A client that uses many TTLs does not use up the server's connections.
pub(super) async fn many_ttls(deployment: &mut impl Deployment) {
    let access = Access::to(deployment);
    let client = connect(&access.urls[0]).await;
    for seconds in 100..170 {
        let lease = client.lock("job").ttl(Duration::from_secs(seconds)).acquire().await;
        lease.unwrap_or_else(|error| panic!("a TTL of {seconds} s: {error}")).release().await.unwrap();
    }
    release(take(&connect(&access.urls[0]).await, "newcomer", 1).await).await;
}

/// The server ends all logins, and the password stays valid.
pub(super) async fn logins_expire(deployment: &mut impl Deployment) {
    let access = Access::to(deployment);
    let fleet = Fleet::start(&access).await;
    deployment.set_password(PASSWORD).unwrap();
    fleet.all_are_served().await;
}

/// The password changes on the server, and a little later in the clients' file.
pub(super) async fn password_changes(deployment: &mut impl Deployment) {
    let access = Access::to(deployment);
    let fleet = Fleet::start(&access).await;
    deployment.set_password("second-password").unwrap();
    tokio::time::sleep(FILE_LAG).await;
    access.write_password("second-password");
    fleet.all_are_served().await;
}

/// Open connections go silent, as when a firewall forgets them, and new ones are served.
pub(super) async fn silent_connections(deployment: &mut impl Deployment) {
    let (proxies, addresses) = deployment.behind_proxies().unwrap();
    let access = Access::through(deployment, &addresses);
    // At half the default TTL, a renewal is given up before the SQL stores' own timeout.
    let fleet = Fleet::start(&access).await.with_waiters().await.with_lease(DEFAULT_TTL / 2).await;
    proxies.iter().for_each(|proxy| proxy.set(Mode::FreezeOld));
    fleet.all_are_served().await;
}

/// Other programs take all of the server's remaining connections. Clients carry on with those that they have.
pub(super) async fn connection_limit(deployment: &mut impl Limited) {
    let access = Access::to(deployment);
    let fleet = Fleet::start(&access).await.with_waiters().await;
    let _others = deployment.fill().await.unwrap();
    fleet.bystanders_are_served().await;
    fleet.carries_on().await;
}

async fn one_fails(deployment: &mut impl Redundant, role: Role, failure: Failure) {
    let access = Access::to(deployment);
    let host = Host::with_job(&access.target(0)).await;
    let fleet = Fleet::with_ttl(&access, deployment.ttl_for(role, failure)).await;
    let fleet = if role == Role::Member { fleet.with_waiters().await } else { fleet };
    deployment.fail(role, failure).unwrap();
    fleet.old_and_new_are_served().await;
    tokio::join!(fleet.keeps_its_leases(), host.ordinary_commands_work(fleet.leases(), Diagnosis::Degraded));
    fleet.hands_over().await;
}

pub(super) async fn member_hung(deployment: &mut impl Redundant) {
    one_fails(deployment, Role::Member, Failure::Hung).await;
}

pub(super) async fn member_refusing(deployment: &mut impl Redundant) {
    one_fails(deployment, Role::Member, Failure::Refusing).await;
}

pub(super) async fn member_without_quorum(deployment: &mut impl Redundant) {
    one_fails(deployment, Role::Member, Failure::WithoutQuorum).await;
}

pub(super) async fn leader_hung(deployment: &mut impl Redundant) {
    one_fails(deployment, Role::Leader, Failure::Hung).await;
}

pub(super) async fn leader_refusing(deployment: &mut impl Redundant) {
    one_fails(deployment, Role::Leader, Failure::Refusing).await;
}

pub(super) async fn leader_without_quorum(deployment: &mut impl Redundant) {
    one_fails(deployment, Role::Leader, Failure::WithoutQuorum).await;
}
