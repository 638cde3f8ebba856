//! A release grants the lock to the first waiter.

use std::time::Duration;

use leasehold_conformance::direct::{claim, end, granted, soon, waits};
use leasehold_core::{Clock, Store as _};
use leasehold_mysql::MySqlStore;
use leasehold_testbed::faults::proxy::{Mode, Proxy};
use leasehold_testbed::servers::mysql::{Flavor, Mysqld, query, url};
use leasehold_testbed::servers::or_skip;

/// Keeps every entry for ten minutes, however slow the machine is, and counts the waiters' offers.
const OFFERS: &str = "UPDATE leasehold_claim SET until_at = renewed + 600000000;
                      SELECT COUNT(tenure) FROM leasehold_claim WHERE token IS NULL";

async fn waiter_gets_its_grant_without_a_request(flavor: Flavor) {
    let Some(server) = or_skip(Mysqld::new(flavor).start()) else { return };
    let proxy = Proxy::start(server.address(), 1).unwrap();
    let direct = format!("{}?timeout=30s", url(&server));
    let proxied = direct.replace(&server.address().to_string(), &proxy.address().to_string());
    let holder = MySqlStore::open(&direct.parse().unwrap()).unwrap();
    // With a frozen clock the waiter never polls.
    let waiter = MySqlStore::open_with(&proxied.parse().unwrap(), Clock::frozen()).unwrap();
    let (held, waiting) = (claim("job"), claim("job"));
    let old = granted(&holder, &held).await;
    let cursor = soon("an offer, once the listener works", async {
        loop {
            let cursor = waits(&waiter, &waiting).await;
            if query(&server, OFFERS).unwrap() == "1" {
                return cursor;
            }
            drop(tokio::time::timeout(Duration::from_millis(100), waiter.changed(&held.name, &cursor)).await);
        }
    })
    .await;
    end(&holder, &held).await;
    soon("the notification", waiter.changed(&held.name, &cursor)).await.unwrap();
    proxy.set(Mode::Refuse);
    let token = granted(&waiter, &waiting).await;
    assert!(token > old);
    assert_eq!(query(&server, "SELECT token FROM leasehold_claim").unwrap(), token.to_string());
}

on_both_servers!(waiter_gets_its_grant_without_a_request);
