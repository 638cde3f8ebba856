//! A semaphore with far more tasks than permits. A round lasts until every task has finished.

use leasehold_harness::BoxError;
use leasehold_harness::servers::redis::Redis;
use leasehold_harness::servers::standalone::{Kind, Standalone};

use crate::figures::{Figures, Load};
use crate::metrics::Metrics;
use crate::protocol::RoundRequest;
use crate::runner::{Budget, Runner};
use crate::subjects::{SEMAPHORE, STORE_SEMAPHORES, Subject, TOKIO_SEMAPHORE};

pub(super) fn redis(budget: Budget, figures: &mut Figures) -> Result<(), BoxError> {
    let server = Redis::default().without_login().start()?;
    let mut runner = Runner::at(&server, 1);
    figures.add(
        Load::Tasks,
        runner.measure(&[SEMAPHORE, TOKIO_SEMAPHORE], &RoundRequest::contended(1000), budget),
    );
    figures
        .add(Load::MoreTasks, [(SEMAPHORE, runner.run_once(SEMAPHORE, &RoundRequest::contended(10_000))?)]);
    Ok(())
}

pub(super) fn other_stores(_budget: Budget, figures: &mut Figures) -> Result<(), BoxError> {
    let mut errors = Vec::new();
    for (kind, subject) in STORE_SEMAPHORES {
        match run_on(kind, subject) {
            Ok(metrics) => figures.add(Load::Tasks, [(subject, metrics)]),
            Err(error) => errors.push(format!("{}: {error}", subject.name)),
        }
    }
    if errors.is_empty() { Ok(()) } else { Err(errors.join("; ").into()) }
}

fn run_on(kind: Option<Kind>, subject: Subject) -> Result<Metrics, BoxError> {
    let store = kind.map(|kind| Standalone::open(kind, 32)).transpose()?;
    let url = store.as_ref().map_or_else(|| "memory:".to_owned(), Standalone::url);
    Runner::new(url, 1).run_once(subject, &RoundRequest::contended(300))
}
