//! How many connections an idle client keeps. The tests advance the client's clock.

use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::try_join_all;
use leasehold_core::{Clock, Doctor as _, Store as _};
use leasehold_mysql::MySqlStore;
use leasehold_testbed::servers::mysql::{Flavor, Mysqld, query, url};
use leasehold_testbed::servers::{Server, or_skip};
use leasehold_testbed::wait;

fn open(server: &Server, options: &str, clock: &Clock) -> MySqlStore {
    let url = format!("{}?timeout=30s{options}", url(server));
    MySqlStore::open_with(&url.parse().unwrap(), clock.clone()).unwrap()
}

fn connections(server: &Server) -> usize {
    let sql = "SELECT COUNT(*) FROM information_schema.processlist WHERE user = 'locks'";
    query(server, sql).unwrap().parse().unwrap()
}

async fn burst(store: &MySqlStore) {
    try_join_all((0..50).map(|_| store.describe())).await.unwrap();
}

async fn idle_client_keeps_one_connection_and_later_none(flavor: Flavor) {
    let Some(server) = or_skip(Mysqld::new(flavor).start()) else { return };
    let aborted = || query(&server, "SHOW GLOBAL STATUS LIKE 'Aborted_clients'").unwrap();
    let clock = Clock::system();
    let store = open(&server, "", &clock);
    let has_grown = async || {
        burst(&store).await;
        // A slow login goes on after its request has found another connection, so the pool may reach its limit of 11.
        (6..=11).contains(&connections(&server))
    };
    wait::until_async("the pool is full", has_grown).await;
    let aborted_before = aborted();
    clock.advance(Duration::from_secs(30));
    wait::until_async("one connection is left", async || connections(&server) == 1).await;
    clock.advance(Duration::from_secs(150));
    wait::until_async("no connection is left", async || connections(&server) == 0).await;
    assert_eq!(aborted(), aborted_before, "the closes are orderly");
    store.describe().await.unwrap();
    assert_eq!(store.suspected_loss().now_or_never(), None);
}

async fn url_option_limits_a_client_to_one_connection(flavor: Flavor) {
    let Some(server) = or_skip(Mysqld::new(flavor).start()) else { return };
    let store = open(&server, "&few_connections=true", &Clock::system());
    burst(&store).await;
    assert_eq!(connections(&server), 1);
}

on_both_servers!(
    idle_client_keeps_one_connection_and_later_none,
    url_option_limits_a_client_to_one_connection
);
