//! Batches on a Redlock node, which must have exactly the effects of single claims and releases.

use leasehold_core::store_support::PROCESS_VARIABLES;
use leasehold_core::{Clock, ServerTime, State};
use leasehold_redis::RedisNodes;
use leasehold_testbed::servers::redis::LOGIN;

use crate::faults::*;
use crate::support::setup::MIN_PERMISSIONS;

/// Opens the first node of a quorum as the documented user. The other nodes are never contacted.
fn node(server: &Server) -> RedisStore {
    let user: Vec<&str> = ["ACL", "SETUSER"].into_iter().chain(MIN_PERMISSIONS.split(' ')).collect();
    let _: () = command(server, &user);
    let port = server.running().address().port();
    let hosts = format!("127.0.0.1:{port},127.0.0.2:{port},127.0.0.3:{port}");
    let url = format!("redlock+redis://{LOGIN}{hosts}?restart_delay=0s&node_timeout=10s");
    let url = url.replace(LOGIN, "locks:password@").parse().unwrap();
    RedisNodes::open_with(&url, &Clock::system(), PROCESS_VARIABLES).unwrap().stores.remove(0)
}

fn proposals(stem: &str, count: usize, token: Token) -> Vec<Claim> {
    numbered(stem, count).into_iter().map(|claim| Claim { proposed: Some(token), ..claim }).collect()
}

fn now() -> Token {
    Token::new(Clock::system().wall_micros()).unwrap()
}

/// Returns the value and the TTL in minutes of a lock's key, its counter and its tombstone, without the id and the time.
fn stored(server: &Server, claim: &Claim) -> Vec<(String, i64)> {
    let mut keys: Vec<String> = command(server, &["KEYS", &format!("*lock:{}*", claim.name)]);
    keys.sort();
    let read = |key: &String| {
        let value: String = command(server, &["GET", key]);
        let fields =
            value.split('|').enumerate().filter(|(at, _)| !(value.contains('|') && matches!(at, 0 | 5)));
        let minutes = (command::<i64>(server, &["TTL", key]) + 59) / 60;
        (fields.map(|(_, field)| field).collect::<Vec<_>>().join("|"), minutes)
    };
    keys.iter().map(read).collect()
}

#[tokio::test]
async fn a_batch_is_one_script_and_stores_what_single_requests_do() {
    let server = server!();
    let node = node(&server);
    let token = now();
    let longer = |claims: Vec<Claim>| -> Vec<Claim> {
        claims.into_iter().map(|claim| Claim { ttl: 20 * LONG_TTL, ..claim }).collect()
    };
    let warm = proposals("warm", 2, token);
    let batch = longer(proposals("batch", 8, token));
    let single = longer(proposals("single", 1, token)).remove(0);
    fresh_grants(&node, &warm).await;
    settle_all(&node, &warm).await;
    granted(&node, &single).await;
    take_calls(server.running(), []);
    assert_eq!(fresh_grants(&node, &batch).await, [token; 8]);
    assert_eq!(take_calls(server.running(), ["evalsha", "eval", "set"]), [1, 0, 24]);
    assert_eq!(stored(&server, &batch[7]), stored(&server, &single));
    assert_eq!(stored(&server, &single).len(), 3);

    end(&node, &single).await;
    take_calls(server.running(), []);
    settle_all(&node, &batch).await;
    assert_eq!(take_calls(server.running(), ["evalsha", "eval", "del"]), [1, 0, 1]);
    assert_eq!(stored(&server, &batch[7]), stored(&server, &single));
}

#[tokio::test]
async fn each_proposal_is_judged_alone() {
    let server = server!();
    let other = node(&server);
    let token = now();
    let mut claims = proposals("job", 7, token);
    let earlier = proposals("job", 2, token);
    fresh_grants(&other, &earlier).await;
    settle_all(&other, &earlier[1..]).await;
    end(&other, &claims[2]).await;
    claims[3].proposed = Token::new(token.get() + 2 * 3_600_000_000);
    claims[5].name = claims[4].name.clone();
    claims[6].proposed = token.after(1);
    let states: Vec<State> = fresh(&node(&server), &claims).await.into_iter().map(Result::unwrap).collect();
    let [held, low, spent, high, first, twice, State::Granted(own)] = &states[..] else {
        panic!("{states:?}")
    };
    assert!(matches!((held, twice), (State::Waiting { .. }, State::Waiting { .. })), "{states:?}");
    assert_eq!((low, spent), (&State::Refused { counter: token }, &State::Spent));
    assert!(matches!((high, first), (State::Refused { .. }, State::Granted(_))), "{states:?}");
    assert_eq!(Some(own.token), claims[6].proposed);

    let late = Claim { not_after: Some(ServerTime::from_micros(1)), ..proposals("late", 1, token).remove(0) };
    fresh(&other, &[late]).await.remove(0).unwrap_err();
}

#[tokio::test]
async fn a_claim_that_arrives_after_its_release_is_refused() {
    let server = server!();
    let claims = proposals("job", 3, now());
    fresh_grants(&node(&server), &claims[..1]).await;
    let ended: Vec<_> = settle(&node(&server), &claims).await.into_iter().map(Result::unwrap).collect();
    assert_eq!(ended, [Release::Released, Release::NotHeld, Release::NotHeld]);
    let higher: Vec<_> = claims.into_iter().map(|claim| Claim { proposed: Some(now()), ..claim }).collect();
    assert!(fresh(&node(&server), &higher).await.into_iter().all(|state| state.unwrap() == State::Spent));
}
