//! The client's connections, when they go silent and when the server has no more.

use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold_conformance::direct::{claim, granted, renewed, soon};
use leasehold_core::{Doctor as _, Renewal};
use leasehold_postgres::PostgresStore;
use leasehold_sql::{Connection as _, Database as _};
use leasehold_testbed::faults::proxy::{Mode, Proxy};
use leasehold_testbed::servers::or_skip;
use leasehold_testbed::servers::pgbouncer::PgBouncer;
use leasehold_testbed::servers::postgres::{LOGIN, Postgres, query, url};
use tokio::time::timeout;

fn open(url: &str) -> PostgresStore {
    PostgresStore::open(&url.parse().unwrap()).unwrap()
}

#[tokio::test]
async fn one_abandoned_request_replaces_all_idle_connections() {
    let Some(server) = or_skip(Postgres::default().start()) else { return };
    let proxy = Proxy::start(server.address(), 1).unwrap();
    let store = open(&format!("postgres://{LOGIN}{}/locks?timeout=10s", proxy.address()));
    let held = claim("job");
    let token = granted(&store, &held).await;
    try_join_all((0..6).map(|_| store.describe())).await.unwrap();
    assert!(proxy.counts().connections >= 6);

    proxy.set(Mode::FreezeOld);
    // The engine gives up a renewal after a quarter of the TTL, which can be before the store's timeout.
    assert!(timeout(Duration::from_secs(5), renewed(&store, &held, token)).await.is_err());
    assert!(matches!(renewed(&store, &held, token).await.unwrap(), Renewal::Kept { .. }));
}

#[tokio::test]
async fn silent_listener_ends() {
    let Some(server) = or_skip(Postgres::default().start()) else { return };
    let proxy = Proxy::start(server.address(), 1).unwrap();
    let url = format!("postgres://{LOGIN}{}/locks?timeout=2s&connect_timeout=30", proxy.address());
    let database = leasehold_postgres::Postgres::from_url(&url.parse().unwrap()).unwrap();
    let silence = |_: Option<&str>| proxy.set(Mode::FreezeOld);
    let failure = timeout(Duration::from_secs(60), database.listen_dedicated("test", &silence))
        .await
        .unwrap()
        .unwrap_err();
    assert!(failure.message().contains("does not respond to the listener"), "{failure:?}");
}

#[tokio::test]
async fn requests_share_the_only_connection_that_the_server_allows() {
    let Some(server) = or_skip(Postgres::default().start()) else { return };
    let store = open(&format!("{}?timeout=20s", url(&server)));
    store.describe().await.unwrap();
    query(&server, "ALTER ROLE locks CONNECTION LIMIT 1").unwrap();
    soon("every request is served", try_join_all((0..20).map(|_| store.describe()))).await.unwrap();
}

#[tokio::test]
#[cfg_attr(xtask, tier(default))]
async fn server_watches_the_link_of_a_direct_session_only() {
    let Some(server) = or_skip(Postgres::default().start()) else { return };
    let Some(pooler) = or_skip(PgBouncer::start_for(&server)) else { return };
    let changed = "SELECT count(*) FROM pg_settings
                   WHERE name LIKE 'tcp%' AND source = 'session'";
    for (address, expected) in [(url(&server), 4), (url(&pooler), 0)] {
        let database = leasehold_postgres::Postgres::from_url(&address.parse().unwrap()).unwrap();
        let mut link = database.connect().await.unwrap();
        assert_eq!(link.query_row(changed.into()).await.unwrap().int().unwrap(), expected);
    }
}
