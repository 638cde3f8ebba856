//! A node is created before its claim knows whether it has to wait.
#![cfg_attr(xtask, tier(default))]

use leasehold_core::store_support::PROCESS_VARIABLES;
use leasehold_core::{Claim, Clock, Store as _, WAITER_TTL};
use leasehold_testbed::servers::zookeeper::url;
use leasehold_testbed::servers::{or_skip, patient};
use leasehold_testbed::wait;
use leasehold_zookeeper::ZooKeeperStore;

use crate::faults::{claim, end, granted, open, server_config, waits};

#[tokio::test]
async fn waiter_that_dies_before_it_marks_its_node_is_told_from_a_holder() {
    let Some(server) = or_skip(server_config().start()) else { return };
    // With a frozen clock, a store does nothing in the background.
    let open_idle = || {
        ZooKeeperStore::open_with(
            &patient(&url(&server)).parse().unwrap(),
            Clock::frozen(),
            PROCESS_VARIABLES,
        )
        .unwrap()
    };
    let store = open(&url(&server));
    let dead = open_idle();
    let closed = open_idle();
    let of_job = open_idle();

    let first = claim("dead");
    let waiter = claim("dead");
    granted(&store, &first).await;
    waits(&dead, &waiter).await;
    end(&store, &first).await;
    let held = claim("held");
    granted(&store, &held).await;
    let passed_on = claim("passed-on");
    granted(&closed, &passed_on).await;
    closed.close().await.unwrap();
    let anchored = Claim { anchored: true, ..claim("anchored") };
    granted(&of_job, &anchored).await;

    for (claim, tenure) in [(waiter, 0), (held, 1), (passed_on, 1), (anchored, 1)] {
        let is_shown = async || {
            let holders = store.inspect(&claim.name).await.unwrap().holders;
            assert_eq!(holders.iter().map(|holder| holder.id).collect::<Vec<_>>(), [claim.id]);
            holders[0].age >= WAITER_TTL && holders[0].tenure == tenure
        };
        wait::until_async(&format!("{} has the tenure count {tenure}", claim.name), is_shown).await;
    }
}
