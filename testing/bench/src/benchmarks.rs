//! The parts of the benchmark, each of which starts its own servers and can run alone.

mod calls;
mod commits;
mod costs;
mod cron;
mod depth;
mod growth;
mod handoff;
mod languages;
mod listing;
mod redis;
mod renewals;
mod sizes;
mod speed;
mod statements;
mod stores;
mod takeover;
mod trips;
mod typical;
mod waits;

use leasehold::Clock;
use leasehold_harness::BoxError;

use crate::builds::Build;
use crate::report::{Outcome, Row, tables};
pub use crate::runner::Budget;

type Rows = Result<Vec<Row>, BoxError>;
type Measure = fn(Budget) -> Rows;

/// The parts, in the order of the page.
const PARTS: &[(&str, Measure)] = &[
    ("waits-rust", waits::rust),
    ("waits-python", waits::python),
    ("waits-java", waits::java),
    ("waits-node", waits::node),
    ("takeover-rust", takeover::rust),
    ("takeover-python", takeover::python),
    ("takeover-java", takeover::java),
    ("takeover-node", takeover::node),
    ("redis", redis::plain),
    ("redisson", redis::redisson),
    ("fenced", redis::fenced),
    ("unbatched", redis::unbatched),
    ("tls", redis::tls),
    ("redlock", redis::redlock),
    ("cluster", redis::cluster),
    ("replica", redis::replica),
    ("delay", redis::delay),
    ("python", languages::python),
    ("java", languages::java),
    ("node", languages::node),
    ("permits", languages::permits),
    ("typical-python", typical::python),
    ("typical-java", typical::java),
    ("typical-node", typical::node),
    ("typical-postgres", typical::postgres),
    ("typical-run", typical::run),
    ("advisory", stores::advisory),
    ("mariadb", stores::mariadb),
    ("etcd", stores::etcd),
    ("zookeeper", stores::zookeeper),
    ("sqlite", stores::sqlite),
    ("kubernetes", stores::kubernetes),
    ("mongodb", stores::mongodb),
    ("handoff-redis", handoff::redis),
    ("handoff-postgres", handoff::postgres),
    ("handoff-mysql", handoff::mysql),
    ("handoff-mariadb", handoff::mariadb),
    ("handoff-etcd", handoff::etcd),
    ("handoff-zookeeper", handoff::zookeeper),
    ("handoff-mongodb", handoff::mongodb),
    ("contended-redis", redis::contended),
    ("contended-postgres", stores::contended_postgres),
    ("contended-mariadb", stores::contended_mariadb),
    ("contended-etcd", stores::contended_etcd),
    ("contended-zookeeper", stores::contended_zookeeper),
    ("depth-redis", depth::redis),
    ("depth-postgres", depth::postgres),
    ("depth-mysql", depth::mysql),
    ("depth-mariadb", depth::mariadb),
    ("depth-etcd", depth::etcd),
    ("depth-zookeeper", depth::zookeeper),
    ("trips-redis", trips::redis),
    ("trips-postgres", trips::postgres),
    ("trips-mysql", trips::mysql),
    ("trips-etcd", trips::etcd),
    ("trips-zookeeper", trips::zookeeper),
    ("speed-powertools", speed::powertools),
    ("speed-db", speed::db),
    ("speed-typed", speed::typed),
    ("speed-calls", speed::calls),
    ("speed-shedlock", speed::shedlock),
    ("speed-shedlock-slow", speed::shedlock_slow),
    ("calls-redis", calls::redis),
    ("calls-postgres", calls::postgres),
    ("calls-mysql", calls::mysql),
    ("commits-calls", commits::calls),
    ("commits-duplicates", commits::duplicates),
    ("commits-cron", commits::cron),
    ("statements-calls", statements::calls),
    ("statements-cron", statements::cron),
    ("listing", listing::rows),
    ("growth-redis", growth::redis),
    ("growth-readers", growth::readers),
    ("growth-history", growth::history),
    ("http", costs::http),
    ("held", costs::held),
    ("renewals", renewals::etcd),
    ("semaphore", costs::semaphore),
    ("aged", costs::aged),
    ("cron-idle", cron::idle),
    ("cron-burst", cron::burst),
    ("sizes", sizes::packages),
    ("disk", costs::disk),
];

/// Enough tasks to saturate a connection.
const MANY: usize = 256;
/// The number of processes that contend for one lock.
const CONTENDERS: usize = 16;

/// Returns the names of all parts, in the order of the page.
#[must_use]
pub fn names() -> Vec<&'static str> {
    PARTS.iter().map(|(name, _)| *name).collect()
}

/// Returns the parts that `only` names, or all if it is empty. `trips` stands for every `trips-*`, and so on.
fn select(only: &[String]) -> Result<Vec<(&'static str, Measure)>, BoxError> {
    let covers = |wanted: &str, name: &str| name == wanted || name.split('-').next() == Some(wanted);
    if let Some(unknown) = only.iter().find(|wanted| !names().iter().any(|name| covers(wanted, name))) {
        return Err(format!("unknown part {unknown}; expected one of {}", names().join(", ")).into());
    }
    let runs = |name| only.is_empty() || only.iter().any(|wanted| covers(wanted, name));
    Ok(PARTS.iter().copied().filter(|(name, _)| runs(name)).collect())
}

/// Runs all parts, or those in `only`, and prints the results of each as it ends. A part that fails has no
/// rows, and does not stop the others. `about` describes the commit and the machine.
///
/// # Errors
///
/// Returns an error if a name is unknown, or the baseline is missing.
pub fn measure(budget: Budget, only: &[String], about: &str) -> Result<Vec<Outcome>, BoxError> {
    if Build::has_baseline() {
        Build::Baseline.bench()?;
    }
    let mut outcomes = Vec::new();
    let clock = Clock::system();
    let source = format!("{about}; {}", budget.describe());
    for (part, measure) in select(only)? {
        println!("== {part}");
        let begun = clock.now();
        let rows = measure(budget).inspect_err(|error| println!("error: {part}: {error}"));
        let outcome =
            Outcome { part: part.to_owned(), source: source.clone(), rows: rows.unwrap_or_default() };
        println!("{}\n{part} took {} s\n", tables(&[&outcome]), clock.now().since(begun).as_secs());
        outcomes.push(outcome);
    }
    Ok(outcomes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selected(only: &[&str]) -> Result<Vec<&'static str>, BoxError> {
        let only: Vec<_> = only.iter().map(|name| (*name).to_owned()).collect();
        Ok(select(&only)?.into_iter().map(|(name, _)| name).collect())
    }

    #[test]
    fn selects_parts_by_name_or_group() {
        assert_eq!(selected(&[]).unwrap(), names());
        assert_eq!(selected(&["trips-etcd", "redis"]).unwrap(), ["redis", "trips-etcd"]);
        assert_eq!(selected(&["trips"]).unwrap().len(), 5);
        assert!(selected(&["red"]).unwrap_err().to_string().starts_with("unknown part red; expected"));
    }
}
