//! Batched claims and releases: each gets the same response as it would on its own.

use leasehold_conformance::direct::soon;
use leasehold_core::{ClaimKind, Code, Note, ReleaseMode, ServerTime, State, Store};
use rustix::process::Signal;

use crate::faults::*;

/// Submits claims from a new client, which knows nothing of contention and so puts them in one batch.
async fn states(server: &Server, claims: &[Claim]) -> Vec<Result<State, leasehold_core::Error>> {
    fresh(&store(server, ""), claims).await
}

#[tokio::test]
async fn grants_only_free_locks_and_only_once() {
    let server = server!();
    let store = store(&server, "");
    let released = claim("line");
    let cooling = claim("shut");
    for held in [&claim("held"), &shared("read"), &released, &cooling] {
        granted(&store, held).await;
    }
    store
        .release(&cooling.name, cooling.id, ReleaseMode::Closed { lasting: LONG_TTL, note: Note::NONE })
        .await
        .unwrap();
    let _: () = command(&server, &["SET", "lock:foreign", "theirs", "PX", "30000"]);
    waits(&store, &Claim { queue_policy: QueuePolicy::Fifo, ..shared("line") }).await;
    end(&store, &released).await;
    let refused = ["line", "twice", "held", "read", "shut", "foreign"].map(claim);
    let claims: Vec<_> = [claim("twice")].into_iter().chain(refused).collect();
    for claims in [claims, vec![claim("all free"), claim("all free")], vec![claim("new"), claim("foreign")]] {
        for (index, state) in states(&server, &claims).await.into_iter().enumerate() {
            assert_eq!(
                matches!(state.unwrap(), State::Granted(_)),
                index == 0,
                "{}: a batch must grant only what is free, once",
                claims[index].name
            );
        }
    }
}

#[tokio::test]
async fn each_claim_keeps_its_parameters() {
    let server = server!();
    let store = store(&server, "");
    let noted = Claim { note: Note::parse("100% |%s").unwrap(), ..claim("c") };
    let claims = [claim("a"), claim("b"), noted, Claim { ttl: 4 * LONG_TTL, ..claim("d") }, claim("e")];
    let mut tokens = Vec::new();
    for (one, state) in claims.iter().zip(states(&server, &claims).await) {
        let State::Granted(grant) = state.unwrap() else { panic!("{} is free", one.name) };
        let seen = store.inspect(&one.name).await.unwrap().holders.remove(0);
        assert_eq!(
            (seen.id, seen.token, seen.ttl, &seen.note),
            (one.id, Some(grant.token), one.ttl, &one.note)
        );
        assert!(seen.owner == *one.owner && seen.left > one.ttl / 2 && seen.left <= one.ttl, "{seen:?}");
        store.persist(one).await.unwrap();
        assert_eq!(granted(&store, one).await, grant.token, "a repeated claim returns the same grant");
        assert_renewed(&store, one, grant.token).await;
        let _: () = command(&server, &["DEL", &format!("lock:{}", one.name)]);
        assert_eq!(store.claim(one, ClaimKind::Ordinary).await.unwrap().state, State::Spent);
        assert!(granted(&store, &claim(one.name.as_str())).await > grant.token);
        tokens.push(grant.token);
    }
    assert_eq!(tokens, [tokens[0]; 5], "they shared a script");
}

#[tokio::test]
async fn tokens_rise_and_late_claims_are_rejected() {
    let server = server!();
    let late = Claim { not_after: Some(ServerTime::from_micros(1)), ..claim("late") };
    let results = states(&server, &[late, claim("in time")]).await;
    let [Err(_), Ok(State::Granted(now))] = &results[..] else { panic!("{results:?}") };
    let ahead = now.token.after(60_000_000).unwrap();
    // The token exceeds `ahead` first because of `seen`, then because of the counter alone.
    for one in [Claim { seen: Some(ahead), ..claim("seen") }, claim("counted")] {
        let state = states(&server, &[one, claim("other")]).await.remove(0).unwrap();
        assert!(matches!(state, State::Granted(grant) if grant.token > ahead), "{state:?}");
    }
}

#[tokio::test]
async fn releases_only_own_leases_and_notifies_waiters() {
    let server = server!();
    let releaser = store(&server, "");
    let store = store(&server, "");
    let own = claim("own");
    let wanted = claim("wanted");
    let reader = shared("read");
    let before = claim("theirs");
    for held in [&own, &wanted, &reader, &before] {
        granted(&store, held).await;
    }
    end(&store, &before).await;
    let theirs = claim("theirs");
    let next = claim("wanted");
    let token = granted(&store, &theirs).await;
    let cursor = waits(&store, &next).await;
    let all = [own, wanted, reader, before, claim("absent")];
    let ended: Vec<_> = settle(&releaser, &all).await.into_iter().map(Result::unwrap).collect();
    assert_eq!(
        ended,
        [&[Release::Released; 3][..], &[Release::NotHeld; 2]].concat(),
        "a batch must release only its own leases"
    );
    assert!(info(&server, "commandstats").contains("cmdstat_publish"));
    soon("the notification", store.changed(&next.name, &cursor)).await.unwrap();
    assert_renewed(&store, &theirs, token).await;
    granted(&store, &non_blocking(claim("own"))).await;
}

#[tokio::test]
async fn invalid_name_fails_alone() {
    let server = server!();
    let results = fresh(&store(&server, "?prefix="), &[claim("job"), claim("leasehold:tokens")]).await;
    assert!(matches!(results[..], [Ok(State::Granted(_)), Err(_)]), "{results:?}");
}

#[tokio::test]
async fn full_server_persists_and_releases_but_does_not_grant() {
    let server = server!("--maxmemory-policy", "noeviction");
    let store = store(&server, "");
    let held = ["a", "b", "c", "kept"].map(claim);
    fresh_grants(&store, &held).await;
    let _: () = command(&server, &["CONFIG", "SET", "maxmemory", "1"]);
    for refused in fresh(&store, &["new", "newer"].map(claim)).await {
        let error = refused.unwrap_err();
        assert_eq!((error.code(), error.outcome_unknown()), (Code::FULL, false), "{error}");
    }
    store.persist(&held[3]).await.unwrap();
    for leases in held[..3].chunks(2) {
        assert!(settle(&store, leases).await.into_iter().all(|ended| ended.unwrap() == Release::Released));
    }
}

#[tokio::test]
async fn timeout_gives_each_request_an_unknown_outcome() {
    let server = server!();
    let store = store(&server, "?timeout=3s");
    let held = ["a", "b"].map(claim);
    let new = ["c", "d"].map(claim);
    fresh_grants(&store, &held).await;
    server.signal(Signal::STOP);
    let (claimed, ended) = tokio::join!(fresh(&store, &new), settle(&store, &held));
    server.signal(Signal::CONT);
    assert!(claimed.into_iter().all(|result| result.unwrap_err().outcome_unknown()));
    assert!(ended.into_iter().all(|result| result.unwrap_err().outcome_unknown()));
}
