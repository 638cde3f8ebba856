//! Measures acquire and release latency on five-node Redlock with up to two nodes stopped, killed or absent.
//! The scenarios are interleaved in one run. With three dead nodes, an acquire must fail within its deadline.

use std::time::Duration;

use clap::Args;
use leasehold::{Clock, Code, Leasehold};
use leasehold_harness::Trouble;
use leasehold_harness::servers::Server;
use leasehold_harness::servers::nodes::Nodes;
use leasehold_harness::servers::redis::Redis;
use leasehold_witness::handover::quantile;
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
enum Death {
    /// They are stopped once the client has connections to them.
    Stopped,
    /// They are killed once the client has connected.
    Killed,
    /// They are down before the client connects.
    Never,
}

const SCENES: [(&str, usize, Death); 6] = [
    ("five live", 0, Death::Never),
    ("one stopped", 1, Death::Stopped),
    ("one killed", 1, Death::Killed),
    ("one absent", 1, Death::Never),
    ("two stopped", 2, Death::Stopped),
    ("two killed", 2, Death::Killed),
];

struct Scene {
    what: &'static str,
    client: Leasehold,
    took: Vec<Duration>,
    _nodes: Nodes,
}

/// Starts five nodes and a client, with `dead` nodes failed.
async fn five(dead: usize, death: Death) -> Result<(Nodes, Leasehold), Trouble> {
    let mut nodes = Nodes::start(5, &Redis::default())?;
    if death == Death::Never {
        nodes.servers[..dead].iter_mut().for_each(Server::kill);
    }
    let builder = Leasehold::builder().timeout(TIMEOUT);
    let client = builder.connect(&nodes.url("?restart_delay=0s")).await?;
    client.lock("x").ttl(TTL).acquire().await?.release().await?;
    for server in &mut nodes.servers[..dead] {
        match death {
            Death::Stopped => server.signal(Signal::STOP)?,
            Death::Killed => server.kill(),
            Death::Never => {}
        }
    }
    Ok((nodes, client))
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(arguments: Arguments) -> Result<(), Trouble> {
    let Arguments { seconds, turn, seed: _ } = arguments;
    let clock = Clock::system();
    let mut scenes = Vec::new();
    for (what, dead, death) in SCENES {
        let (nodes, client) = five(dead, death).await?;
        scenes.push(Scene { what, client, took: Vec::new(), _nodes: nodes });
    }
    let end = clock.now().after(Duration::from_secs(seconds));
    while clock.now() < end {
        for Scene { client, took, .. } in &mut scenes {
            for _ in 0..turn {
                let start = clock.now();
                client.lock("x").ttl(TTL).acquire().await?.release().await?;
                took.push(clock.now().since(start));
            }
        }
    }
    scenes.iter_mut().for_each(|scene| scene.took.sort());
    let at = |scene: &Scene, share| quantile(&scene.took, share).as_secs_f64() * 1000.0;
    for scene in &scenes {
        println!(
            "{:<16} {:>7} pairs  p50 {:>6.3} ms ({:.2} of five live)  p99 {:>6.3} ms ({:.2})  longest {:>8.3} ms",
            scene.what,
            scene.took.len(),
            at(scene, 0.5),
            at(scene, 0.5) / at(&scenes[0], 0.5),
            at(scene, 0.99),
            at(scene, 0.99) / at(&scenes[0], 0.99),
            at(scene, 1.0),
        );
    }
    for death in [Death::Stopped, Death::Killed] {
        let (_nodes, client) = five(3, death).await?;
        let lock = client.lock("x").ttl(TTL);
        for (how, within) in [("a try", None), ("a wait of 3 s", Some(DEADLINE))] {
            let start = clock.now();
            let told = match within {
                None => lock.attempt().await,
                Some(within) => lock.acquire_within(within).await,
            };
            let Err(error) = told else { return Err("the lock was granted with three dead nodes".into()) };
            let took = clock.now().since(start);
            println!("three {death:?}: {how} fails after {took:.1?} without a quorum");
            if error.code() != Code::QUORUM || took > DEADLINE + GRACE {
                return Err(format!("with three dead nodes, the acquire failed after {took:?}: {error}").into());
            }
        }
    }
    Ok(())
}
