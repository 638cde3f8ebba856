//! A release grants the lock to the first waiter.

use std::time::Duration;

use leasehold_conformance::direct::{claim, end, granted, renewed, soon, waits};
use leasehold_core::{
    Claim, ClaimId, Clock, Cursor, Note, QueuePolicy, Release, ReleaseMode, Renewal, SHORT_GRANT, State,
    Store as _,
};
use leasehold_postgres::PostgresStore;
use leasehold_testbed::faults::proxy::{Mode, Proxy};
use leasehold_testbed::servers::Server;
use leasehold_testbed::servers::postgres::{LOGIN, query};

use crate::shortcuts::{fresh, race, start, statements, token};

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
    Claim { turn: QueuePolicy::Fifo, ..claim("job") }
}

/// Opens a client that never polls, and waits until its listener works. The lock must be held.
pub(crate) async fn listening(server: &Server) -> (PostgresStore, Proxy) {
    let proxy = Proxy::start(server.address(), 1).unwrap();
    let url = format!("postgres://{LOGIN}{}/locks?timeout=30s", proxy.address());
    let store = PostgresStore::open_with(&url.parse().unwrap(), Clock::frozen()).unwrap();
    let probe = fair();
    queue(server, &store, &probe).await;
    end(&store, &probe).await;
    (store, proxy)
}

/// Repeats a claim until its entry has an offer, which needs a listener and a fast response.
pub(crate) async fn queue(server: &Server, store: &PostgresStore, claim: &Claim) -> Cursor {
    let id = u128::from_be_bytes(claim.id.to_bytes());
    let offers = format!("SELECT count(tenure) FROM leasehold_claim WHERE id = '\\x{id:032x}'");
    soon("an offer", async {
        loop {
            let cursor = waits(store, claim).await;
            if query(server, &offers).unwrap() == "1" {
                return cursor;
            }
            drop(tokio::time::timeout(Duration::from_millis(50), store.changed(&claim.name, &cursor)).await);
        }
    })
    .await
}

fn holder(server: &Server) -> Option<ClaimId> {
    let id = query(server, "SELECT encode(id, 'hex') FROM leasehold_claim WHERE token IS NOT NULL").unwrap();
    u128::from_str_radix(&id, 16).ok().map(|id| ClaimId::from_bytes(id.to_be_bytes()))
}

#[tokio::test]
async fn waiter_gets_its_grant_without_a_request() {
    let Some((server, store)) = start_keeping("NEW.token IS NULL").await else { return };
    let (held, waiting) = (fair(), Claim { tokens: 5, ..fair() });
    let old = granted(&store, &held).await;
    let (waiter, proxy) = listening(&server).await;
    let cursor = queue(&server, &waiter, &waiting).await;
    end(&store, &held).await;
    soon("the notification", waiter.changed(&waiting.name, &cursor)).await.unwrap();
    proxy.set(Mode::Refuse);
    let State::Granted(grant) = waiter.claim(&waiting).await.unwrap().state else { panic!("not granted") };
    assert!(grant.token > old && grant.tokens == 5 && grant.ttl <= SHORT_GRANT, "{grant:?}");
    let stored = query(&server, "SELECT token, run, until_at - held_since FROM leasehold_claim").unwrap();
    assert_eq!(stored, format!("{}|5|{}", grant.token, SHORT_GRANT.as_micros()));
}

#[tokio::test]
async fn handoff_takes_one_statement_to_join_and_one_to_release() {
    let Some((server, store)) = start_keeping("true").await else { return };
    let mut held = fair();
    let mut last = granted(&store, &held).await;
    let clients = [listening(&server).await, listening(&server).await];
    let mut releaser = &store;
    for round in 0..4 {
        let (client, next) = (&clients[round % 2].0, Claim { tokens: 2, ..fair() });
        statements(&server);
        assert!(matches!(fresh(client, &next).await.unwrap().state, State::Waiting { ahead: Some(1), .. }));
        // A client whose last three responses were slow makes no offer.
        let offered = query(&server, "SELECT count(tenure) FROM leasehold_claim").unwrap() == "2";
        assert_eq!(statements(&server), if offered { "1|0" } else { "0|1" });
        let cursor = queue(&server, client, &next).await;
        statements(&server);
        assert_eq!(end(releaser, &held).await, Release::Released);
        // The first holder does not know that the lock is contended.
        let counts = statements(&server);
        assert!(round == 0 || counts == "1|0", "{counts}");
        soon("the notification", client.changed(&next.name, &cursor)).await.unwrap();
        let new = token(client.claim(&next).await);
        assert!(new > last && holder(&server) == Some(next.id));
        assert!(matches!(renewed(client, &next, new).await.unwrap(), Renewal::Kept { .. }));
        assert_eq!(store.claim(&held).await.unwrap().state, State::Spent);
        (held, last, releaser) = (next, new.after(1).unwrap(), client);
    }
    statements(&server);
    assert_eq!(end(releaser, &held).await, Release::Released);
    assert_eq!((statements(&server).as_str(), holder(&server)), ("1|0", None));
}

#[tokio::test]
async fn cancelled_waiter_passes_its_grant_on_and_a_lost_notification_loses_nothing() {
    let Some((server, store)) = start_keeping("true").await else { return };
    let [held, cancelled, deaf] = [(); 3].map(|()| fair());
    granted(&store, &held).await;
    let (waiter, proxy) = listening(&server).await;
    queue(&server, &waiter, &cancelled).await;
    queue(&server, &waiter, &deaf).await;
    proxy.set(Mode::Refuse);
    end(&store, &held).await;
    assert_eq!(holder(&server), Some(cancelled.id));
    assert_eq!(end(&store, &cancelled).await, Release::Released);
    let stored = query(&server, "SELECT token FROM leasehold_claim").unwrap();
    proxy.set(Mode::Pass);
    // The first request may find its connection closed.
    let status = match waiter.claim(&deaf).await {
        Err(_) => waiter.claim(&deaf).await,
        status => status,
    };
    assert_eq!(token(status).to_string(), stored);
}

/// Each change makes the release's statement decline, and leaves the decision to the queue state machine.
#[tokio::test]
async fn release_grants_only_what_the_waiter_would_get() {
    let Some((server, store)) = start_keeping("true").await else { return };
    let mut held = fair();
    granted(&store, &held).await;
    let (client, _proxy) = listening(&server).await;
    let mut releaser = &store;
    for (change, is_granted) in [
        ("run = run", true),
        // An older client, or one on a slow link.
        ("run = NULL, renewals = NULL, tenure = NULL", false),
        ("delay = 1", false),
        ("renewed = renewed + 100000000", true),
        ("renewals = renewed + 3600000000", true),
    ] {
        let next = fair();
        queue(&server, &client, &next).await;
        let seen = format!(
            "UPDATE leasehold_claim SET {change} WHERE token IS NULL RETURNING coalesce(renewals, 0)"
        );
        let seen: u64 = query(&server, &seen).unwrap().parse().unwrap();
        statements(&server);
        assert_eq!(end(releaser, &held).await, Release::Released);
        assert!(statements(&server).starts_with("0|"), "{change}");
        assert_eq!(holder(&server).is_some(), is_granted, "{change}");
        assert!(granted(&client, &next).await.get() > seen, "{change}");
        (held, releaser) = (next, &client);
    }
}

/// Stops the statements whose text contains `words` after they have taken their snapshot, for [`race`].
fn gate(server: &Server, words: &str) {
    let gate = format!(
        "CREATE FUNCTION gate() RETURNS trigger LANGUAGE plpgsql SET lock_timeout = 0 AS $$ BEGIN
             IF current_query() LIKE '%{words}%' THEN PERFORM pg_advisory_xact_lock_shared(1); END IF; RETURN NULL; END $$;
         CREATE TRIGGER gate BEFORE UPDATE ON leasehold_name EXECUTE FUNCTION gate()"
    );
    query(server, &gate).unwrap();
}

/// Asserts that the queue consists of these claims, and that only the first holds the lock.
fn assert_queue(server: &Server, claims: &[&Claim]) {
    let stored = "SELECT encode(id, 'hex'), token IS NOT NULL FROM leasehold_claim ORDER BY place";
    let line = |(index, claim): (usize, &&Claim)| {
        format!("{:032x}|{}", u128::from_be_bytes(claim.id.to_bytes()), if index == 0 { 't' } else { 'f' })
    };
    let expected: Vec<_> = claims.iter().enumerate().map(line).collect();
    assert_eq!(query(server, stored).unwrap(), expected.join("\n"));
}

#[tokio::test]
async fn handoff_notices_what_happened_after_its_snapshot() {
    let Some((server, store)) = start_keeping("true").await else { return };
    let [first, second, cancelled, third, fourth, gone, fifth] = [(); 7].map(|()| fair());
    granted(&store, &first).await;
    let (other, _proxy) = listening(&server).await;
    gate(&server, "AS own_place");
    // Repeating a claim makes the store its listener, and shows it the waiters.
    let adopt = async |claim| {
        granted(&store, claim).await;
        statements(&server);
    };

    queue(&server, &other, &second).await;
    adopt(&first).await;
    let join = async { drop(queue(&server, &other, &cancelled).await) };
    assert_eq!(race(&server, end(&store, &first), join).await, Release::Released);
    assert!(statements(&server).starts_with("1|"), "a join must not outdate the statement");
    assert_queue(&server, &[&second, &cancelled]);

    queue(&server, &other, &third).await;
    adopt(&second).await;
    let cancel = async { _ = end(&other, &cancelled).await };
    assert_eq!(race(&server, end(&store, &second), cancel).await, Release::Released);
    assert_queue(&server, &[&third]);

    queue(&server, &other, &fourth).await;
    adopt(&third).await;
    let token = std::cell::Cell::new(None);
    let force = async {
        // This mode takes a full transaction, which the gate lets pass.
        let mode = ReleaseMode::Closed { lasting: Duration::ZERO, note: Note::NONE };
        other.release(&third.name, third.id, mode).await.unwrap();
        token.set(Some(granted(&other, &fourth).await));
    };
    assert_eq!(race(&server, end(&store, &third), force).await, Release::NotHeld);
    assert_eq!(
        query(&server, "SELECT token FROM leasehold_claim").unwrap(),
        token.get().unwrap().to_string()
    );

    queue(&server, &other, &gone).await;
    adopt(&fourth).await;
    end(&other, &gone).await;
    let join = async { drop(queue(&server, &other, &fifth).await) };
    assert_eq!(race(&server, end(&store, &fourth), join).await, Release::Released);
    assert!(statements(&server).starts_with("1|"), "the statement must be repeated behind the row lock");
    assert_queue(&server, &[&fifth]);
}

#[tokio::test]
async fn join_notices_what_happened_after_its_snapshot() {
    let Some((server, store)) = start_keeping("true").await else { return };
    let [first, second, third, cancelled, late, early] = [(); 6].map(|()| fair());
    granted(&store, &first).await;
    let [(client, _proxy), (other, _other_proxy)] = [listening(&server).await, listening(&server).await];
    gate(&server, "AS began");
    queue(&server, &other, &second).await;
    granted(&store, &first).await;

    let hand_off = async { _ = end(&store, &first).await };
    race(&server, fresh(&client, &third), hand_off).await.unwrap();
    assert_queue(&server, &[&second, &third]);

    let cancel = async { _ = end(&store, &cancelled).await };
    race(&server, fresh(&client, &cancelled), cancel).await.unwrap();
    assert_queue(&server, &[&second, &third]);

    let join = async { drop(waits(&other, &early).await) };
    let status = race(&server, fresh(&client, &late), join).await.unwrap();
    // A client whose last three responses were slow makes no offer, and then joins first.
    let is_last = matches!(status.state, State::Waiting { ahead: Some(3), .. });
    let [one, last] = if is_last { [&early, &late] } else { [&late, &early] };
    assert_queue(&server, &[&second, &third, one, last]);
}
