//! A fight of many processes, each a program of this package, in a store that a test chooses.

use std::path::Path;
use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold::Leasehold;
use leasehold_witness::contender::Part;
use leasehold_witness::fight::{self, Fight, Fought};
use tokio::process::Command;

use crate::hardship::Quarters;
use crate::puppet::Trouble;

/// Fights in the store of this URL; without one, in a new SQLite file in the folder of the histories.
///
/// # Errors
///
/// As [`fight::fight`], and when the store does not answer.
pub async fn fight_in(
    store: Option<&str>,
    plan: &Fight,
    contender: &Path,
    folder: &Path,
) -> Result<Fought, Trouble> {
    let own = || format!("sqlite:{}", folder.join("locks.db").display());
    let store = store.map_or_else(own, str::to_owned);
    fight_from(&[], &store, plan, contender, folder).await
}

/// The same, with as many of the contenders in each of these quarters as in none.
///
/// # Errors
///
/// As [`fight_in`].
pub async fn fight_from(
    quarters: &[Quarters],
    store: &str,
    plan: &Fight,
    contender: &Path,
    folder: &Path,
) -> Result<Fought, Trouble> {
    let client = Leasehold::builder().timeout(Duration::from_secs(20)).connect(store).await?;
    let command = |part: &Part| {
        let home = quarters.get(part.process as usize % (quarters.len() + 1));
        let mut command = home.map_or_else(|| Command::new(contender), |home| home.command(contender).into());
        command.args(["--store", store]).args(part.words());
        command
    };
    let until = client.clock().now().after(plan.lasting);
    let strokes = try_join_all(quarters.iter().map(|quarters| quarters.strike(plan.ttl, until, plan.seed)));
    let (fought, strokes) = tokio::join!(fight::fight(plan, &client, folder, &command), strokes);
    let mut fought = fought?;
    fought.history.extend(strokes?.into_iter().flatten());
    client.close().await?;
    Ok(fought)
}
