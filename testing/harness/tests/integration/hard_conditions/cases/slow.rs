//! Servers and logins that take their time.

use std::time::Duration;

use leasehold::config::DEFAULT_TTL;
use leasehold::{Error, StoreErrorKind};
use leasehold_harness::faults::proxy::{Mode, Proxy};
use leasehold_harness::servers::production::Deployment;

use crate::hard_conditions::clients::{Access, Fleet, Load, Target, release, take, with_option};
use crate::hard_conditions::commands::{Diagnosis, Host};

/// Each request takes 2 s, and so does each step of a handshake.
const SLOW: Mode = Mode::Delay(Duration::from_secs(1));

/// Returns the proxies that can slow the servers down, and the access through them.
fn behind_proxies(deployment: &impl Deployment) -> (Vec<Proxy>, Access) {
    let (proxies, addresses) = deployment.behind_proxies().unwrap();
    let mut access = Access::through(deployment, &addresses);
    if let Some(option) = deployment.option_for_slow_server() {
        access.urls.iter_mut().for_each(|url| *url = with_option(url, option));
    }
    (proxies, access)
}

/// The servers begin to take 2 s for each request.
pub(crate) async fn slow_server(deployment: &mut impl Deployment) {
    let (proxies, access) = behind_proxies(deployment);
    let target = access.target(0);
    let host = Host::with_job(&target).await;
    let fleet = Fleet::with_load(&access, DEFAULT_TTL, Load::LIGHT).await.with_waiters().await;
    proxies.iter().for_each(|proxy| proxy.set(SLOW));

    fleet.old_and_new_are_served().await;
    let late = take(&target.connect().await, "late", 1).await;
    tokio::join!(
        fleet.keeps_its_leases(),
        host.runs_once("report"),
        host.ordinary_commands_work(fleet.leases().chain(&late), Diagnosis::Healthy),
        explicit_timeout_is_kept(&target),
    );
    fleet.leases().chain(&late).for_each(|lease| assert!(lease.check().is_ok(), "{} was lost", lease.name()));
    release(late).await;
    fleet.hands_over().await;
}

async fn explicit_timeout_is_kept(target: &Target) {
    // Redlock has only a timeout for each node.
    let url = match target.url.split_once("node_timeout=") {
        Some((url, _)) => format!("{url}node_timeout=1s"),
        None => with_option(&target.url, "timeout=1s"),
    };
    let target = Target { url, program: None };
    let attempt = async { target.open().await?.lock("impatient").try_acquire().await };
    let result = attempt.await;
    assert!(
        matches!(&result, Err(Error::Store(error)) if error.kind == StoreErrorKind::Unavailable),
        "{result:?}"
    );
}

/// The servers take 2 s for each request, and close all connections.
pub(crate) async fn slow_reconnect(deployment: &mut impl Deployment) {
    let (proxies, access) = behind_proxies(deployment);
    let fleet = Fleet::with_load(&access, DEFAULT_TTL, Load::LIGHT).await;
    proxies.iter().for_each(|proxy| proxy.set(SLOW));
    proxies.iter().for_each(Proxy::cut);
    fleet.keeps_its_leases().await;
    fleet.all_are_served().await;
}

/// The program that prints the password takes 2 s, and the password changes.
pub(crate) async fn slow_login(deployment: &mut impl Deployment) {
    let access = Access::with_program(deployment, &deployment.addresses(), r#"sleep 2; cat "$file""#);
    let host = Host::with_job(&access.target(0)).await;
    let fleet = Fleet::with_load(&access, DEFAULT_TTL, Load::LIGHT).await;
    deployment.set_password("second-password").unwrap();
    access.write_password("second-password");

    fleet.old_and_new_are_served().await;
    tokio::join!(
        fleet.keeps_its_leases(),
        host.runs_once("report"),
        host.ordinary_commands_work(fleet.leases(), Diagnosis::Healthy),
    );
    fleet.hands_over().await;
}
