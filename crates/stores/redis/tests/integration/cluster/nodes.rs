//! Nodes that hang, crash or are replaced.

use leasehold_core::ClaimKind;
use leasehold_testbed::servers::certificates::{Certificates, HOST};
use leasehold_testbed::servers::redis::{LOGIN, Redis, tls_url};

use crate::cluster::*;

/// Longer than any operation here takes.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Returns one lock name for each of the three nodes.
fn name_per_node(cluster: &Cluster) -> [String; 3] {
    let mut found = [None, None, None];
    for text in (0..).map(|at| format!("job:{at}")) {
        let (_, node, _) = locate(cluster, &text);
        found[node].get_or_insert(text);
        if found.iter().all(Option::is_some) {
            break;
        }
    }
    found.map(Option::unwrap)
}

#[tokio::test]
async fn frozen_node_does_not_block_other_renewals() {
    let cluster = cluster!(masters_only());
    let store = store(&cluster, "?timeout=60s");
    let mut batch = Vec::new();
    for text in name_per_node(&cluster) {
        let claim = Claim { ttl: Duration::from_secs(15), ..claim(&text) };
        let token = granted(&store, &claim).await;
        batch.push(Renew::first(&claim, token));
    }
    cluster.servers[1].signal(Signal::STOP).unwrap();
    // The store waits for a node for a fifth of the ttl, not for its whole timeout.
    let results = tokio::time::timeout(TIMEOUT, store.renew(&batch)).await;
    let results = results.expect("a frozen node must not block renewals at the others");
    assert!(matches!(results[0], Ok(Renewal::Kept { .. })), "{results:?}");
    assert!(matches!(results[2], Ok(Renewal::Kept { .. })), "{results:?}");
    assert!(results[1].as_ref().is_err_and(Error::outcome_unknown), "{results:?}");
    cluster.servers[1].signal(Signal::CONT).unwrap();
    wait::until_async("the node responds again", async || is_answered(&store, &batch[1]).await).await;
}

/// Returns whether the renewal gets a response.
async fn is_answered(store: &RedisStore, renew: &Renew) -> bool {
    store.renew(std::slice::from_ref(renew)).await.pop().unwrap().is_ok()
}

#[tokio::test]
async fn unknown_outcome_is_not_resent() {
    let cluster = cluster!(masters_only());
    let store = store(&cluster, "?timeout=2s");
    let (_, node, _) = locate(&cluster, "once");
    // Load all scripts first, so that each later request is a single call.
    let claim = claim("once");
    let first = crate::cluster::claim("once");
    granted(&store, &first).await;
    release(&store, &first).await;
    store.inspect(&first.name).await.unwrap();
    granted(&store, &claim).await;
    let calls = || -> u64 {
        let output = command(&cluster, node, &["INFO", "commandstats"]);
        let calls =
            output.lines().filter_map(|line| line.strip_prefix("cmdstat_eval")?.split(['=', ',']).nth(1));
        calls.map(|calls| calls.parse::<u64>().unwrap()).sum()
    };
    let before = calls();
    cluster.servers[node].signal(Signal::STOP).unwrap();
    let error = store.release(&claim.name, claim.id, ReleaseMode::Open).await.unwrap_err();
    // A second attempt would fail to connect, and report that nothing was sent.
    assert!(error.outcome_unknown(), "a release with an unknown outcome must not be resent: {error:?}");
    assert!(error.to_string().contains(&cluster.servers[node].address().to_string()), "{error}");
    cluster.servers[node].signal(Signal::CONT).unwrap();
    wait::until_async("the node has executed the release", async || calls() > before).await;
    // A resent request would have arrived by the time this later one succeeds.
    wait::until_async("the node responds again", async || store.inspect(&claim.name).await.is_ok()).await;
    // One release and one inspect.
    assert_eq!(calls(), before + 2, "a release with an unknown outcome must not be resent");
}

#[tokio::test]
async fn cluster_down_is_reported_and_recovers() {
    let mut cluster = cluster!(ClusterConfig { replicas: 0, ..ClusterConfig::default() });
    let store = store(&cluster, "?timeout=2s");
    let [first, second, _] = name_per_node(&cluster);
    let claim = claim(&first);
    granted(&store, &claim).await;
    let node = 1;
    cluster.servers[node].kill();
    // The remaining nodes need time to agree that it has failed.
    let probe = crate::cluster::claim(&first);
    let error = loop {
        match store
            .claim(&Claim { queue_policy: QueuePolicy::Now, ..probe.clone() }, ClaimKind::Ordinary)
            .await
        {
            Ok(_) => tokio::time::sleep(Duration::from_millis(50)).await,
            Err(error) => break error,
        }
    };
    let output = format!("{error} {}", error.help().unwrap());
    assert!(output.contains("cluster is down") && output.contains("--cluster check"), "{output}");
    assert!(!error.outcome_unknown() && error.is_retryable(), "{error:?}");
    let error = store.claim(&crate::cluster::claim(&second), ClaimKind::Ordinary).await.unwrap_err();
    assert!(!error.outcome_unknown() && error.is_retryable(), "{error:?}");
    cluster.servers[node].restart().unwrap();
    wait::until_async("the cluster is up again", async || {
        store.claim(&crate::cluster::claim(&second), ClaimKind::Ordinary).await.is_ok()
    })
    .await;
}

#[tokio::test]
async fn failover_reports_suspected_loss_and_keeps_the_lease() {
    let mut cluster = cluster!(ClusterConfig::default());
    let store = store(&cluster, "?min_replicas=1&timeout=2s");
    let [_, text, _] = name_per_node(&cluster);
    let claim = Claim { ttl: Duration::from_secs(60), ..claim(&text) };
    let token = granted(&store, &claim).await;
    let replica = cluster.replicas_of(1).unwrap()[0];
    cluster.servers[1].kill();
    let renew = Renew::first(&claim, token);
    let lost = async {
        loop {
            if store.suspected_loss().await == SuspectedLoss::Replaced {
                return;
            }
        }
    };
    let renewing = async {
        loop {
            // The new master has no replica, so `min_replicas` fails the renewal. The lease must not be
            // reported as lost.
            match store.renew(std::slice::from_ref(&renew)).await.pop().unwrap() {
                Ok(Renewal::Lost) => panic!("the replica had the lease"),
                _ => tokio::time::sleep(Duration::from_millis(50)).await,
            }
        }
    };
    tokio::select! {
        () = lost => {}
        () = renewing => {}
        () = tokio::time::sleep(TIMEOUT) => panic!("the failover must be reported as possible data loss"),
    }
    assert_eq!(cluster.master_of(cluster.slot_of(&format!("lock:{text}")).unwrap()).unwrap(), replica);
    // The old master rejoins as a replica of the new one.
    cluster.servers[1].restart().unwrap();
    wait::until_async("the renewal is replicated", async || {
        matches!(store.renew(std::slice::from_ref(&renew)).await.pop().unwrap(), Ok(Renewal::Kept { .. }))
    })
    .await;
    assert_eq!(release(&store, &claim).await, Release::Released);
}

#[tokio::test]
async fn manual_failover_keeps_leases_and_wakes_waiters() {
    let cluster = cluster!(ClusterConfig::default());
    let one = store(&cluster, "");
    let two = non_polling_store(&cluster.url(""));
    let [text, ..] = name_per_node(&cluster);
    let holder = claim(&text);
    let waiter = Claim { queue_policy: QueuePolicy::Fifo, ..claim(&text) };
    let token = granted(&one, &holder).await;
    let status = two.claim(&waiter, ClaimKind::Ordinary).await.unwrap();
    let replica = cluster.replicas_of(0).unwrap()[0];
    cluster.fail_over(replica, None).unwrap();
    notified(&two, &waiter, &status.cursor).await;
    assert_renewed(&one, &holder, token).await;
    let status = two.claim(&waiter, ClaimKind::Ordinary).await.unwrap();
    release(&one, &holder).await;
    notified(&two, &waiter, &status.cursor).await;
    assert!(granted(&two, &waiter).await > token);
}

#[tokio::test]
async fn one_seed_discovers_all_nodes() {
    let cluster = cluster!(ClusterConfig::default());
    let replica = cluster.replicas_of(0).unwrap()[0];
    let address = cluster.servers[replica].address();
    // Nothing listens at the first address.
    let unused = leasehold_testbed::servers::Port::reserve().unwrap();
    let dead_address = format!("127.0.0.1:{}", unused.number());
    let url = format!("redis+cluster://{LOGIN}{dead_address},{address}");
    let store = RedisStore::open(&url.parse().unwrap()).unwrap();
    for text in name_per_node(&cluster) {
        granted(&store, &claim(&text)).await;
    }
    assert_eq!(store.to_string(), url.replace(LOGIN, ""));
    let alone =
        RedisStore::open(&format!("redis+cluster://{LOGIN}{dead_address}?timeout=100ms").parse().unwrap())
            .unwrap();
    let error = alone.claim(&claim("x"), ClaimKind::Ordinary).await.unwrap_err();
    assert!(!error.outcome_unknown() && error.to_string().contains(&dead_address), "{error}");
}

#[tokio::test]
async fn wrong_scheme_suggests_the_right_one() {
    let cluster = cluster!(masters_only());
    let [_, text, _] = name_per_node(&cluster);
    let one = RedisStore::open(&format!("redis://{LOGIN}{}", cluster.servers[0].address()).parse().unwrap())
        .unwrap();
    let error = one.claim(&claim(&text), ClaimKind::Ordinary).await.unwrap_err();
    assert!(error.help().unwrap().contains("redis+cluster:"), "{error:?}");
    let server = crate::support::server::Server::start(&[]).unwrap();
    let url = format!("redis+cluster://{LOGIN}{}", server.running().address());
    let error = RedisStore::open(&url.parse().unwrap())
        .unwrap()
        .claim(&claim("x"), ClaimKind::Ordinary)
        .await
        .unwrap_err();
    assert!(error.help().unwrap().contains("use redis:"), "{error:?}");
}

#[tokio::test]
async fn claim_all_needs_a_single_slot() {
    let cluster = cluster!(masters_only());
    let store = store(&cluster, "");
    let claims = ["{orders}:1", "{orders}:2"].map(claim);
    let output = store.claim_all(&claims).await.unwrap();
    assert!(matches!(output, BatchResult::All(_)), "{output:?}");
    for claim in &claims {
        assert_eq!(release(&store, claim).await, Release::Released);
    }
    let apart = name_per_node(&cluster).map(|text| claim(&text));
    let error = store.claim_all(&apart).await.unwrap_err();
    assert!(matches!(error, Error::Unsupported(_)) && error.help().is_some(), "{error:?}");
    for claim in &apart {
        granted(&store, claim).await;
    }
}

#[tokio::test]
async fn tls_uses_the_announced_hostname() {
    waiter_is_notified_over_tls(
        &["cluster-announce-hostname localhost", "cluster-preferred-endpoint-type hostname"],
        "",
    )
    .await;
}

#[tokio::test]
async fn tls_uses_the_server_name_for_an_announced_address() {
    waiter_is_notified_over_tls(&["cluster-announce-ip 127.0.0.1"], &format!("&server_name={HOST}")).await;
}

async fn waiter_is_notified_over_tls(lines: &[&str], more: &str) {
    if let Some(reason) = crate::support::server::skip_reason() {
        return leasehold_testbed::servers::skip(reason);
    }
    // Use a single node, because test nodes have no common CA to trust each other by.
    let mut redis = Redis { tls: true, ..Redis::default() }.clustered().line("tls-cluster yes");
    for line in lines.iter().chain(&["tls-auth-clients yes"]) {
        redis = redis.line(*line);
    }
    let server = crate::support::server::Server::with_config(redis).unwrap();
    query(server.running(), &["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]).unwrap();
    // The certificate does not name 127.0.0.1.
    let url = tls_url(server.running()).replace("rediss:", "rediss+cluster:");
    let url = format!("{url}&{}{more}", Certificates::of(server.running().folder()).identity());
    let one = RedisStore::open(&url.parse().unwrap()).unwrap();
    let two = non_polling_store(&url);
    let holder = claim("tls");
    let waiter = claim("tls");
    wait::until_async("the cluster is up", async || one.claim(&holder, ClaimKind::Ordinary).await.is_ok())
        .await;
    let status = two.claim(&waiter, ClaimKind::Ordinary).await.unwrap();
    release(&one, &holder).await;
    notified(&two, &waiter, &status.cursor).await;
    granted(&two, &waiter).await;
}
