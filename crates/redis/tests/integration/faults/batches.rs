//! Batched claims and releases: each gets the same response as it would on its own.

use futures_util::FutureExt as _;
use futures_util::future::{join, join_all};
use leasehold_conformance::direct::soon;
use leasehold_core::{Code, Note, ReleaseMode, ServerTime, State, Store};
use rustix::process::Signal;

use crate::faults::*;

/// Runs `work` alongside enough other requests to be batched. Uses a new client, so that earlier batches do
/// not affect the decision to batch.
async fn in_batch<T>(server: &Server, work: impl AsyncFnOnce(&RedisStore) -> T) -> T {
    let (store, other) = (store(server, ""), claim("other"));
    end(&store, &other).await;
    let others = join_all((0..3).map(|_| store.release(&other.name, other.id, ReleaseMode::Open)));
    join(others, work(&store)).await.1
}

async fn states(server: &Server, claims: &[Claim]) -> Vec<Result<State, leasehold_core::Error>> {
    let results = in_batch(server, async |store| join_all(claims.iter().map(|one| store.claim(one))).await);
    results.await.into_iter().map(|status| Ok(status?.state)).collect()
}

#[tokio::test]
async fn grants_only_free_locks_and_only_once() {
    let server = server!();
    let store = store(&server, "");
    let (spent, released, cooling) = (claim("spent"), claim("line"), claim("shut"));
    for held in [&claim("held"), &shared("read"), &released, &cooling] {
        granted(&store, held).await;
    }
    store
        .release(&cooling.name, cooling.id, ReleaseMode::Closed { lasting: LONG_TTL, note: Note::NONE })
        .await
        .unwrap();
    let _: () = command(&server, &["SET", "lock:foreign", "theirs", "PX", "30000"]);
    end(&store, &spent).await;
    waits(&store, &Claim { turn: QueuePolicy::Fifo, ..shared("line") }).await;
    end(&store, &released).await;
    let refused = ["line", "twice", "held", "read", "shut", "foreign"].map(claim);
    let claims: Vec<_> = [claim("twice")].into_iter().chain(refused).chain([spent]).collect();
    for claims in [claims, vec![claim("all free"), claim("all free")]] {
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
        assert_eq!(granted(&store, one).await, grant.token, "a repeated claim returns the same grant");
        assert_renewed(&store, one, grant.token).await;
        let _: () = command(&server, &["DEL", &format!("lock:{}", one.name)]);
        assert_eq!(store.claim(one).await.unwrap().state, State::Spent);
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
        let state = states(&server, &[one]).await.remove(0).unwrap();
        assert!(matches!(state, State::Granted(grant) if grant.token > ahead), "{state:?}");
    }
}

#[tokio::test]
async fn releases_only_own_leases_and_notifies_waiters() {
    let server = server!();
    let store = store(&server, "");
    let (own, wanted, reader, before) = (claim("own"), claim("wanted"), shared("read"), claim("theirs"));
    for held in [&own, &wanted, &reader, &before] {
        granted(&store, held).await;
    }
    end(&store, &before).await;
    let (theirs, next) = (claim("theirs"), claim("wanted"));
    let token = granted(&store, &theirs).await;
    let cursor = waits(&store, &next).await;
    let all = [&own, &wanted, &reader, &own, &before];
    let ended = in_batch(&server, async |store| join_all(all.map(|one| end(store, one))).await).await;
    assert_eq!(
        ended,
        [&[Release::Released; 3][..], &[Release::NotHeld; 2]].concat(),
        "a batch must release only its own leases"
    );
    assert!(info(&server, "commandstats").contains("cmdstat_publish"));
    soon("the notification", store.changed(&next.name, &cursor)).await.unwrap();
    assert_renewed(&store, &theirs, token).await;
    assert_eq!(store.claim(&own).await.unwrap().state, State::Spent);
}

#[tokio::test]
async fn claim_does_not_overtake_a_release() {
    let server = server!();
    let other = store(&server, "");
    for next in [non_blocking(claim("job")), non_blocking(shared("job"))] {
        let held = claim("job");
        granted(&other, &held).await;
        in_batch(&server, async |store| join(end(store, &held), granted(store, &next)).await).await;
        end(&other, &next).await;
    }
}

#[tokio::test]
async fn cancelled_caller_does_not_block_the_batch() {
    let server = server!();
    let work = async |store: &RedisStore| {
        assert!(store.claim(&claim("given up")).now_or_never().is_none());
        soon("the other claim is granted", granted(store, &claim("job"))).await;
    };
    in_batch(&server, work).await;
}

#[tokio::test]
async fn full_server_releases_but_does_not_grant() {
    let server = server!("--maxmemory-policy", "noeviction");
    let (held, new) = (claim("held"), claim("new"));
    granted(&store(&server, ""), &held).await;
    let work = async |store: &RedisStore| {
        let _: () = command(&server, &["CONFIG", "SET", "maxmemory", "1"]);
        join(end(store, &held), store.claim(&new)).await
    };
    let (ended, claimed) = in_batch(&server, work).await;
    assert_eq!((ended, claimed.unwrap_err().code()), (Release::Released, Code::FULL));
}

#[tokio::test]
async fn timeout_gives_each_request_an_unknown_outcome() {
    let server = server!();
    let (one, other) = (claim("one"), claim("two"));
    let work = async |store: &RedisStore| {
        server.signal(Signal::STOP);
        join(store.claim(&one), store.release(&other.name, other.id, ReleaseMode::Open)).await
    };
    let (claimed, ended) = in_batch(&server, work).await;
    server.signal(Signal::CONT);
    assert!(claimed.unwrap_err().outcome_unknown() && ended.unwrap_err().outcome_unknown());
}
