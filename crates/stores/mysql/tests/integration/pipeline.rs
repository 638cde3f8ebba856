//! The common calls take one round trip, which those that start together share.

use futures_util::future::join_all;
use leasehold_conformance::direct::{claim, end, granted, waits};
use leasehold_conformance::stages::{count_stage_requests, marker};
use leasehold_core::{
    Claim, ClaimKind, Clock, Ledger as _, MarkerKind, MarkerOutcome, Note, Release, ReleaseMode, ServerTime,
    State, Store as _,
};
use leasehold_mysql::MySqlStore;
use leasehold_testbed::faults::proxy::Proxy;
use leasehold_testbed::servers::mysql::{Flavor, LOGIN, Mysqld, query, url};
use leasehold_testbed::servers::{Server, or_skip};

fn open(server: &Server) -> MySqlStore {
    MySqlStore::open(&format!("{}?timeout=30s", url(server)).parse().unwrap()).unwrap()
}

/// Starts a server that has the tables.
async fn start(flavor: Flavor) -> Option<(Server, MySqlStore)> {
    let server = or_skip(Mysqld::new(flavor).start())?;
    let store = open(&server);
    store.list("", None).await.unwrap();
    Some((server, store))
}

async fn each_stage_of_a_run_takes_one_request(flavor: Flavor) {
    let Some((server, _)) = start(flavor).await else { return };
    let proxy = Proxy::start(server.address(), 1).unwrap();
    let url = format!("mysql://{LOGIN}{}/locks?timeout=30s&ssl-mode=disabled", proxy.address());
    let store = MySqlStore::open_with(&url.parse().unwrap(), Clock::frozen()).unwrap();
    let stages = count_stage_requests(&store, || proxy.counts().requests).await;
    // The login takes one. The release and the reads take one each, and a second login may run beside them.
    assert_eq!(stages[..4], [2, 1, 1, 1]);
    assert!(stages[4] + stages[5] <= 5, "{stages:?}");
}

async fn shortcuts_decline_what_needs_the_state_machine(flavor: Flavor) {
    let Some((server, other)) = start(flavor).await else { return };
    let store = open(&server);
    let anchored = |name| Claim { anchored: true, ..claim(name) };
    let state =
        async |claim: &Claim| store.claim(claim, ClaimKind::Ordinary).await.map(|status| status.state);
    let cancelled = anchored("cancelled");
    end(&other, &cancelled).await;
    assert_eq!(state(&cancelled).await.unwrap(), State::Spent);
    state(&Claim { not_after: Some(ServerTime::from_micros(1)), ..anchored("late") }).await.unwrap_err();
    let cooling = claim("cooling");
    let now = granted(&other, &cooling).await;
    let mode = ReleaseMode::Closed { lasting: cooling.ttl, note: Note::NONE };
    other.release(&cooling.name, cooling.id, mode).await.unwrap();
    assert!(matches!(state(&anchored("cooling")).await.unwrap(), State::Closed(_)));
    let ahead = Claim { seen: now.after(3_600_000_000), ..anchored("ahead") };
    let high = granted(&store, &ahead).await;
    end(&store, &ahead).await;
    assert!(Some(high) > ahead.seen && granted(&store, &anchored("ahead")).await > high);

    let held = Claim { tokens: 3, ..anchored("job") };
    let expired = anchored("expired");
    let token = granted(&store, &held).await;
    assert_eq!(granted(&store, &held).await, token);
    let counter = query(&server, "SELECT last_token FROM leasehold_name WHERE name = 'job'").unwrap();
    assert_eq!(counter, token.after(2).unwrap().to_string());
    waits(&other, &anchored("job")).await;
    // The entry must outlast any pause of this test.
    query(&server, "UPDATE leasehold_claim SET until_at = until_at + 600000000").unwrap();
    assert_eq!(end(&store, &held).await, Release::Released);
    granted(&store, &expired).await;
    query(&server, "UPDATE leasehold_claim SET until_at = renewed + 1").unwrap();
    assert_eq!(end(&store, &expired).await, Release::NotHeld);
}

on_both_servers!(each_stage_of_a_run_takes_one_request, shortcuts_decline_what_needs_the_state_machine);

#[tokio::test]
async fn batch_of_new_names_takes_one_commit_each_way_and_leaves_no_tombstone() {
    let Some((server, store)) = start(Flavor::MariaDb).await else { return };
    let claims: Vec<_> = (0..64).map(|index| claim(&format!("new:{index}"))).collect();
    let leases: Vec<_> = claims.iter().map(|claim| (claim.name.clone(), claim.id)).collect();
    let commits = || -> u64 {
        query(&server, "SHOW GLOBAL STATUS LIKE 'Com_commit'")
            .unwrap()
            .split('\t')
            .nth(1)
            .unwrap()
            .parse()
            .unwrap()
    };
    let before = commits();
    store
        .claim_fresh(&claims, &|_, status| assert!(matches!(status.unwrap().state, State::Granted(_))))
        .await;
    store.release_settled(&leases, &|_, released| assert_eq!(released.unwrap(), Release::Released)).await;
    assert_eq!(commits() - before, 2);
    assert_eq!(query(&server, "SELECT COUNT(*) FROM leasehold_ended").unwrap(), "0");
}

#[tokio::test]
async fn refused_marker_fails_none_that_shared_its_transaction() {
    let Some((server, store)) = start(Flavor::MariaDb).await else { return };
    query(&server, "ALTER TABLE leasehold_mark ADD CHECK (mark_key <> 'refused')").unwrap();
    let markers = ["before", "refused", "after"].map(|key| marker(MarkerKind::Once, key));
    let outcomes = join_all(markers.iter().map(|marker| store.mark(marker))).await;
    assert!(
        matches!(outcomes[..], [Ok(MarkerOutcome::Made), Err(_), Ok(MarkerOutcome::Made)]),
        "{outcomes:?}"
    );
    assert_eq!(store.markers(MarkerKind::Once, &claim("job").name).await.unwrap().len(), 2);
}
