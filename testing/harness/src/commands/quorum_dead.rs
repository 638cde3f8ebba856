//! Measures acquire and release latency on five-node Redlock with up to two nodes stopped, killed or absent.
//! The scenarios are interleaved in one run. With three dead nodes, an acquire must fail within its deadline.

use std::time::Duration;

use clap::Args;
use leasehold::{Clock, Code, Leasehold};
use leasehold_harness::BoxError;
use leasehold_harness::servers::Server;
use leasehold_harness::servers::nodes::Nodes;
use leasehold_harness::servers::redis::Redis;
use leasehold_witness::latency::quantile;
use rustix::process::Signal;

/// Compares node failure modes, each with its own five nodes and client.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The total duration.
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// Acquires per scenario before switching to the next.
    #[arg(long, default_value_t = 50)]
    turn: usize,
    /// Ignored: the measurement is not randomized.
    #[arg(long, hide = true)]
    seed: Option<u64>,
}

const TTL: Duration = Duration::from_secs(30);
/// The acquire deadline with three dead nodes.
const DEADLINE: Duration = Duration::from_secs(3);
/// How long the client treats failures as transient.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The tolerance after the deadline.
const GRACE: Duration = Duration::from_millis(500);

/// How nodes die.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum NodeFailure {
    /// They are stopped once the client has connections to them.
    Stopped,
    /// They are killed once the client has connected.
    Killed,
    /// They are down before the client connects.
    NeverStarted,
}

const SCENARIOS: [(&str, usize, NodeFailure); 6] = [
    ("five live", 0, NodeFailure::NeverStarted),
    ("one stopped", 1, NodeFailure::Stopped),
    ("one killed", 1, NodeFailure::Killed),
    ("one absent", 1, NodeFailure::NeverStarted),
    ("two stopped", 2, NodeFailure::Stopped),
    ("two killed", 2, NodeFailure::Killed),
];

struct Scenario {
    what: &'static str,
    client: Leasehold,
    latencies: Vec<Duration>,
    _nodes: Nodes,
}

/// Starts five nodes and a client, with `dead` nodes failed.
async fn start_nodes(dead: usize, failure: NodeFailure) -> Result<(Nodes, Leasehold), BoxError> {
    let mut nodes = Nodes::start(5, &Redis::default())?;
    if failure == NodeFailure::NeverStarted {
        nodes.servers[..dead].iter_mut().for_each(Server::kill);
    }
    let builder = Leasehold::builder().timeout(TIMEOUT);
    let client = builder.connect(&nodes.url("?restart_delay=0s")).await?;
    client.lock("x").ttl(TTL).acquire().await?.release().await?;
    for server in &mut nodes.servers[..dead] {
        match failure {
            NodeFailure::Stopped => server.signal(Signal::STOP)?,
            NodeFailure::Killed => server.kill(),
            NodeFailure::NeverStarted => {}
        }
    }
    Ok((nodes, client))
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(arguments: Arguments) -> Result<(), BoxError> {
    let Arguments { seconds, turn, seed: _ } = arguments;
    let clock = Clock::system();
    let mut scenarios = Vec::new();
    for (what, dead, failure) in SCENARIOS {
        let (nodes, client) = start_nodes(dead, failure).await?;
        scenarios.push(Scenario { what, client, latencies: Vec::new(), _nodes: nodes });
    }
    let end = clock.now().after(Duration::from_secs(seconds));
    while clock.now() < end {
        for Scenario { client, latencies, .. } in &mut scenarios {
            for _ in 0..turn {
                let start = clock.now();
                client.lock("x").ttl(TTL).acquire().await?.release().await?;
                latencies.push(clock.now().since(start));
            }
        }
    }
    scenarios.iter_mut().for_each(|scenario| scenario.latencies.sort());
    let at = |scenario: &Scenario, fraction| quantile(&scenario.latencies, fraction).as_secs_f64() * 1000.0;
    for scenario in &scenarios {
        println!(
            "{:<16} {:>7} pairs  p50 {:>6.3} ms ({:.2} of five live)  p99 {:>6.3} ms ({:.2})  longest {:>8.3} ms",
            scenario.what,
            scenario.latencies.len(),
            at(scenario, 0.5),
            at(scenario, 0.5) / at(&scenarios[0], 0.5),
            at(scenario, 0.99),
            at(scenario, 0.99) / at(&scenarios[0], 0.99),
            at(scenario, 1.0),
        );
    }
    for failure in [NodeFailure::Stopped, NodeFailure::Killed] {
        let (_nodes, client) = start_nodes(3, failure).await?;
        let lock = client.lock("x").ttl(TTL);
        for (how, within) in [("a try", None), ("a wait of 3 s", Some(DEADLINE))] {
            let start = clock.now();
            let result = match within {
                None => lock.attempt().await,
                Some(within) => lock.acquire_within(within).await,
            };
            let Err(error) = result else { return Err("the lock was granted with three dead nodes".into()) };
            let latencies = clock.now().since(start);
            println!("three {failure:?}: {how} fails after {latencies:.1?} without a quorum");
            if error.code() != Code::QUORUM || latencies > DEADLINE + GRACE {
                return Err(format!(
                    "with three dead nodes, the acquire failed after {latencies:?}: {error}"
                )
                .into());
            }
        }
    }
    Ok(())
}
