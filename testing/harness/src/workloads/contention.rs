//! Multi-process contention tests on any store.

use std::path::Path;
use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold::Leasehold;
use leasehold_conformance::{Least, Report, check_history};
use leasehold_witness::contender::Part;
use leasehold_witness::fight::{self, Fight, Fought};
use tokio::process::Command;

use crate::faults::host::Quarters;
use crate::starvation::Starvation;
use crate::{Trouble, programs};

/// A machine that has not reached the counts after this many rounds never will.
const MAX_ROUNDS: u64 = 10;

/// Runs rounds of a contention test until their summed counts reach `least`. Every round is checked, and the
/// first failure is final. The only exception is a late successor while the machine was measurably starved: that is
/// printed, and the round's counts are left out.
///
/// # Errors
///
/// As [`fight_in`]; an overlap, a decreasing token, an entry left behind, a late successor; counts that are never reached.
pub async fn fight_until_conclusive(
    quarters: &[Quarters],
    store: &str,
    plan: &Fight,
    least: Least,
) -> Result<Vec<(Fought, Report)>, Trouble> {
    let (mut rounds, mut sum) = (Vec::new(), Report::default());
    for round in 0..MAX_ROUNDS {
        let (folder, starvation) = (tempfile::tempdir()?, Starvation::watch());
        let plan = Fight { seed: plan.seed.wrapping_add(round), ..plan.clone() };
        let fought = fight_from(quarters, store, &plan, folder.path()).await?;
        let (starved, report) = (starvation.worst(), check_history(&fought.history));
        if !report.violations.is_empty() {
            return Err(format!("seed {}: {:?}", plan.seed, report.violations).into());
        }
        match fought.check_recovery(&plan) {
            Ok(()) => {}
            Err(late) if fought.orphans == 0 && starved > plan.ttl / 4 => {
                println!("repeating a round: the machine was starved for {starved:?} ({late})");
                continue;
            }
            Err(trouble) => return Err(format!("seed {}: {trouble}", plan.seed).into()),
        }
        sum.grants += report.grants;
        sum.contended += report.contended;
        sum.faults += report.faults;
        rounds.push((fought, report));
        if sum.judge(&least).is_ok() {
            return Ok(rounds);
        }
    }
    Err(format!("{MAX_ROUNDS} rounds did not reach {least:?}: {sum}").into())
}

/// Runs a contention test on `store`, or on a new SQLite file in `folder` for `None`.
///
/// # Errors
///
/// As [`fight::fight`], or if the store does not respond.
pub async fn fight_in(store: Option<&str>, plan: &Fight, folder: &Path) -> Result<Fought, Trouble> {
    let own = || format!("sqlite:{}", folder.join("locks.db").display());
    let store = store.map_or_else(own, str::to_owned);
    fight_from(&[], &store, plan, folder).await
}

/// Runs a contention test with the contenders split evenly between each of `quarters` and a group without
/// host faults.
///
/// # Errors
///
/// As [`fight_in`].
pub async fn fight_from(
    quarters: &[Quarters],
    store: &str,
    plan: &Fight,
    folder: &Path,
) -> Result<Fought, Trouble> {
    let client = Leasehold::builder().timeout(Duration::from_secs(20)).connect(store).await?;
    let harness = programs::harness()?;
    let command = |part: &Part| {
        let home = quarters.get(part.process as usize % (quarters.len() + 1));
        let mut command = home.map_or_else(|| Command::new(&harness), |home| home.command(&harness).into());
        command.args(["contender", "--store", store]).args(part.words());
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
