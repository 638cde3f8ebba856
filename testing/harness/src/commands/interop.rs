//! Runs each third-party client against Leasehold on one lock, and checks the results.

use std::time::Duration;

use clap::Args;
use leasehold_harness::BoxError;
use leasehold_harness::interop::clients::{DELETES, EXPIRES, THIRD_PARTY_CLIENTS};
use leasehold_harness::interop::deployment::Deployment;
use leasehold_harness::interop::{RunConfig, RunResult, Testbed};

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
    #[arg(long, default_value_t = Deployment::Redis, value_parser = deployment)]
    on: Deployment,
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(arguments: Arguments) -> Result<(), BoxError> {
    let Arguments { seconds, client, on } = arguments;
    let testbed = Testbed::open(on)?;
    println!("{}, leasehold {}", testbed.version()?, env!("CARGO_PKG_VERSION"));
    println!("{}", RunResult::table_header());
    let config = RunConfig::duration(Duration::from_secs(seconds));
    let mut errors = Vec::new();
    let broken = [EXPIRES, DELETES];
    // The deliberately broken clients run only when named.
    let chosen = match &client {
        None => THIRD_PARTY_CLIENTS.iter().collect::<Vec<_>>(),
        Some(name) => THIRD_PARTY_CLIENTS.iter().chain(&broken).filter(|one| one.name == name).collect(),
    };
    for third_party in chosen.into_iter().filter(|one| one.deployments.contains(&on)) {
        // Report a client that fails to run, and continue with the others.
        match testbed.contend(third_party, config).await {
            Ok(outcome) => {
                println!("{outcome}");
                errors.extend(outcome.verify().err().map(|error| error.to_string()));
                let starved = outcome.starved(config.min_acquisitions());
                errors.extend(starved.iter().map(|who| {
                    format!(
                        "{who} had the lock fewer than {} times beside {}",
                        config.min_acquisitions(),
                        third_party.name
                    )
                }));
            }
            Err(error) => errors.push(error.to_string()),
        }
        errors
            .extend(testbed.check_lock_is_respected(third_party).await.err().map(|error| error.to_string()));
    }
    // Print to stdout, so that it is saved with the results.
    errors.iter().for_each(|error| println!("failure: {error}"));
    if errors.is_empty() { Ok(()) } else { Err("the interoperability test failed".into()) }
}

fn deployment(word: &str) -> Result<Deployment, String> {
    let deployment = Deployment::ALL.iter().find(|deployment| deployment.to_string() == word);
    let all = || Deployment::ALL.iter().map(Deployment::to_string).collect::<Vec<_>>().join(", ");
    deployment.copied().ok_or_else(|| format!("one of {}", all()))
}
