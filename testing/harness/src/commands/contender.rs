//! A child process of the contention test, which records its own history.

use std::time::Duration;

use clap::Args;
use leasehold::Leasehold;
use leasehold_harness::BoxError;
use leasehold_witness::contender::Part;

/// Contends for a lock until its deadline.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The store's URL.
    #[arg(long)]
    store: String,
    #[command(flatten)]
    part: Part,
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(arguments: Arguments) -> Result<(), BoxError> {
    let Arguments { store, part } = arguments;
    part.fight(async |diary| {
        let builder = Leasehold::builder().observer(diary).timeout(Duration::from_secs(20));
        Ok(builder.connect(&store).await?)
    })
    .await
}
