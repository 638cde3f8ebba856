//! Compares locks on new names in a store that has been in use for long with those in an empty one.

use leasehold_harness::BoxError;
use leasehold_harness::servers::aged::age;
use leasehold_harness::servers::standalone::Standalone;

use crate::figures::{Figures, Load};
use crate::metrics::Metrics;
use crate::protocol::RoundRequest;
use crate::runner::{Budget, Runner};
use crate::subjects::AGED_STORES;

/// Enough for the server's JIT compiler, and for the client's first sweep to begin.
const WARM_UP_MILLIS: u64 = 4000;

pub(super) fn measure(budget: Budget, figures: &mut Figures) -> Result<(), BoxError> {
    for (kind, subject) in AGED_STORES {
        let stores = [Standalone::open(kind, 8)?, Standalone::open(kind, 8)?];
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(age(&stores[1]))?;
        let mut sides = stores.each_ref().map(|store| (Runner::new(store.url(), 1), Vec::new()));
        for millis in [WARM_UP_MILLIS].into_iter().chain(std::iter::repeat_n(budget.millis, budget.rounds)) {
            for (runner, rounds) in &mut sides {
                rounds
                    .push(runner.run_once(subject, &RoundRequest { millis, ..RoundRequest::new_names(4) })?);
            }
        }
        for (load, (_, rounds)) in [Load::Many, Load::Aged].into_iter().zip(sides) {
            figures.add(load, [(subject, Metrics::median(&rounds[1..]))]);
        }
    }
    Ok(())
}
