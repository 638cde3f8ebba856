//! Batches and direct requests in Redisson's layout.

use leasehold_testbed::servers::redis::query;
use leasehold_testbed::servers::redis_proxy::{RedisProxy, Rule};

use super::permissions::store_with;
use super::*;
use crate::support::claims::{direct_grant, fresh, fresh_grants, numbered, open_socket, settle, settle_all};
use crate::support::take_calls;

/// Opens a store as the documented user.
fn store(deployment: &Deployment, layout: &str) -> RedisStore {
    store_with(deployment, "", layout)
}

/// Returns the fields of a lock's lease, without its id, tokens and time.
fn stored(deployment: &Deployment, key: &str) -> Vec<String> {
    let lease: String = deployment.on("HGET", key, "leasehold:lease");
    let fields = lease.split('|').enumerate().filter(|(at, _)| !matches!(at, 0 | 1 | 3 | 9));
    fields.map(|(_, field)| field.to_owned()).collect()
}

#[tokio::test]
async fn a_batch_is_one_script_and_stores_what_a_single_claim_does() {
    let Some(deployment) = Deployment::single() else { return };
    let Deployment::Single(server) = &deployment else { return };
    for (layout, counters) in [("redisson", 1), ("redisson-fenced", 20)] {
        let store = store(&deployment, layout);
        let warm = numbered("warm", 2);
        fresh_grants(&store, &warm).await;
        settle_all(&store, &warm).await;
        let note = Note::parse("100% |%s").unwrap();
        let claims: Vec<_> =
            numbered(layout, 21).into_iter().map(|claim| Claim { note: note.clone(), ..claim }).collect();
        let (single, batch) = claims.split_first().unwrap();
        granted(&store, single).await;
        take_calls(server, []);
        let tokens = fresh_grants(&store, batch).await;
        assert_eq!(take_calls(server, ["evalsha", "eval", "hset", "set"]), [1, 0, 20, counters]);
        let key = batch[19].name.as_str();
        assert_eq!(stored(&deployment, key), stored(&deployment, single.name.as_str()));
        assert!((1..30_000).contains(&deployment.on::<i64>("PTTL", key, "")));
        assert_eq!(store.inspect(&name(key)).await.unwrap().holders[0].token, Some(tokens[19]));
        assert!(matches!(renewed(&store, &batch[19], tokens[19]).await.unwrap(), Renewal::Kept { .. }));
        take_calls(server, []);
        settle_all(&store, batch).await;
        assert_eq!(take_calls(server, ["evalsha", "eval", "del", "publish"]), [1, 0, 1, 20]);
        assert!(granted(&store, &claim(key)).await > tokens[19]);
    }
}

#[tokio::test]
async fn a_batch_takes_and_releases_only_what_is_its_own() {
    for deployment in Deployment::both() {
        for layout in ["redisson", "redisson-fenced"] {
            let key = |text: &str| format!("{{{layout}}}{text}");
            deployment.lock_as_redisson(&key("theirs"), 600_000);
            let () = deployment.on("SET", &key("data"), "1");
            let claims = ["free", "free", "theirs", "data", "lost"].map(|text| claim(&key(text)));
            let states = fresh(&store(&deployment, layout), &claims).await;
            let [
                Ok(State::Granted(_)),
                Ok(State::Waiting { .. }),
                Ok(State::Waiting { .. }),
                Err(_),
                Ok(State::Granted(_)),
            ] = &states[..]
            else {
                panic!("{states:?}")
            };
            let () = deployment.on("DEL", &key("lost"), "");
            deployment.lock_as_redisson(&key("lost"), 600_000);
            let ended = settle(&store(&deployment, layout), &claims).await;
            let released: Vec<_> =
                ended.into_iter().map(|ended| ended.unwrap() == Release::Released).collect();
            assert_eq!(released, [true, false, false, false, false]);
            for text in ["theirs", "lost"] {
                assert_eq!(deployment.on::<Vec<String>>("HKEYS", &key(text), ""), [REDISSON_OWNER]);
            }
        }
    }
}

#[tokio::test]
async fn a_counter_ahead_of_the_clock_is_respected() {
    const AHEAD: u64 = 8_000_000_000_000_000;
    let Some(deployment) = Deployment::single() else { return };
    for (layout, counter) in
        [("redisson", "leasehold:tokens"), ("redisson-fenced", "redisson_lock_token:{job:1}")]
    {
        let () = deployment.on("SET", counter, &AHEAD.to_string());
        let store = store(&deployment, layout);
        let claims = numbered("job", 2);
        assert!(fresh_grants(&store, &claims).await[1].get() > AHEAD, "{layout}");
        settle_all(&store, &claims).await;
    }
}

#[tokio::test]
async fn a_user_who_cannot_set_ttls_leaves_no_hash() {
    let Some(deployment) = Deployment::single() else { return };
    let store = store_with(&deployment, "-pexpire", "redisson");
    assert!(fresh(&store, &numbered("job", 2)).await.iter().all(Result::is_err));
    assert_eq!(deployment.on::<u32>("EXISTS", "job:0", "job:1"), 0);
}

#[tokio::test]
async fn direct_requests_cost_one_script_each() {
    let Some(deployment) = Deployment::single() else { return };
    let Deployment::Single(server) = &deployment else { return };
    let store = store(&deployment, "redisson");
    let job = claim("job");
    open_socket(&store).await;
    deployment.lock_as_redisson("theirs", 600_000);
    assert_eq!(direct_grant(&store, &claim("theirs")), None);
    take_calls(server, []);
    direct_grant(&store, &job).unwrap();
    let release = || store.direct().unwrap().release(&job.name, job.id, MINUTE).map(Result::unwrap);
    assert_eq!(release(), Some(Release::Released));
    assert_eq!(take_calls(server, ["evalsha", "eval", "publish"]), [2, 0, 1]);
    assert_eq!(release(), None);
    assert!(!query(server, &["KEYS", "*job*"]).unwrap().contains("job"));
}

#[tokio::test]
async fn batches_pass_through_proxies() {
    let Some(Deployment::Single(server)) = Deployment::single() else { return };
    for (rule, scripts) in [(Rule::DeclaredKeys, 2), (Rule::OneSlot, 4)] {
        let proxy = RedisProxy::start(rule, &[server.address()]).unwrap();
        for layout in ["", "&layout=redisson"] {
            let url = proxy.url();
            let url = format!("{}?timeout=30s{layout}", url.split('?').next().unwrap());
            let store = RedisStore::open(&url.parse().unwrap()).unwrap();
            let mut calls = [0];
            // The first round loads the scripts.
            for _ in 0..2 {
                take_calls(&server, []);
                let claims: Vec<_> = ["{a}", "{b}"].iter().flat_map(|tag| numbered(tag, 5)).collect();
                fresh_grants(&store, &claims).await;
                settle_all(&store, &claims).await;
                calls = take_calls(&server, ["evalsha"]);
            }
            assert_eq!(calls, [scripts], "{rule:?} {layout}");
        }
    }
}

#[tokio::test]
async fn batches_and_direct_requests_are_confirmed_behind_sentinels() {
    let Some(deployment) = sentinels() else { return };
    let url = deployment.url("?timeout=30s&min_replicas=1&layout=redisson");
    let store = RedisStore::open(&url.parse().unwrap()).unwrap();
    let claims = numbered("job", 10);
    let tokens = fresh_grants(&store, &claims).await;
    assert_eq!(tokens, [tokens[0]; 10], "they shared a script");
    settle_all(&store, &claims).await;
    open_socket(&store).await;
    assert!(direct_grant(&store, &claim("job:0")).unwrap().token > tokens[0]);
}
