//! A waiter finds its turn by polling, and its claim gets the full TTL.

use std::time::Duration;

use leasehold_conformance::direct::{claim, end, granted, soon, waits};
use leasehold_core::{Claim, ClaimKind, Clock, Release, ServerTime, State, Store as _};
use leasehold_mysql::MySqlStore;
use leasehold_testbed::faults::proxy::Proxy;
use leasehold_testbed::servers::mysql::{Flavor, LOGIN, Mysqld, query, url};
use leasehold_testbed::servers::{Server, or_skip};

/// Keeps every waiter's entry for ten minutes, however slow the machine is.
const KEEP: &str = "UPDATE leasehold_claim SET until_at = renewed + 600000000 WHERE token IS NULL";

fn open(server: &Server) -> MySqlStore {
    MySqlStore::open(&format!("{}?timeout=30s", url(server)).parse().unwrap()).unwrap()
}

async fn release_poll_and_turn_take_one_request_each(flavor: Flavor) {
    let Some(server) = or_skip(Mysqld::new(flavor).start()) else { return };
    // MySQL accepts a login without TLS only once it has cached the password.
    open(&server).list("", None).await.unwrap();
    let proxy = Proxy::start(server.address(), 1).unwrap();
    let url = format!("mysql://{LOGIN}{}/locks?timeout=30s&ssl-mode=disabled", proxy.address());
    // With a frozen clock, no connection is tested for having been idle.
    let clients = [(); 2].map(|()| MySqlStore::open_with(&url.parse().unwrap(), Clock::frozen()).unwrap());
    let mut held = Claim { anchored: true, ..claim("job") };
    let mut last = granted(&clients[0], &held).await;
    for round in 0..4 {
        let releaser = &clients[round % 2];
        let waiter = &clients[(round + 1) % 2];
        let next = Claim { tokens: 2, ..claim("job") };
        let cursor = waits(waiter, &next).await;
        query(&server, KEEP).unwrap();
        let before = proxy.counts();
        let requests = || proxy.counts().requests - before.requests;
        assert_eq!(end(releaser, &held).await, Release::Released);
        assert_eq!(requests(), 1);
        soon("the turn", waiter.changed(&next.name, &cursor)).await.unwrap();
        assert_eq!(requests(), 2);
        let state = waiter.claim(&next, ClaimKind::Woken).await.unwrap().state;
        assert_eq!(requests(), 3);
        assert_eq!(proxy.counts().connections, before.connections);

        let State::Granted(grant) = state else { panic!("{state:?}") };
        assert!(grant.token > last && grant.tokens == 2 && grant.ttl == next.ttl, "{grant:?}");
        let stored = "SELECT token, run, until_at - held_since, last_token - token, ear IS NULL
                      FROM leasehold_claim JOIN leasehold_name USING (name)";
        let expected = format!("{}\t2\t{}\t1\t1", grant.token, next.ttl.as_micros());
        assert_eq!(query(&server, stored).unwrap(), expected);
        assert_eq!(releaser.claim(&held, ClaimKind::Ordinary).await.unwrap().state, State::Spent);
        held = next;
        last = grant.token.after(1).unwrap();
    }
}

async fn turn_is_taken_only_as_the_state_machine_would(flavor: Flavor) {
    let Some(server) = or_skip(Mysqld::new(flavor).start()) else { return };
    let store = open(&server);
    let queue = async |waiting: &Claim| {
        let held = claim(waiting.name.as_str());
        let token = granted(&store, &held).await;
        let cursor = waits(&store, waiting).await;
        query(&server, KEEP).unwrap();
        end(&store, &held).await;
        soon("the turn", store.changed(&waiting.name, &cursor)).await.unwrap();
        token
    };
    let state = async |claim: &Claim| store.claim(claim, ClaimKind::Woken).await.map(|status| status.state);

    let ahead = claim("ahead");
    let seen = queue(&ahead).await.after(3_600_000_000);
    assert!(
        matches!(state(&Claim { seen, ..ahead }).await, Ok(State::Granted(grant)) if Some(grant.token) > seen)
    );

    let late = claim("late");
    queue(&late).await;
    state(&Claim { not_after: Some(ServerTime::from_micros(1)), ..late }).await.unwrap_err();

    let passed = claim("passed");
    queue(&passed).await;
    query(&server, "UPDATE leasehold_claim SET since = since + 600000000 WHERE name = 'passed'").unwrap();
    granted(&store, &claim("passed")).await;
    assert!(matches!(state(&passed).await.unwrap(), State::Waiting { .. }), "a newcomer holds the lock");
}

async fn long_wait_opens_no_connection(flavor: Flavor) {
    let Some(server) = or_skip(Mysqld::new(flavor).start()) else { return };
    let proxy = Proxy::start(server.address(), 1).unwrap();
    let url = format!("mysql://{LOGIN}{}/locks?timeout=30s", proxy.address());
    let waiter = MySqlStore::open(&url.parse().unwrap()).unwrap();
    let waiting = claim("job");
    granted(&open(&server), &claim("job")).await;
    let cursor = waits(&waiter, &waiting).await;
    query(&server, KEEP).unwrap();
    let before = proxy.counts();
    tokio::time::timeout(Duration::from_secs(1), waiter.changed(&waiting.name, &cursor)).await.unwrap_err();
    assert_eq!(proxy.counts().connections, before.connections);
    assert!(proxy.counts().requests - before.requests < 150, "the polls slow down: {:?}", proxy.counts());
}

/// An entry that an earlier version has left behind may name a listener.
async fn entry_that_names_a_listener_does_not_fail_a_release(flavor: Flavor) {
    let Some(server) = or_skip(Mysqld::new(flavor).start()) else { return };
    let store = open(&server);
    let held = claim("job");
    let waiting = claim("job");
    granted(&store, &held).await;
    waits(&store, &waiting).await;
    query(&server, KEEP).unwrap();
    let stored =
        "UPDATE leasehold_claim SET ear = 'gone', run = 1, renewals = 0, tenure = 7 WHERE token IS NULL";
    query(&server, stored).unwrap();
    assert_eq!(end(&store, &held).await, Release::Released);
    granted(&store, &waiting).await;
}

on_both_servers!(
    release_poll_and_turn_take_one_request_each,
    turn_is_taken_only_as_the_state_machine_would,
    long_wait_opens_no_connection,
    entry_that_names_a_listener_does_not_fail_a_release,
);
