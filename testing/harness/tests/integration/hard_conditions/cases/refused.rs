//! A refused login, which must not pass for an outage.

use std::net::Ipv4Addr;

use leasehold::{Error, StoreErrorKind};
use leasehold_harness::servers::Port;
use leasehold_harness::servers::production::Deployment;

use crate::hard_conditions::clients::{Access, release, take};
use crate::hard_conditions::commands::{DENIED, Diagnosis, Host};

/// The first address is dead. The right password works, but each token that a program makes is refused.
pub(crate) async fn refused_login_behind_dead_address(deployment: &mut impl Deployment) {
    let dead = Port::reserve().unwrap();
    let addresses = deployment.behind_dead_address((Ipv4Addr::LOCALHOST, dead.number()).into());

    let accepted = Access::with_program(deployment, &addresses, r#"cat "$file""#);
    let host = Host::with_job(&accepted.target(0)).await;
    let held = take(&accepted.target(0).connect().await, "held", 1).await;
    host.ordinary_commands_work(held.iter(), Diagnosis::Degraded).await;
    release(held).await;

    let refused = Access::with_program(deployment, &addresses, r#"echo "token-$$""#);
    let host = Host::new(&refused.target(0));
    for policy in ["fail", "skip", "run"] {
        let outcome = host.run("report", &["--store-down", policy]).await;
        assert_eq!((outcome.code, host.runs_of("report")), (DENIED, 0), "--store-down {policy}: {outcome:?}");
    }
    for command in ["list", "jobs", "doctor"] {
        let outcome = host.leasehold(&[command]).await;
        assert_eq!(outcome.code, DENIED, "{command}: {outcome:?}");
    }
    let client = refused.target(0).connect().await;
    // Later attempts find what the earlier ones have left in the client.
    for _ in 0..3 {
        let result = client.lock("report").fail_open().attempt().await;
        assert!(
            matches!(&result, Err(Error::Store(error)) if error.kind == StoreErrorKind::Denied),
            "{result:?}"
        );
    }
}
