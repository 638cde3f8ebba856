//! Batches in a cluster: a script for each slot, and a pipeline for each node.

use std::sync::Mutex;

use leasehold_core::ClaimStatus;
use leasehold_testbed::servers::certificates::{CertificateKind, Certificates};
use leasehold_testbed::servers::redis::Redis;

use crate::cluster::*;
use crate::support::claims::{claim, fresh, fresh_grants, numbered, settle, settle_all};
use crate::support::take_calls;

#[tokio::test]
async fn locks_with_the_same_hash_tag_share_a_batch() {
    let cluster = cluster!(masters_only());
    let store = store(&cluster, "?timeout=30s");
    let claims = ["{a}1", "{b}1", "{a}2", "alone", "{b}2", "{a}3"].map(|name| claim(name, QueuePolicy::Now));
    let tokens = fresh_grants(&store, &claims).await;
    assert_eq!([tokens[2], tokens[5], tokens[4]], [tokens[0], tokens[0], tokens[1]], "one token per batch");
    assert!(settle(&store, &claims).await.into_iter().all(|ended| ended.unwrap() == Release::Released));
    for (one, token) in claims.iter().zip(tokens) {
        assert!(fresh_grants(&store, &[claim(one.name.as_str(), QueuePolicy::Now)]).await[0] > token);
    }
}

/// Returns how many scripts the nodes have run, and how often they have read from a socket.
fn take_scripts_and_reads(cluster: &Cluster) -> (u64, u64) {
    let of_node = |server| {
        let stats = query(server, &["INFO", "stats"]).unwrap();
        let (_, reads) = stats.split_once("total_reads_processed:").unwrap();
        let reads: u64 = reads.lines().next().unwrap().trim().parse().unwrap();
        (take_calls(server, ["evalsha", "eval"]).iter().sum::<u64>(), reads)
    };
    cluster.servers.iter().map(of_node).fold((0, 0), |sum, node| (sum.0 + node.0, sum.1 + node.1))
}

async fn warm(store: &RedisStore) {
    for _ in 0..2 {
        let claims = numbered("warm", 30);
        fresh_grants(store, &claims).await;
        settle_all(store, &claims).await;
    }
}

#[tokio::test]
async fn each_node_gets_one_pipeline_and_faults_stay_with_their_requests() {
    let cluster = cluster!(masters_only());
    let store = store(&cluster, "?timeout=30s");
    warm(&store).await;
    let claims = numbered("job", 60);
    take_scripts_and_reads(&cluster);
    fresh_grants(&store, &claims).await;
    settle_all(&store, &claims).await;
    let (scripts, reads) = take_scripts_and_reads(&cluster);
    assert!(scripts == 120 && reads < 40, "{scripts} scripts in {reads} reads");

    // One slot has moved, one is migrating, and one node has forgotten its scripts.
    let claims = numbered("job", 60);
    let (moved, from, to) = locate(&cluster, "job:1");
    let (migrating, _, importer) = locate(&cluster, "job:2");
    cluster.move_slot(moved, to).unwrap();
    command(&cluster, from, &["SCRIPT", "FLUSH"]);
    let tokens = fresh_grants(&store, &claims).await;
    assert_renewed(&store, &claims[1], tokens[1]).await;
    cluster.move_slot(moved, from).unwrap();
    let migration = cluster.begin_migration(migrating, importer).unwrap();
    migration.move_all().unwrap();
    command(&cluster, to, &["SCRIPT", "FLUSH"]);
    let finish = async {
        let is_asked =
            async || command(&cluster, importer, &["INFO", "commandstats"]).contains("cmdstat_asking");
        wait::until_async("the release has followed ASK", is_asked).await;
        migration.finish().unwrap();
    };
    command(&cluster, importer, &["CONFIG", "RESETSTAT"]);
    tokio::join!(settle_all(&store, &claims), finish);
    assert_eq!(store.list("", None).await.unwrap(), []);
}

#[tokio::test]
async fn a_hung_node_delays_only_its_own_claims() {
    let cluster = cluster!(masters_only());
    let store = store(&cluster, "?timeout=60s");
    warm(&store).await;
    let claims = numbered("job", 30);
    let nodes: Vec<usize> = claims.iter().map(|claim| locate(&cluster, claim.name.as_str()).1).collect();
    let hung = nodes[0];
    let answered = Mutex::new(Vec::new());
    let elsewhere = nodes.iter().filter(|node| **node != hung).count();
    cluster.servers[hung].signal(Signal::STOP).unwrap();
    let on_result = |at: usize, status: leasehold_core::Result<ClaimStatus>| {
        assert!(matches!(status.unwrap().state, State::Granted(_)));
        answered.lock().unwrap().push(nodes[at]);
    };
    let resume = async {
        wait::until_async("the other nodes' grants", async || answered.lock().unwrap().len() == elsewhere)
            .await;
        cluster.servers[hung].signal(Signal::CONT).unwrap();
    };
    tokio::join!(store.claim_fresh(&claims, &on_result), resume);
    assert_eq!(answered.into_inner().unwrap()[elsewhere..], vec![hung; claims.len() - elsewhere]);
}

#[tokio::test]
async fn tls_replicas_restart_delay_and_redissons_layout_work_together() {
    let folder = tempfile::tempdir().unwrap();
    let files = Certificates::of(folder.path());
    CertificateKind::Issued.make(&files).unwrap();
    let redis = Redis { tls: true, certificates: Some(folder.path().to_owned()), ..Redis::default() };
    let redis = redis.line("tls-cluster yes").line("tls-replication yes");
    let cluster = cluster!(ClusterConfig { masters: 2, replicas: 1, redis, ..ClusterConfig::default() });
    let options = "timeout=30s&min_replicas=1&restart_delay=1s&layout=redisson-fenced&server_name=localhost";
    let url = cluster.url(&format!("?{options}&ca={}", files.ca.display())).replace("redis+", "rediss+");
    let store = RedisStore::open(&url.parse().unwrap()).unwrap();
    let mut round = 0..;
    wait::until_async("the end of the restart delay", async || {
        fresh(&store, &numbered(&format!("warm{:?}", round.next()), 30)).await.iter().all(Result::is_ok)
    })
    .await;
    let claims = numbered("job", 40);
    for server in &cluster.servers {
        take_calls(server, []);
    }
    fresh_grants(&store, &claims).await;
    let calls = cluster.servers.iter().map(|server| take_calls(server, ["wait", "hset"]));
    assert_eq!(calls.fold([0, 0], |sum, node| [sum[0] + node[0], sum[1] + node[1]]), [2, 80]);
    settle_all(&store, &claims).await;
}
