//! `leasehold jobs retire`: takes a job, or all that match a pattern, off the list.

use std::ffi::OsStr;

use leasehold::config::{Config, Pattern, StoreChoice};
use leasehold::jobs::{list, namespaces};
use leasehold::{Leasehold, LockName};
use leasehold_query::json::{self, V1, Version};
use leasehold_query::{format, jobs, patterns};
use schemars::JsonSchema;
use serde::Serialize;

use crate::context::connect::{self, NOTHING_DONE};
use crate::context::global::Global;
use crate::context::{multi_store, settings, similar_job};
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::printer::{Printer, print};

/// The result of retiring a job.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct RetireOutput<'a> {
    v: Version,
    /// The job's name, without its namespace.
    name: &'a str,
    /// Whether it was in the list.
    was_listed: bool,
}

/// Retires the jobs that `word` means. With `--raw-name`, a wildcard is part of the name.
pub(super) async fn retire(word: &OsStr, global: &Global, printer: Printer) -> Result<u8, Failure> {
    if let Some(Ok(pattern)) = word.to_str().map(Pattern::parse)
        && !patterns::is_name(&pattern)
        && !global.raw_name
    {
        return retire_matching(&pattern, global, printer).await;
    }
    let name = settings::name(word, global.raw_name)?;
    let config = settings::config(global)?;
    let (client, store) = connect::connect(&config, Some(name.as_str()), NOTHING_DONE, printer).await?;
    retire_one(&client, &config, &store, &name, printer).await?;
    connect::close(client, store.timeout.value, printer).await;
    Ok(exit::OK)
}

async fn retire_matching(pattern: &Pattern, global: &Global, printer: Printer) -> Result<u8, Failure> {
    let retire_in =
        async |client: &Leasehold, config: &Config, store: &StoreChoice| -> Result<usize, Failure> {
            let sample = jobs::read(client, config, &store.url, std::slice::from_ref(pattern)).await;
            let jobs = sample.map_err(|error| connect::failure(&error, NOTHING_DONE, false))?.jobs;
            for job in &*jobs {
                retire_one(client, config, store, &job.name, printer).await?;
            }
            Ok(jobs.len())
        };
    let (_, counts) = multi_store::for_each_store(pattern, "retired", global, printer, retire_in).await?;
    if counts.iter().all(|count| *count == 0) && !printer.json && printer.level >= 0 {
        let pattern = format::quoted(pattern.as_str().as_ref());
        print(&format!("no known job matches {pattern}; there was nothing to retire\n"));
    }
    Ok(exit::OK)
}

async fn retire_one(
    client: &Leasehold,
    config: &Config,
    store: &StoreChoice,
    name: &LockName,
    printer: Printer,
) -> Result<(), Failure> {
    let failure =
        |error| connect::write_failure(&error, "the job may or may not have been retired; run this again");
    let (own_client, own_name) = namespaces::resolve(client, name).await.map_err(failure)?;
    let was_listed = Box::pin(list::retire(&own_client, config, &own_name)).await.map_err(failure)?;
    if printer.json {
        print(&json::line(&RetireOutput { v: V1, name: name.as_str(), was_listed }));
    } else if printer.level >= 0 {
        print(&if was_listed {
            format!("retired {name}; it joins the list again if it runs\n")
        } else {
            let similar = similar_job::suggest(client, config, store, name.as_str()).await;
            let similar = similar.map(|question| format!("  {question}\n")).unwrap_or_default();
            format!("{name} is not in the list of jobs; there was nothing to retire\n{similar}")
        });
    }
    Ok(())
}
