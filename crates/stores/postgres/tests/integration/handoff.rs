//! A release notifies the first waiter, whose claim then gets the full TTL. Each takes one round trip.

use std::time::Duration;

use leasehold_conformance::direct::{claim, end, granted, soon, waits};
use leasehold_core::{
    Claim, ClaimKind, Clock, Cursor, Grant, LockMode, QueuePolicy, Release, SHORT_GRANT, ServerTime, State,
    Store as _, WaiterTag,
};
use leasehold_postgres::PostgresStore;
use leasehold_sql::PROBE;
use leasehold_testbed::servers::Server;
use leasehold_testbed::servers::postgres::{query, url};

use crate::shortcuts::{fresh, settle, start, statements, token};

/// Starts a server on which the claims that meet `condition` last ten minutes, however slow the machine is.
pub(crate) async fn start_keeping(condition: &str) -> Option<(Server, PostgresStore)> {
    let (server, store) = start().await?;
    let keep = format!(
        "CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql
             AS 'BEGIN NEW.until_at = NEW.renewed + 600000000; RETURN NEW; END';
         CREATE TRIGGER keep BEFORE INSERT OR UPDATE ON leasehold_claim
             FOR EACH ROW WHEN ({condition}) EXECUTE FUNCTION keep()"
    );
    query(&server, &keep).unwrap();
    Some((server, store))
}

pub(crate) fn fair() -> Claim {
    Claim { queue_policy: QueuePolicy::Fifo, ..claim("job") }
}

/// Opens a client that never polls, and waits until its listener works.
pub(crate) async fn listening(server: &Server) -> PostgresStore {
    let url = format!("{}?timeout=30s", url(server));
    let store = PostgresStore::open_with(&url.parse().unwrap(), Clock::frozen()).unwrap();
    let held = claim("probe");
    let cursor = store.claim(&held, ClaimKind::Ordinary).await.unwrap().cursor;
    let listener_id = query(server, "SELECT ear FROM leasehold_claim WHERE name = 'probe'").unwrap();
    // A connection delivers notifications in order, so the listener has had its probe once this wait is over.
    let tag = WaiterTag::of(held.id).0;
    let words =
        format!("NOTIFY leasehold_{listener_id}, '{PROBE}'; NOTIFY leasehold_{listener_id}, 'g{tag:016x}'");
    let notify = async {
        loop {
            tokio::time::sleep(Duration::from_millis(20)).await;
            query(server, &words).unwrap();
        }
    };
    tokio::select! {
        changed = soon("the listener", store.changed(&held.name, &cursor)) => changed.unwrap(),
        () = notify => unreachable!("it goes on for ever"),
    }
    end(&store, &held).await;
    store
}

/// Waits for the notification, and sends the claim that follows it.
async fn take_turn(store: &PostgresStore, claim: &Claim, cursor: &Cursor) -> State {
    soon("the notification", store.changed(&claim.name, cursor)).await.unwrap();
    store.claim(claim, ClaimKind::Woken).await.unwrap().state
}

fn grant(state: State) -> Grant {
    let State::Granted(grant) = state else { panic!("{state:?}") };
    grant
}

fn holders(server: &Server) -> String {
    query(server, "SELECT count(token) FROM leasehold_claim").unwrap()
}

#[tokio::test]
async fn join_release_and_turn_take_one_statement_each() {
    let Some((server, store)) = start_keeping("NEW.token IS NULL").await else { return };
    let clients = [listening(&server).await, listening(&server).await];
    let mut held = fair();
    let mut last = token(fresh(&store, &held).await);
    // The later rounds use prepared statements.
    for round in 0..24 {
        let client = &clients[round % 2];
        let next = Claim { tokens: 2, ..fair() };
        statements(&server);
        let status = fresh(client, &next).await.unwrap();
        assert!(matches!(status.state, State::Waiting { ahead: Some(1), .. }), "{status:?}");
        assert_eq!(statements(&server), "1|0");

        // The first holder does not know that anybody waits.
        if round == 0 {
            settle(&store, std::slice::from_ref(&held)).await;
        } else {
            assert_eq!(end(&clients[(round + 1) % 2], &held).await, Release::Released);
            assert_eq!(store.claim(&held, ClaimKind::Ordinary).await.unwrap().state, State::Spent);
        }
        assert_eq!(statements(&server), "1|0");
        assert_eq!(holders(&server), "0", "a release grants nothing");

        let new = grant(take_turn(client, &next, &status.cursor).await);
        assert_eq!(statements(&server), "1|0");
        assert!(new.token > last && new.tokens == 2 && new.ttl == next.ttl, "{new:?}");
        let stored = "SELECT token, run, until_at - held_since, last_token - token
                      FROM leasehold_claim JOIN leasehold_name USING (name)";
        assert_eq!(query(&server, stored).unwrap(), format!("{}|2|{}|1", new.token, next.ttl.as_micros()));
        held = next;
        last = new.token.after(1).unwrap();
    }
}

/// Each case makes the statement decline, and leaves the decision to the queue state machine.
#[tokio::test]
async fn turn_is_taken_only_as_the_state_machine_would() {
    let Some((server, store)) = start_keeping("NEW.token IS NULL").await else { return };
    let queue = async |waiting: &Claim| {
        let held = claim(waiting.name.as_str());
        let token = granted(&store, &held).await;
        let cursor = waits(&store, waiting).await;
        end(&store, &held).await;
        soon("the turn", store.changed(&waiting.name, &cursor)).await.unwrap();
        statements(&server);
        token
    };
    let state = async |claim: &Claim| store.claim(claim, ClaimKind::Woken).await.map(|status| status.state);

    let ahead = claim("ahead");
    let seen = queue(&ahead).await.after(3_600_000_000);
    assert!(Some(grant(state(&Claim { seen, ..ahead }).await.unwrap()).token) > seen);

    let late = claim("late");
    queue(&late).await;
    state(&Claim { not_after: Some(ServerTime::from_micros(1)), ..late }).await.unwrap_err();

    let passed = claim("passed");
    queue(&passed).await;
    query(&server, "UPDATE leasehold_claim SET since = since + 600000000 WHERE name = 'passed'").unwrap();
    token(fresh(&store, &claim("passed")).await);
    assert!(matches!(state(&passed).await.unwrap(), State::Waiting { .. }), "a newcomer holds the lock");

    let stepped = claim("stepped");
    queue(&stepped).await;
    query(&server, "UPDATE leasehold_claim SET renewed = renewed + 100000000 WHERE name = 'stepped'")
        .unwrap();
    statements(&server);
    assert_eq!(grant(state(&stepped).await.unwrap()).ttl, stepped.ttl);
    assert_eq!(statements(&server), "0|1", "the clock has stepped back");

    let brief = Claim { ttl: SHORT_GRANT / 2, ..claim("brief") };
    queue(&brief).await;
    grant(state(&brief).await.unwrap());
    assert_eq!(
        statements(&server),
        "0|1",
        "only a full transaction tells the next waiter of an early expiry"
    );
}

#[tokio::test]
async fn newcomer_joins_behind_a_notified_waiter_that_it_may_not_pass() {
    let Some((server, store)) = start_keeping("true").await else { return };
    for (name, queue_policy, age) in
        [("fair", QueuePolicy::Fifo, -600_000_000), ("old", QueuePolicy::Any, 100_000)]
    {
        let held = claim(name);
        granted(&store, &held).await;
        waits(&store, &Claim { queue_policy, ..claim(name) }).await;
        end(&store, &held).await;
        query(&server, &format!("UPDATE leasehold_claim SET since = since - ({age})")).unwrap();
        statements(&server);
        let state = fresh(&store, &claim(name)).await.unwrap().state;
        assert!(matches!(state, State::Waiting { ahead: Some(1), .. }), "{name}: {state:?}");
        assert_eq!(statements(&server), "1|0", "{name}");
    }
}

#[tokio::test]
async fn release_wakes_every_reader() {
    let Some((server, store)) = start_keeping("true").await else { return };
    let client = listening(&server).await;
    let held = [fair()];
    token(fresh(&store, &held[0]).await);
    let readers = [(); 2].map(|()| Claim { lock_mode: LockMode::SHARED, ..fair() });
    let cursors = [waits(&client, &readers[0]).await, waits(&client, &readers[1]).await];
    settle(&store, &held).await;
    for (reader, cursor) in readers.iter().zip(&cursors) {
        assert_eq!(grant(take_turn(&client, reader, cursor).await).ttl, reader.ttl);
    }
}

/// A stored waiter of version 0.1.1 or 0.1.2 may offer to accept the lock directly from a release.
#[tokio::test]
async fn stored_offer_is_ignored() {
    let Some((server, store)) = start_keeping("true").await else { return };
    let client = listening(&server).await;
    let held = [fair()];
    let waiting = fair();
    let offer = "UPDATE leasehold_claim SET run = 1, renewals = 0, tenure = 7 WHERE token IS NULL";
    let offers = "SELECT count(tenure) FROM leasehold_claim WHERE token IS NULL";
    token(fresh(&store, &held[0]).await);
    fresh(&client, &waiting).await.unwrap();
    assert_eq!(query(&server, offers).unwrap(), "0");
    query(&server, offer).unwrap();
    let cursor = waits(&client, &waiting).await;
    settle(&store, &held).await;
    soon("the notification", client.changed(&waiting.name, &cursor)).await.unwrap();
    assert_eq!(holders(&server), "0");
    token(client.claim(&waiting, ClaimKind::Woken).await);
}
