//! Watches across a lost connection, and their removal. The clock is frozen, so no waiter polls.

use leasehold_core::store_support::PROCESS_VARIABLES;
use leasehold_core::{Clock, Store};
use leasehold_testbed::faults::proxy::{Mode, Proxy};
use leasehold_testbed::servers::Server;
use leasehold_testbed::servers::zookeeper::{self, query, url};
use leasehold_testbed::wait;
use leasehold_zookeeper::ZooKeeperStore;

use crate::faults::{claim, end, granted, or_skip, server_config, soon, waits};
use crate::support::open;

async fn until_watches(server: &Server, count: usize) {
    wait::until_async("the server has the expected watches", async || {
        query(server, "wchs").unwrap().contains(&format!("Total watches:{count}"))
    })
    .await;
}

#[tokio::test]
async fn waiter_sees_a_release_that_happened_without_a_connection() {
    // The waiter's session must outlast the outage.
    let Some(server) = or_skip(server_config().line("minSessionTimeout=60000").start()) else { return };
    let proxy = Proxy::start(server.address(), 1).unwrap();
    let store = open(&url(&server), "");
    let proxied = ZooKeeperStore::open_with(
        &zookeeper::url_at(&server, proxy.address()).parse().unwrap(),
        Clock::frozen(),
        PROCESS_VARIABLES,
    )
    .unwrap();
    let held = claim("job");
    let waiter = claim("job");
    granted(&store, &held).await;
    let cursor = waits(&proxied, &waiter).await;
    let release_unnoticed = async {
        until_watches(&server, 1).await;
        // Responses come in order, so the waiter has received its own after this.
        proxied.inspect(&held.name).await.unwrap();
        proxy.set(Mode::Refuse);
        soon("the disconnect is reported", proxied.suspected_loss()).await;
        end(&store, &held).await;
        proxy.set(Mode::Pass);
    };
    let (turn, ()) =
        tokio::join!(soon("the waiter is woken", proxied.changed(&waiter.name, &cursor)), release_unnoticed);
    turn.unwrap();
    granted(&proxied, &waiter).await;
}

#[tokio::test]
async fn cancelled_wait_leaves_no_watch_on_the_server() {
    let Some(server) = or_skip(server_config().line("minSessionTimeout=60000").start()) else { return };
    let store = ZooKeeperStore::open_with(&url(&server).parse().unwrap(), Clock::frozen(), PROCESS_VARIABLES)
        .unwrap();
    let held = claim("job");
    let waiter = claim("job");
    granted(&store, &held).await;
    let cursor = waits(&store, &waiter).await;
    tokio::select! {
        turn = store.changed(&waiter.name, &cursor) => panic!("the wait ended: {turn:?}"),
        () = until_watches(&server, 1) => {}
    }
    until_watches(&server, 0).await;
}
