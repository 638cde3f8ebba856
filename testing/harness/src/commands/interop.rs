//! Runs each third-party client against Leasehold on one lock, and checks the results.

use std::time::Duration;

use clap::Args;
use leasehold_harness::Trouble;
use leasehold_harness::interop::clients::{DELETES, EXPIRES, FOREIGN};
use leasehold_harness::interop::deployment::Ground;
use leasehold_harness::interop::{Arena, Contended, Contest};

/// Each third-party client contends with the library and `leasehold run` for one lock.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The duration per client.
    #[arg(long, default_value_t = 30)]
    seconds: u64,
    /// Run only this client.
    #[arg(long)]
    client: Option<String>,
    /// The deployment. Clients that do not support it are skipped.
    #[arg(long, default_value_t = Ground::Redis, value_parser = ground)]
    on: Ground,
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(arguments: Arguments) -> Result<(), Trouble> {
    let Arguments { seconds, client, on } = arguments;
    let arena = Arena::open(on)?;
    println!("{}, leasehold {}", arena.version()?, env!("CARGO_PKG_VERSION"));
    println!("{}", Contended::head());
    let contest = Contest::lasting(Duration::from_secs(seconds));
    let mut troubles = Vec::new();
    let broken = [EXPIRES, DELETES];
    // The deliberately broken clients run only when named.
    let chosen = match &client {
        None => FOREIGN.iter().collect::<Vec<_>>(),
        Some(name) => FOREIGN.iter().chain(&broken).filter(|one| one.name == name).collect(),
    };
    for foreign in chosen.into_iter().filter(|one| one.grounds.contains(&on)) {
        // Report a client that fails to run, and continue with the others.
        match arena.contend(foreign, contest).await {
            Ok(contended) => {
                println!("{contended}");
                troubles.extend(contended.judge().err().map(|trouble| trouble.to_string()));
                let starved = contended.starved(contest.least());
                troubles.extend(starved.iter().map(|who| {
                    format!("{who} had the lock fewer than {} times beside {}", contest.least(), foreign.name)
                }));
            }
            Err(error) => troubles.push(error.to_string()),
        }
        troubles.extend(arena.leaves_alone(foreign).await.err().map(|error| error.to_string()));
    }
    // Print to stdout, so that it is saved with the results.
    troubles.iter().for_each(|trouble| println!("trouble: {trouble}"));
    if troubles.is_empty() { Ok(()) } else { Err("the interoperability test failed".into()) }
}

fn ground(word: &str) -> Result<Ground, String> {
    let ground = Ground::ALL.iter().find(|ground| ground.to_string() == word);
    let all = || Ground::ALL.iter().map(Ground::to_string).collect::<Vec<_>>().join(", ");
    ground.copied().ok_or_else(|| format!("one of {}", all()))
}
