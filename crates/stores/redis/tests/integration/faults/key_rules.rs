//! Servers and proxies that restrict what a script may do.

use futures_util::future::join_all;
use leasehold_core::{
    BatchResult, ClaimKind, Clock, Code, Doctor, Health, Ledger, Record, RecordKind, Renew, State, Store,
};
use leasehold_testbed::servers::or_skip;
use leasehold_testbed::servers::redis_proxy::{RedisProxy, Rule};
use leasehold_testbed::servers::twemproxy::Twemproxy;

use crate::faults::*;
use crate::support::setup::Setup;

fn open(url: &str) -> RedisStore {
    RedisStore::open(&patient(url).parse().unwrap()).unwrap()
}

/// Starts servers whose clocks stand still, and a proxy in front of them.
fn behind(rule: Rule, count: usize) -> Option<(Vec<Server>, RedisProxy)> {
    if let Some(reason) = skip_reason() {
        leasehold_testbed::servers::skip(reason);
        return None;
    }
    let servers: Vec<_> = (0..count).map(|_| Server::with_clock(&[]).unwrap()).collect();
    servers.iter().for_each(|server| server.set_time(Clock::system().wall_micros()));
    let addresses: Vec<_> = servers.iter().map(|server| server.running().address()).collect();
    Some((servers, RedisProxy::start(rule, &addresses).unwrap()))
}

fn fair(text: &str) -> Claim {
    Claim { queue_policy: QueuePolicy::Fifo, ..claim(text) }
}

#[tokio::test]
async fn scripts_declare_their_keys() {
    let Some((servers, proxy)) = behind(Rule::DeclaredKeys, 1) else { return };
    let one = open(&proxy.url());
    let two = open(&proxy.url());
    // This waiter uses undeclared keys, and the releasing client must not.
    let direct = store(&servers[0], "?timeout=30s");
    let holder = claim("job");
    let waiter = fair("job");
    granted(&one, &holder).await;
    let cursor = waits(&direct, &waiter).await;
    assert_eq!(end(&one, &holder).await, Release::Released);
    direct.changed(&waiter.name, &cursor).await.unwrap();
    granted(&direct, &waiter).await;

    // Another client removes expired readers, whose tombstones it cannot know.
    let mut renewals = Vec::new();
    for text in (0..20).map(|at| format!("read:{at}")) {
        granted(&one, &Claim { ttl: Duration::from_secs(1), ..shared(&text) }).await;
        let reader = Claim { ttl: Duration::from_secs(3600), ..shared(&text) };
        renewals.push(Renew::first(&reader, granted(&two, &reader).await));
    }
    granted(&one, &shared("expired")).await;
    granted(&one, &shared("expired too")).await;
    servers[0].set_time(Clock::system().wall_micros() + 31_000_000);
    let renewed = two.renew(&renewals).await;
    assert!(renewed.iter().all(|renewal| matches!(renewal, Ok(Renewal::Kept { .. }))), "{renewed:?}");
    let both = two.claim_all(&[claim("expired"), claim("expired too")]).await.unwrap();
    assert!(matches!(both, BatchResult::All(_)), "{both:?}");

    // A backward clock step shortens the leases of other holders.
    servers[0].set_time(Clock::system().wall_micros() - 600_000_000);
    granted(&one, &shared("read:0")).await;
}

#[tokio::test]
async fn full_history_drops_the_oldest_record_of_another_name() {
    let Some((servers, proxy)) = behind(Rule::DeclaredKeys, 1) else { return };
    let fill = "local base, ids = 'leasehold:{records}:', {} \
        for id = 1, 200000 do ids[#ids + 1] = id ids[#ids + 1] = id \
            if #ids == 2000 then redis.call('ZADD', base .. 'ids', unpack(ids)) ids = {} end end \
        redis.call('HSET', base .. 'all', 1, '01\\31run\\31old\\31\\31') return redis.call('ZADD', base .. 'of:old', 1, 1)";
    let _: i64 = command(&servers[0], &["EVAL", fill, "0"]);
    let by = String::new();
    let text = String::new();
    let record = Record { kind: RecordKind::Run, name: name("new"), by, text, age: Duration::ZERO };
    open(&proxy.url()).record(&record).await.unwrap();
    assert_eq!(command::<i64>(&servers[0], &["ZCARD", "leasehold:{records}:ids"]), 200_000);
    assert_eq!(command::<i64>(&servers[0], &["EXISTS", "leasehold:{records}:of:old"]), 0);
}

#[tokio::test]
async fn full_history_drops_skips_before_the_oldest_run() {
    let Some((servers, proxy)) = behind(Rule::DeclaredKeys, 1) else { return };
    // `old` has a run and then 33 skips. `busy` has one skip fewer.
    let fill = "local base, ids = 'leasehold:{records}:', {} \
        for id = 1, 200000 do ids[#ids + 1] = id ids[#ids + 1] = id \
            if #ids == 2000 then redis.call('ZADD', base .. 'ids', unpack(ids)) ids = {} end end \
        for id = 1, 67 do local name, kind = id <= 34 and 'old' or 'busy', id % 34 == 1 and 'run' or 'skip' \
            redis.call('HSET', base .. 'all', id, '01\\31' .. kind .. '\\31' .. name .. '\\31\\31') \
            redis.call('ZADD', base .. 'of:' .. name, id, id) end return 0";
    let _: i64 = command(&servers[0], &["EVAL", fill, "0"]);
    let store = open(&proxy.url());
    for (writer, removed) in [("busy", "36"), ("busy", "37"), ("new", "2"), ("new", "1"), ("busy", "3")] {
        let is_kept = || command::<bool>(&servers[0], &["HEXISTS", "leasehold:{records}:all", removed]);
        assert!(is_kept(), "record {removed}");
        let by = String::new();
        let text = String::new();
        store
            .record(&Record { kind: RecordKind::Skip, name: name(writer), by, text, age: Duration::ZERO })
            .await
            .unwrap();
        assert!(!is_kept(), "record {removed}");
        assert_eq!(command::<i64>(&servers[0], &["ZCARD", "leasehold:{records}:ids"]), 200_000);
    }
}

#[tokio::test]
async fn endpoint_and_cluster_clients_share_locks_and_tokens() {
    if let Some(reason) = skip_reason() {
        return leasehold_testbed::servers::skip(reason);
    }
    let host = Setup::Endpoint.start().unwrap();
    host.set_time(Clock::system().wall_micros());
    let url = |scheme: &str| host.url(Setup::Endpoint).replace("tair", scheme);
    for schemes in [["redis", "tair", "redis+cluster"], ["redis+cluster", "redis", "tair"]] {
        host.flush().unwrap();
        let stores = schemes.map(|scheme| open(&url(scheme)));
        // A token ahead of the clock can reach the next holder only through the counter.
        let ahead = Token::new(Clock::system().wall_micros() + 3_600_000_000);
        let mut holder = Claim { seen: ahead, ..claim("job") };
        let mut last = granted(&stores[0], &holder).await;
        for (from, to) in [(0, 1), (1, 2), (2, 0)] {
            let waiter = fair("job");
            let cursor = waits(&stores[to], &waiter).await;
            assert_eq!(end(&stores[from], &holder).await, Release::Released);
            stores[to].changed(&waiter.name, &cursor).await.unwrap();
            let token = granted(&stores[to], &waiter).await;
            assert!(token > last, "{schemes:?}: {token} after {last}");
            holder = waiter;
            last = token;
        }
    }
    let store = open(&url("tair"));
    assert!(store.describe().await.unwrap().contains("one endpoint for several shards"));
    let checks = store.checkup().await;
    assert!(checks.iter().all(|check| check.health < Health::Failed), "{checks:?}");
}

#[tokio::test]
async fn each_lock_stays_on_its_shard() {
    for rule in [Rule::OneSlot, Rule::FirstKey] {
        let Some((_servers, proxy)) = behind(rule, 2) else { return };
        let one = open(&proxy.url());
        let two = open(&proxy.url());
        // On a single server, so many requests at once would be batched.
        let claims = || (0..24).map(|at| non_blocking(claim(&format!("job:{at}")))).collect::<Vec<_>>();
        let holders = claims();
        let tokens = join_all(holders.iter().map(|claim| granted(&one, claim))).await;
        for claim in claims() {
            let state = two.claim(&claim, ClaimKind::Ordinary).await.unwrap().state;
            assert!(matches!(state, State::Waiting { .. }), "{rule:?}: {} has two holders", claim.name);
        }
        let renewals: Vec<_> =
            holders.iter().zip(tokens).map(|(claim, token)| Renew::first(claim, token)).collect();
        let renewed = one.renew(&renewals).await;
        assert!(renewed.iter().all(|renewal| matches!(renewal, Ok(Renewal::Kept { .. }))), "{renewed:?}");
        for holder in &holders {
            // The release cannot see a subscriber on another shard, and must leave it in the queue.
            let waiter = fair(holder.name.as_str());
            waits(&two, &waiter).await;
            assert_eq!(end(&one, holder).await, Release::Released);
            waits(&one, &fair(holder.name.as_str())).await;
            granted(&two, &waiter).await;
        }
        assert!(one.claim_all(&[claim("a"), claim("b")]).await.is_err());
        for tag in 0..8 {
            let pair = ["a", "b"].map(|text| claim(&format!("{{{tag}}}:{text}")));
            assert!(matches!(one.claim_all(&pair).await.unwrap(), BatchResult::All(_)));
            waits(&two, &non_blocking(claim(pair[1].name.as_str()))).await;
        }
    }
}

#[tokio::test]
async fn error_names_the_restriction() {
    for (rule, shards, cause) in [
        (Rule::ScriptCheck, 1, "script_check_enable"),
        (Rule::FirstKeyWithoutTags, 2, "keys with the same hash tag over several shards"),
        (Rule::NoTimeInScripts, 1, "does not allow TIME in scripts"),
    ] {
        let Some((_servers, proxy)) = behind(rule, shards) else { return };
        let store = open(&proxy.url());
        let claimed = store.claim(&claim("job"), ClaimKind::Ordinary).await.unwrap_err();
        assert!(claimed.code() == Code::DENIED && claimed.to_string().contains(cause), "{claimed}");
        assert!(!claimed.outcome_unknown());
    }
    let server = server!("--rename-command", "EVAL", "\"\"");
    let error = store(&server, "?timeout=30s").claim(&claim("job"), ClaimKind::Ordinary).await.unwrap_err();
    assert!(error.to_string().contains("does not run Lua scripts"), "{error}");
}

#[tokio::test]
async fn twemproxy_is_named() {
    let server = server!(without_login);
    let Some(proxy) = or_skip(Twemproxy::start_for(server.running())) else { return };
    for database in [0, 3] {
        let store = open(&format!("redis://{}/{database}?timeout=30s", proxy.address()));
        let error = store.claim(&claim("job"), ClaimKind::Ordinary).await.unwrap_err();
        assert!(error.code() == Code::DENIED && error.to_string().contains("twemproxy"), "{error}");
    }
}
