//! Stands for `leasehold pause` and `leasehold resume`.

use std::error::Error;
use std::time::Duration;

use leasehold::config::Pattern;
use leasehold::jobs::pauses;
use leasehold::{Leasehold, Ledger as _, Marker, MarkerKind};

use super::fleet::World;

/// Every scenario ends its pauses sooner.
const LIFETIME: Duration = Duration::from_secs(3600);

/// Pauses a job, with effect from the moment of the call.
pub(super) async fn begin(world: &World, client: &Leasehold, job: &str) -> Result<(), Box<dyn Error>> {
    let marker = Marker {
        kind: MarkerKind::Pause,
        name: pauses::name(client)?,
        key: job.to_owned(),
        by: client.owner().id(),
        text: r#"{"v":1}"#.to_owned(),
        lasting: LIFETIME,
        age: Duration::ZERO,
    };
    world.store.mark(&marker).await?;
    pauses::remember(client, &Pattern::parse(job)?, LIFETIME).await;
    Ok(())
}

pub(super) async fn end(world: &World, client: &Leasehold, job: &str) -> Result<(), Box<dyn Error>> {
    pauses::remember(client, &Pattern::parse(job)?, Duration::ZERO).await;
    world.store.unmark(MarkerKind::Pause, &pauses::name(client)?, job).await?;
    Ok(())
}
