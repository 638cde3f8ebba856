//! Multi-process contention tests on any store.

use std::path::Path;
use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold::Leasehold;
use leasehold_conformance::{MinActivity, Report, check_history};
use leasehold_witness::contender::ContenderArgs;
use leasehold_witness::contention::{self, ContentionResult, ContentionTest};
use tokio::process::Command;

use crate::faults::host::HostEnv;
use crate::starvation::Starvation;
use crate::{BoxError, programs};

/// A machine that has not reached the counts after this many rounds never will.
const MAX_ROUNDS: u64 = 10;

/// Runs rounds of a contention test until their summed counts reach `min`. Every round is checked, and the
/// first failure is final.
///
/// # Errors
///
/// As [`run_on`]; an overlap, a decreasing token, an entry left behind, a late successor; counts that are never reached.
pub async fn run_until_conclusive(
    host_envs: &[HostEnv],
    store: &str,
    plan: &ContentionTest,
    min: MinActivity,
) -> Result<Vec<(ContentionResult, Report)>, BoxError> {
    let mut rounds = Vec::new();
    let mut sum = Report::default();
    for round in 0..MAX_ROUNDS {
        let folder = tempfile::tempdir()?;
        let starvation = Starvation::watch();
        let plan = ContentionTest { seed: plan.seed.wrapping_add(round), ..plan.clone() };
        let result = run_with_host_faults(host_envs, store, &plan, folder.path()).await?;
        let starved = starvation.worst();
        let report = check_history(&result.history);
        if !report.violations.is_empty() {
            return Err(format!("seed {}: {:?}", plan.seed, report.violations).into());
        }
        if let Err(error) = result.check_recovery(&plan) {
            return Err(
                format!("seed {}, while threads woke up to {starved:.0?} late: {error}", plan.seed).into()
            );
        }
        sum.grants += report.grants;
        sum.contended += report.contended;
        sum.faults += report.faults;
        rounds.push((result, report));
        if sum.judge(&min).is_ok() {
            return Ok(rounds);
        }
    }
    Err(format!("{MAX_ROUNDS} rounds did not reach {min:?}: {sum}").into())
}

/// Runs a contention test on `store`, or on a new SQLite file in `folder` for `None`.
///
/// # Errors
///
/// As [`contention::run`], or if the store does not respond.
pub async fn run_on(
    store: Option<&str>,
    plan: &ContentionTest,
    folder: &Path,
) -> Result<ContentionResult, BoxError> {
    let default_url = || format!("sqlite:{}", folder.join("locks.db").display());
    let store = store.map_or_else(default_url, str::to_owned);
    run_with_host_faults(&[], &store, plan, folder).await
}

/// Runs a contention test with the contenders split evenly between each of `host_envs` and a group without
/// host faults.
///
/// # Errors
///
/// As [`run_on`].
pub async fn run_with_host_faults(
    host_envs: &[HostEnv],
    store: &str,
    plan: &ContentionTest,
    folder: &Path,
) -> Result<ContentionResult, BoxError> {
    let client = Leasehold::builder().timeout(Duration::from_secs(20)).connect(store).await?;
    let harness = programs::harness()?;
    let command = |part: &ContenderArgs| {
        let host_env = host_envs.get(part.process as usize % (host_envs.len() + 1));
        let mut command =
            host_env.map_or_else(|| Command::new(&harness), |host_env| host_env.command(&harness).into());
        command.args(["contender", "--store", store]).args(part.to_args());
        command
    };
    let until = client.clock().now().after(plan.duration);
    let records =
        try_join_all(host_envs.iter().map(|host_envs| host_envs.inject(plan.ttl, until, plan.seed)));
    let (result, records) = tokio::join!(contention::run(plan, &client, folder, &command), records);
    let mut result = result?;
    result.history.extend(records?.into_iter().flatten());
    client.close().await?;
    Ok(result)
}
