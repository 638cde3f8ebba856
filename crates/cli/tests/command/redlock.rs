//! Behaviour that is specific to Redlock.
#![cfg_attr(xtask, tier(full))]

mod ledger;

use std::time::Duration;

use leasehold_testbed::faults::proxy::{Mode, Proxy};
use leasehold_testbed::servers::nodes::{self, Nodes};
use leasehold_testbed::servers::or_skip;
use leasehold_testbed::servers::redis::{LOGIN, Redis, query};
use leasehold_testbed::wait;

use crate::fixture::Fixture;

/// Three nodes and their URL. The node timeout allows for a loaded machine.
fn three_nodes() -> Option<(Nodes, String)> {
    let nodes = or_skip(Nodes::start(3, &Redis::default()))?;
    let url = nodes.url("?restart_delay=0s&node_timeout=2s");
    Some((nodes, url))
}

#[test]
fn a_split_vote_is_retried_until_the_job_runs() {
    let Some((mut nodes, url)) = three_nodes() else { return };
    let home = Fixture::sqlite();
    nodes.servers[2].kill();
    // A contender has taken one of the two live nodes.
    query(&nodes.servers[0], &["SET", "lock:job", "contender", "PX", "60000"]).unwrap();
    let mut run = home.spawn(&["-s", &url, "run", "job", "--", "echo", "ran"]);
    // The other node has a tombstone once the run has withdrawn from it.
    let withdrawn = || !query(&nodes.servers[1], &["KEYS", "*job*:x:*"]).unwrap().starts_with("*0");
    wait::until("the vote is lost", || withdrawn() || !run.is_running());
    query(&nodes.servers[0], &["DEL", "lock:job"]).unwrap();
    let finished = run.wait();
    assert_eq!((finished.code, finished.stdout.as_str()), (Some(0), "ran\n"), "{finished:?}");
}

#[test]
fn nodes_that_refuse_the_login_are_not_an_outage() {
    let Some((mut nodes, url)) = three_nodes() else { return };
    let home = Fixture::sqlite();
    query(&nodes.servers[0], &["CONFIG", "SET", "requirepass", "secret"]).unwrap();
    nodes.servers[1].kill();
    for policy in ["skip", "run"] {
        let finished = home.run(&["-s", &url, "run", "job", "--store-down", policy, "--", "echo", "ran"]);
        assert_eq!((finished.code, finished.stdout.as_str()), (Some(77), ""), "{finished:?}");
    }
}

#[test]
fn doctor_warns_about_a_dead_node() {
    let Some((mut nodes, url)) = three_nodes() else { return };
    let dead = nodes.servers[1].address().to_string();
    nodes.servers[1].kill();
    let doctor = Fixture::sqlite().run(&["-s", &url, "doctor"]);
    let line = doctor.stdout.lines().find(|line| line.starts_with("warn  nodes "));
    assert!(line.is_some_and(|line| line.contains(&dead)), "{doctor:?}");
    assert!(!doctor.stdout.contains("CONFIG is disabled"), "{doctor:?}");
    assert!(
        doctor.code == Some(0) && doctor.stdout.contains("forget and resume need every node"),
        "{doctor:?}"
    );
}

#[test]
fn new_nodes_give_one_message_that_names_the_restart_delay() {
    // Durable settings prove nothing: an empty replacement has the same ones.
    let durable = Redis::default().line("appendonly yes").line("appendfsync always");
    let Some(nodes) = or_skip(Nodes::start(3, &durable)) else { return };
    let url = nodes.url("?node_timeout=2s");
    let run = Fixture::sqlite().run(&["-s", &url, "run", "job", "--timeout", "2s", "--", "echo", "ran"]);
    assert_eq!((run.code, run.stdout.as_str()), (Some(69), ""), "{run:?}");
    for once in
        ["3 of 3 nodes started recently", "started recently", "restart_delay=0s", "appendfsync always"]
    {
        assert_eq!(run.stderr.matches(once).count(), 1, "{once}: {run:?}");
    }
    assert!(!run.stderr.contains("cannot reach"), "{run:?}");
}

/// Puts each node 300 ms away. The URL has the default `node_timeout`, which is less than two round trips.
fn far_away(nodes: &Nodes) -> (Vec<Proxy>, String) {
    let proxies: Vec<_> =
        nodes.servers.iter().map(|server| Proxy::start(server.address(), 0).unwrap()).collect();
    proxies.iter().for_each(|proxy| proxy.set(Mode::Delay(Duration::from_millis(150))));
    let url = nodes::url(proxies.iter().map(|proxy| proxy.address().to_string()), "?restart_delay=0s");
    (proxies, url)
}

#[tokio::test]
async fn connecting_does_not_use_up_the_node_timeout() {
    let Some((nodes, _)) = three_nodes() else { return };
    let (_proxies, url) = far_away(&nodes);
    acquire_and_release(&url).await;
}

#[tokio::test]
async fn connecting_with_tls_and_a_password_does_not_use_up_the_node_timeout() {
    let home = Fixture::sqlite();
    let redis = Redis { tls: true, certificates: Some(home.path("")), ..Redis::default() };
    // The nodes share one certificate, so they must not start in parallel.
    let Some(servers) = or_skip((0..3).map(|_| redis.clone().start()).collect::<Result<Vec<_>, _>>()) else {
        return;
    };
    for server in &servers {
        query(server, &["ACL", "SETUSER", "locks", "on", ">password", "~*", "+@all"]).unwrap();
    }
    let nodes = Nodes { servers };
    let (_proxies, url) = far_away(&nodes);
    let url = url
        .replace(&format!("redis://{LOGIN}"), "rediss://locks:password@")
        .replace("127.0.0.1", "localhost");
    acquire_and_release(&format!("{url}&ca={}", home.path("ca.pem").display())).await;
}

async fn acquire_and_release(url: &str) {
    let client = leasehold::Leasehold::builder().timeout(Duration::from_secs(30)).connect(url).await.unwrap();
    client.lock("job").attempt().await.unwrap().release().await.unwrap();
}

#[test]
fn a_job_runs_once_over_a_slow_link() {
    let Some((nodes, direct)) = three_nodes() else { return };
    let (_proxies, url) = far_away(&nodes);
    let home = Fixture::sqlite();
    for (url, output) in [(&url, "ran\n"), (&url, ""), (&direct, "")] {
        let run =
            home.run(&["-s", url, "run", "job", "--once", "key", "--timeout", "30s", "--", "echo", "ran"]);
        assert_eq!((run.code, run.stdout.as_str()), (Some(0), output), "{run:?}");
    }
}

#[tokio::test]
async fn an_unreleased_lease_is_said_to_remain_for_its_own_ttl() {
    let Some((mut nodes, url)) = three_nodes() else { return };
    let client = leasehold::Leasehold::connect(&url).await.unwrap();
    let lease = client.lock("job").ttl(Duration::from_secs(2)).acquire().await.unwrap();
    nodes.servers[..2].iter_mut().for_each(|server| server.kill());
    lease.release().await.unwrap_err();
    // The lease has expired by now, so there may be nothing to report.
    let warning = client.close().await.err().map(|error| error.to_string());
    assert!(warning.iter().all(|text| text.contains("up to 1s") || text.contains("up to 2s")), "{warning:?}");
}
