//! Outcomes that are specific to Redlock.

use leasehold_harness::servers::nodes::Nodes;
use leasehold_harness::servers::or_skip;
use leasehold_harness::servers::redis::{Redis, query};

use crate::fixture::{Fixture, wait_until};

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
    wait_until("the vote is lost", || withdrawn() || !run.is_running());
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
