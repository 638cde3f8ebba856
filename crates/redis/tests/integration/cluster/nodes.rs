//! Nodes that hang, crash or are replaced.

use leasehold_harness::servers::redis::{Redis, tls_url};

use crate::cluster::*;

/// Longer than any operation here takes.
const SOON: Duration = Duration::from_secs(20);
/// A node timeout so long that no node is marked as failed during a test.
const NEVER: Duration = Duration::from_secs(600);

/// Returns one lock name for each of the three nodes.
fn one_each(cluster: &Cluster) -> [String; 3] {
    let mut found = [None, None, None];
    for text in (0..).map(|at| format!("job:{at}")) {
        let (_, node, _) = place(cluster, &text);
        found[node].get_or_insert(text);
        if found.iter().all(Option::is_some) {
            break;
        }
    }
    found.map(Option::unwrap)
}

#[tokio::test]
async fn a_node_that_hangs_holds_up_no_renewal_at_another() {
    let cluster = cluster!(Shape { node_timeout: NEVER, ..bare() });
    let store = store(&cluster, "?timeout=60s");
    let mut batch = Vec::new();
    for text in one_each(&cluster) {
        let claim = Claim { ttl: Duration::from_secs(15), ..claim(&text) };
        let token = granted(&store, &claim).await;
        batch.push(Renew::first(&claim, token));
    }
    cluster.servers[1].signal(Signal::STOP).unwrap();
    // The store waits for a node for a fifth of the ttl, not for its whole timeout.
    let answers = tokio::time::timeout(SOON, store.renew(&batch)).await;
    let answers = answers.expect("a frozen node must not block renewals at the others");
    assert!(matches!(answers[0], Ok(Renewal::Kept { .. })), "{answers:?}");
    assert!(matches!(answers[2], Ok(Renewal::Kept { .. })), "{answers:?}");
    assert!(answers[1].as_ref().is_err_and(Error::outcome_unknown), "{answers:?}");
    cluster.servers[1].signal(Signal::CONT).unwrap();
    until("it answers again", async || renewed(&store, &batch[1]).await).await;
}

/// Returns whether the renewal gets a response.
async fn renewed(store: &RedisStore, renew: &Renew) -> bool {
    store.renew(std::slice::from_ref(renew)).await.pop().unwrap().is_ok()
}

#[tokio::test]
async fn what_may_have_been_done_is_not_sent_again() {
    let cluster = cluster!(Shape { node_timeout: NEVER, ..bare() });
    let store = store(&cluster, "?timeout=2s");
    let (_, node, _) = place(&cluster, "once");
    // Load all scripts first, so that each later request is a single call.
    let claim = claim("once");
    let first = crate::cluster::claim("once");
    granted(&store, &first).await;
    end(&store, &first).await;
    store.inspect(&first.name).await.unwrap();
    granted(&store, &claim).await;
    let calls = || -> u64 {
        let told = say(&cluster, node, &["INFO", "commandstats"]);
        let calls =
            told.lines().filter_map(|line| line.strip_prefix("cmdstat_eval")?.split(['=', ',']).nth(1));
        calls.map(|calls| calls.parse::<u64>().unwrap()).sum()
    };
    let before = calls();
    cluster.servers[node].signal(Signal::STOP).unwrap();
    let error = store.release(&claim.name, claim.id, ReleaseMode::Open).await.unwrap_err();
    assert!(error.outcome_unknown(), "{error:?}");
    assert!(error.to_string().contains(&cluster.servers[node].address().to_string()), "{error}");
    cluster.servers[node].signal(Signal::CONT).unwrap();
    until("it has done what it was told", async || calls() > before).await;
    // A resent request would have arrived by the time this later one succeeds.
    until("it answers again", async || store.inspect(&claim.name).await.is_ok()).await;
    // One release and one inspect.
    assert_eq!(calls(), before + 2, "a release with an unknown outcome must not be resent");
}

#[tokio::test]
async fn a_slot_that_nobody_has_is_told_by_its_number_and_used_again_when_somebody_has_it() {
    let mut cluster = cluster!(bare());
    let store = store(&cluster, "?timeout=2s");
    let [first, second, _] = one_each(&cluster);
    let claim = claim(&first);
    granted(&store, &claim).await;
    let node = 1;
    cluster.servers[node].kill();
    // The remaining nodes need time to agree that it has failed.
    let lasts = crate::cluster::claim(&first);
    let error = loop {
        match store.claim(&Claim { turn: QueuePolicy::Now, ..lasts.clone() }).await {
            Ok(_) => tokio::time::sleep(Duration::from_millis(50)).await,
            Err(error) => break error,
        }
    };
    let told = format!("{error} {}", error.help().unwrap());
    assert!(told.contains("cluster is down") && told.contains("--cluster check"), "{told}");
    assert!(!error.outcome_unknown() && error.is_retryable(), "{error:?}");
    let error = store.claim(&crate::cluster::claim(&second)).await.unwrap_err();
    assert!(!error.outcome_unknown() && error.is_retryable(), "{error:?}");
    cluster.servers[node].go_on().unwrap();
    until("the cluster is up again", async || store.claim(&crate::cluster::claim(&second)).await.is_ok())
        .await;
}

#[tokio::test]
async fn a_replica_that_takes_over_is_a_doubt_and_renews_what_it_has() {
    let mut cluster = cluster!(Shape::default());
    let store = store(&cluster, "?min_replicas=1&timeout=2s");
    let [_, text, _] = one_each(&cluster);
    let claim = Claim { ttl: Duration::from_secs(60), ..claim(&text) };
    let token = granted(&store, &claim).await;
    let replica = cluster.replicas_of(1).unwrap()[0];
    cluster.servers[1].kill();
    let renew = Renew::first(&claim, token);
    let lost = async {
        loop {
            if store.doubt().await == SuspectedLoss::Replaced {
                return;
            }
        }
    };
    let asked = async {
        loop {
            // The new master has no replica, so `min_replicas` fails the renewal. The lease must not be
            // reported as lost.
            match store.renew(std::slice::from_ref(&renew)).await.pop().unwrap() {
                Ok(Renewal::Lost) => panic!("it had a copy"),
                _ => tokio::time::sleep(Duration::from_millis(50)).await,
            }
        }
    };
    tokio::select! {
        () = lost => {}
        () = asked => {}
        () = tokio::time::sleep(SOON) => panic!("the failover must be reported as possible data loss"),
    }
    assert_eq!(cluster.master_of(cluster.slot_of(&format!("lock:{text}")).unwrap()).unwrap(), replica);
    // The old master rejoins as a replica of the new one.
    cluster.servers[1].go_on().unwrap();
    until("it is renewed, and copied", async || {
        matches!(store.renew(std::slice::from_ref(&renew)).await.pop().unwrap(), Ok(Renewal::Kept { .. }))
    })
    .await;
    assert_eq!(end(&store, &claim).await, Release::Released);
}

#[tokio::test]
async fn a_failover_by_hand_costs_no_lease_and_ends_the_waits() {
    let cluster = cluster!(Shape::default());
    let (one, two) = (store(&cluster, ""), never_polling(&cluster.url("")));
    let [text, ..] = one_each(&cluster);
    let (holder, waiter) = (claim(&text), Claim { turn: QueuePolicy::Fifo, ..claim(&text) });
    let token = granted(&one, &holder).await;
    let standing = two.claim(&waiter).await.unwrap();
    let replica = cluster.replicas_of(0).unwrap()[0];
    cluster.fail_over(replica, None).unwrap();
    notified(&two, &waiter, &standing.cursor).await;
    is_kept(&one, &holder, token).await;
    let standing = two.claim(&waiter).await.unwrap();
    end(&one, &holder).await;
    notified(&two, &waiter, &standing.cursor).await;
    assert!(granted(&two, &waiter).await > token);
}

#[tokio::test]
async fn one_node_of_the_url_suffices_to_find_all_others() {
    let cluster = cluster!(Shape::default());
    let replica = cluster.replicas_of(0).unwrap()[0];
    let address = cluster.servers[replica].address();
    // Nothing listens at the first address.
    let unused = leasehold_harness::servers::Port::reserve().unwrap();
    let nobody = format!("127.0.0.1:{}", unused.number());
    let url = format!("redis+cluster://{nobody},{address}");
    let store = RedisStore::open(&url.parse().unwrap()).unwrap();
    for text in one_each(&cluster) {
        granted(&store, &claim(&text)).await;
    }
    assert_eq!(store.to_string(), url);
    let alone =
        RedisStore::open(&format!("redis+cluster://{nobody}?timeout=100ms").parse().unwrap()).unwrap();
    let error = alone.claim(&claim("x")).await.unwrap_err();
    assert!(!error.outcome_unknown() && error.to_string().contains(&nobody), "{error}");
}

#[tokio::test]
async fn the_wrong_scheme_says_which_is_right() {
    let cluster = cluster!(bare());
    let [_, text, _] = one_each(&cluster);
    let one =
        RedisStore::open(&format!("redis://{}", cluster.servers[0].address()).parse().unwrap()).unwrap();
    let error = one.claim(&claim(&text)).await.unwrap_err();
    assert!(error.help().unwrap().contains("redis+cluster:"), "{error:?}");
    let server = crate::support::server::Server::start(&[]).unwrap();
    let url = format!("redis+cluster://{}", server.running().address());
    let error = RedisStore::open(&url.parse().unwrap()).unwrap().claim(&claim("x")).await.unwrap_err();
    assert!(error.help().unwrap().contains("use redis:"), "{error:?}");
}

#[tokio::test]
async fn several_locks_are_one_step_in_one_slot_and_none_over_several() {
    let cluster = cluster!(bare());
    let store = store(&cluster, "");
    let claims = ["{orders}:1", "{orders}:2"].map(claim);
    let told = store.claim_all(&claims).await.unwrap();
    assert!(matches!(told, BatchResult::All(_)), "{told:?}");
    for claim in &claims {
        assert_eq!(end(&store, claim).await, Release::Released);
    }
    let apart = one_each(&cluster).map(|text| claim(&text));
    let error = store.claim_all(&apart).await.unwrap_err();
    assert!(matches!(error, Error::Unsupported(_)) && error.help().is_some(), "{error:?}");
    for claim in &apart {
        granted(&store, claim).await;
    }
}

#[tokio::test]
async fn over_tls_a_node_is_found_by_the_name_that_it_announces() {
    if let Some(why) = crate::support::server::missing() {
        return eprintln!("skipped: {why}");
    }
    // Use a single node, because test nodes have no common CA to trust each other by.
    let mut redis = Redis { tls: true, ..Redis::default() }.clustered().line("tls-cluster yes");
    for line in ["cluster-announce-hostname localhost", "cluster-preferred-endpoint-type hostname"] {
        redis = redis.line(line);
    }
    let server = crate::support::server::Server::like(redis).unwrap();
    ask(server.running(), &["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]).unwrap();
    // The certificate does not name 127.0.0.1.
    let url = tls_url(server.running()).replace("rediss:", "rediss+cluster:");
    let (one, two) = (RedisStore::open(&url.parse().unwrap()).unwrap(), never_polling(&url));
    let (holder, waiter) = (claim("tls"), claim("tls"));
    until("the cluster is up", async || one.claim(&holder).await.is_ok()).await;
    let standing = two.claim(&waiter).await.unwrap();
    end(&one, &holder).await;
    notified(&two, &waiter, &standing.cursor).await;
    granted(&two, &waiter).await;
}
