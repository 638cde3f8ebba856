//! A child process of the contention test, which records its own history.

use std::time::Duration;

use clap::Args;
use leasehold::Leasehold;
use leasehold_harness::BoxError;
use leasehold_witness::contender::ContenderArgs;

/// Contends for a lock until its deadline.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The store's URL.
    #[arg(long)]
    store: String,
    #[command(flatten)]
    part: ContenderArgs,
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(arguments: Arguments) -> Result<(), BoxError> {
    let Arguments { store, part } = arguments;
    part.contend(async |recorder| {
        let builder = Leasehold::builder().observer(recorder).timeout(Duration::from_secs(20));
        Ok(builder.connect(&store).await?)
    })
    .await
}
