//! Batched claims and releases: each gets the same response as it would on its own.

use futures_util::FutureExt as _;
use futures_util::future::{join, join_all};
use leasehold_conformance::by_hand::soon;
use leasehold_core::{Code, Note, ReleaseMode, ServerTime, State, Store};
use rustix::process::Signal;

use crate::faults::*;

/// Runs `work` alongside enough other requests to be batched. Uses a new client, so that earlier batches do
/// not affect the decision to batch.
async fn in_a_batch<T>(server: &Server, work: impl AsyncFnOnce(&RedisStore) -> T) -> T {
    let (store, other) = (store(server, ""), claim("other"));
    end(&store, &other).await;
    let others = join_all((0..3).map(|_| store.release(&other.name, other.id, ReleaseMode::Open)));
    join(others, work(&store)).await.1
}

async fn states(server: &Server, claims: &[Claim]) -> Vec<Result<State, leasehold_core::Error>> {
    let stated = in_a_batch(server, async |store| join_all(claims.iter().map(|one| store.claim(one))).await);
    stated.await.into_iter().map(|standing| Ok(standing?.state)).collect()
}

#[tokio::test]
async fn only_what_is_free_is_granted_and_only_once() {
    let server = server!();
    let store = store(&server, "");
    let (spent, gone, shut) = (claim("spent"), claim("line"), claim("shut"));
    for held in [&claim("held"), &shared("read"), &gone, &shut] {
        granted(&store, held).await;
    }
    store
        .release(&shut.name, shut.id, ReleaseMode::Closed { lasting: LONG, note: Note::NONE })
        .await
        .unwrap();
    let _: () = say(&server, &["SET", "lock:foreign", "theirs", "PX", "30000"]);
    end(&store, &spent).await;
    waits(&store, &Claim { turn: QueuePolicy::Fifo, ..shared("line") }).await;
    end(&store, &gone).await;
    let refused = ["line", "twice", "held", "read", "shut", "foreign"].map(claim);
    let claims: Vec<_> = [claim("twice")].into_iter().chain(refused).chain([spent]).collect();
    for claims in [claims, vec![claim("all free"), claim("all free")]] {
        for (place, state) in states(&server, &claims).await.into_iter().enumerate() {
            assert_eq!(
                matches!(state.unwrap(), State::Granted(_)),
                place == 0,
                "{}: a batch must grant only what is free, once",
                claims[place].name
            );
        }
    }
}

#[tokio::test]
async fn each_gets_a_lease_on_its_own_terms_which_is_granted_once_in_its_life() {
    let server = server!();
    let store = store(&server, "");
    let noted = Claim { note: Note::parse("100% |%s").unwrap(), ..claim("c") };
    let claims = [claim("a"), claim("b"), noted, Claim { ttl: 4 * LONG, ..claim("d") }, claim("e")];
    let mut tokens = Vec::new();
    for (one, state) in claims.iter().zip(states(&server, &claims).await) {
        let State::Granted(grant) = state.unwrap() else { panic!("{} is free", one.name) };
        let seen = store.inspect(&one.name).await.unwrap().holders.remove(0);
        assert_eq!(
            (seen.id, seen.token, seen.ttl, &seen.note),
            (one.id, Some(grant.token), one.ttl, &one.note)
        );
        assert!(seen.owner == *one.owner && seen.left > one.ttl / 2 && seen.left <= one.ttl, "{seen:?}");
        assert_eq!(granted(&store, one).await, grant.token, "as after an answer that was lost");
        is_kept(&store, one, grant.token).await;
        let _: () = say(&server, &["DEL", &format!("lock:{}", one.name)]);
        assert_eq!(store.claim(one).await.unwrap().state, State::Spent);
        assert!(granted(&store, &claim(one.name.as_str())).await > grant.token);
        tokens.push(grant.token);
    }
    assert_eq!(tokens, [tokens[0]; 5], "they shared a script");
}

#[tokio::test]
async fn no_token_falls_and_no_claim_is_granted_late() {
    let server = server!();
    let late = Claim { not_after: Some(ServerTime::from_micros(1)), ..claim("late") };
    let answers = states(&server, &[late, claim("in time")]).await;
    let [Err(_), Ok(State::Granted(now))] = &answers[..] else { panic!("{answers:?}") };
    let ahead = now.token.after(60_000_000).unwrap();
    // The token exceeds `ahead` first because of `seen`, then because of the counter alone.
    for one in [Claim { seen: Some(ahead), ..claim("seen") }, claim("counted")] {
        let state = states(&server, &[one]).await.remove(0).unwrap();
        assert!(matches!(state, State::Granted(grant) if grant.token > ahead), "{state:?}");
    }
}

#[tokio::test]
async fn only_its_own_lease_is_given_back_and_who_waits_hears_of_it() {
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
    let ended = in_a_batch(&server, async |store| join_all(all.map(|one| end(store, one))).await).await;
    assert_eq!(
        ended,
        [&[Release::Released; 3][..], &[Release::NotHeld; 2]].concat(),
        "a batch must release only its own leases"
    );
    assert!(info(&server, "commandstats").contains("cmdstat_publish"));
    soon("its turn", store.changed(&next.name, &cursor)).await.unwrap();
    is_kept(&store, &theirs, token).await;
    assert_eq!(store.claim(&own).await.unwrap().state, State::Spent);
}

#[tokio::test]
async fn no_try_overtakes_the_release_before_it() {
    let server = server!();
    let other = store(&server, "");
    for next in [attempt(claim("job")), attempt(shared("job"))] {
        let held = claim("job");
        granted(&other, &held).await;
        in_a_batch(&server, async |store| join(end(store, &held), granted(store, &next)).await).await;
        end(&other, &next).await;
    }
}

#[tokio::test]
async fn who_began_a_batch_and_gave_up_holds_nobody_up() {
    let server = server!();
    let work = async |store: &RedisStore| {
        assert!(store.claim(&claim("given up")).now_or_never().is_none());
        soon("the other is answered", granted(store, &claim("job"))).await;
    };
    in_a_batch(&server, work).await;
}

#[tokio::test]
async fn a_full_server_takes_back_and_grants_nothing() {
    let server = server!("--maxmemory-policy", "noeviction");
    let (held, new) = (claim("held"), claim("new"));
    granted(&store(&server, ""), &held).await;
    let work = async |store: &RedisStore| {
        let _: () = say(&server, &["CONFIG", "SET", "maxmemory", "1"]);
        join(end(store, &held), store.claim(&new)).await
    };
    let (ended, claimed) = in_a_batch(&server, work).await;
    assert_eq!((ended, claimed.unwrap_err().code()), (Release::Released, Code::FULL));
}

#[tokio::test]
async fn without_an_answer_the_outcome_is_unknown_to_each() {
    let server = server!();
    let (one, other) = (claim("one"), claim("two"));
    let work = async |store: &RedisStore| {
        server.signal(Signal::STOP);
        join(store.claim(&one), store.release(&other.name, other.id, ReleaseMode::Open)).await
    };
    let (claimed, ended) = in_a_batch(&server, work).await;
    server.signal(Signal::CONT);
    assert!(claimed.unwrap_err().outcome_unknown() && ended.unwrap_err().outcome_unknown());
}
